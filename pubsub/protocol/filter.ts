/**
 * Filters select the changes and fields that a consumer gets (SPEC C26). The replica applies them,
 * so the rest is never sent. The cursor still moves past the skipped changes.
 */
import { hash32 } from '../../engine/base/hash.js'
import type { ChangedRecord } from '../../engine/changes.js'
import { assertKnown, describe, isPlainObject } from '../../engine/checks/arguments.js'
import { ConfigError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { matches, parseWhere, type Where } from '../../engine/query/query.js'
import { filterRow, NO_ROW, someFieldsIn } from '../../engine/row/row.js'
import { EMPTY_ROW } from './codecs.js'

export interface Filter {
  /** Only keys with this prefix. */
  readonly prefix?: string
  /** Only these keys, at most `limits.maxKeysPerGet` (256). */
  readonly keys?: readonly string[]
  /** Only this fraction of all keys, above 0 and up to 1. Every process selects the same keys. */
  readonly sample?: number
  /**
   * Only records that meet these conditions, written as for `query`. No index is needed. All
   * deletes are delivered.
   */
  readonly where?: Where
  /**
   * What to do with a changed record that does not meet `where`. `'deleted'` (default) delivers it
   * as deleted, because it may have matched before. `'skip'` leaves it out, which is only correct
   * if you keep no copy.
   */
  readonly unmatched?: 'skip' | 'deleted'
  /** Only these fields of each record. A record is delivered even if none of them has changed. */
  readonly fields?: readonly string[]
  /**
   * Leaves out unchanged fields, and sets `isPartial` on such a change. A record that may have lost
   * fields is delivered whole. Cannot be combined with `where`. Default: false.
   */
  readonly changedOnly?: boolean
}

/** Sampling must not use the hash that places keys, or it would select whole shards. */
const SAMPLE_SEED = 0x73616d70
const KNOWN: ReadonlySet<string> = new Set<keyof Filter>(['prefix', 'keys', 'sample', 'where',
  'unmatched', 'fields', 'changedOnly'])

export function isInSample (key: string, share: number): boolean {
  return hash32(key, SAMPLE_SEED) < share * 2 ** 32
}

/**
 * @returns a copy
 * @throws TypeError, ConfigError, QueryError, LimitError
 */
export function checkFilter (filter: unknown, limits: Limits): Filter {
  if (!isPlainObject(filter)) {
    throw new TypeError(`filter must be an object such as { prefix }, got ${describe(filter)}`)
  }
  assertKnown(filter, KNOWN, 'filter')
  const { prefix = '', sample = 1, where, unmatched = 'deleted', fields, changedOnly = false } =
    filter
  const refuse = (name: string, what: string): never => {
    throw new ConfigError(`filter.${name} must be ${what}, got ${describe(filter[name])}`)
  }
  if (typeof prefix !== 'string' || prefix.length > limits.maxKeyBytes) {
    refuse('prefix', 'a string')
  }
  if (typeof sample !== 'number' || !(sample > 0 && sample <= 1)) {
    refuse('sample', 'above 0 and at most 1')
  }
  if (unmatched !== 'skip' && unmatched !== 'deleted') refuse('unmatched', "'skip' or 'deleted'")
  if (!areTexts(fields, limits.maxItemsPerRequest)) refuse('fields', 'a list of names')
  if (!areTexts(filter['keys'], limits.maxKeysPerGet)) {
    refuse('keys', `a list of at most ${limits.maxKeysPerGet} keys`)
  }
  if (typeof changedOnly !== 'boolean') refuse('changedOnly', 'true or false')
  if (changedOnly === true && where !== undefined) {
    refuse(
      'changedOnly',
      'false if `where` is given, because a record that starts to match must be delivered whole'
    )
  }
  if (where !== undefined) parseWhere(where, limits)
  const given = Object.entries(filter).filter(([, value]) => value !== undefined)
  return structuredClone(Object.fromEntries(given))
}

/** Also true if the list is undefined. */
function areTexts (list: unknown = [], most: number): boolean {
  return Array.isArray(list) && list.length <= most &&
    [...list as unknown[]].every(item => typeof item === 'string')
}

/**
 * @param isCleared whether a delete or a replacement is among the changes of a key
 * @param isSet whether a field that reads as an array is a set
 * @throws QueryError if `where` compares a set with a scalar
 */
export type CompiledFilter = (
  changes: readonly ChangedRecord[],
  isCleared: (key: string) => boolean,
  isSet?: IsSet
) => ChangedRecord[]

type IsSet = (key: string, field: string) => boolean

/** Compiles a filter that has passed checkFilter. */
export function compileFilter (
  { prefix = '', keys, sample = 1, where, unmatched, fields, changedOnly }: Filter,
  limits: Limits
): CompiledFilter {
  const conditions = where === undefined ? [] : parseWhere(where, limits)
  const [tested, kept] = [new Set(conditions.map(({ field }) => field)), fields && new Set(fields)]
  const named = keys && new Set(keys)
  const isWanted = (key: string): boolean =>
    key.startsWith(prefix) && named?.has(key) !== false && (sample === 1 || isInSample(key, sample))
  const shown = (change: ChangedRecord, isSet?: IsSet): ChangedRecord | [] => {
    const { key, row, changed, deleted } = change
    const meets = (): boolean =>
      matches(someFieldsIn(row, tested), conditions, field => isSet?.(key, field) === true)
    if (!deleted && tested.size > 0 && !meets()) {
      return unmatched === 'skip' ? [] : { ...change, deleted: true, row: NO_ROW, changed: [] }
    }
    if (kept === undefined) return change
    const part = deleted ? row : filterRow(row, name => kept.has(name))
    const own = !deleted && part === NO_ROW ? EMPTY_ROW : part
    return { ...change, row: own, changed: changed.filter(name => kept.has(name)) }
  }
  return (changes, isCleared, isSet) => {
    const all = changes.filter(({ key }) => isWanted(key)).flatMap(it => shown(it, isSet))
    return changedOnly === true ? all.map(change => withoutUnchanged(change, isCleared)) : all
  }
}

function withoutUnchanged (
  change: ChangedRecord,
  isCleared: (key: string) => boolean
): ChangedRecord {
  const { key, row, changed, deleted } = change
  const [names, news] = [new Set(row.shape.names.slice(0, row.shape.set)), new Set(changed)]
  const isSmaller = !deleted && news.size < names.size && changed.every(name => names.has(name))
  if (!isSmaller || isCleared(key)) return change
  const part = filterRow(row, name => news.has(name))
  return { ...change, row: part === NO_ROW ? EMPTY_ROW : part, isPartial: true }
}
