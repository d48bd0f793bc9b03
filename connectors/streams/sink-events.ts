/** The events that a sink takes, and their checks. */
import { checkKey, type Fields, type Value } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import type { Element } from '../../engine/fields/set.js'
import { ValueError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { checkedRow, fieldsIn, NO_ROW, type Row } from '../../engine/row/row.js'
import type { Cache } from '../../node/cache/cache.js'
import type { PutParts } from '../../node/cache/put-parts.js'
import type { SourcePosition } from '../../node/cache/source-position.js'
import type { PutOptions } from '../../node/cache/write-options.js'
import type { CopyTimes } from './copy-times.js'

export interface PutEvent {
  readonly key: string
  readonly fields: Fields
  /**
   * The event time, as in `put`. Default: the time at which the sink sends the event. An event that
   * waited in the sink therefore wins over deletes and events from the meantime.
   */
  readonly at?: Date | number | undefined
}

/** A `patch` of sequenced fields. A field that is undefined is unset. */
export interface SequencedEvent {
  readonly key: string
  readonly fields: Readonly<Record<string, Value | undefined>>
  readonly sequence: number
  /** The event time, which only decides which deletes end the values. */
  readonly at?: Date | number | undefined
}

/**
 * A `delete`, an `increment` of a field, an `addToSet`, or a `put` with a source position. None of
 * these is coalesced.
 */
export type OtherEvent =
  & { readonly key: string, readonly at?: Date | number | undefined }
  & (
    | { readonly deleted: true }
    | {
      readonly increment: string,
      readonly by?: number,
      readonly id?: string,
      readonly position?: SourcePosition
    }
    | { readonly fields: Fields, readonly position: SourcePosition }
    | { readonly addTo: string, readonly elements: Element | readonly Element[] }
  )

/** A record of a Source, or a change of a consumer. It replaces or deletes its record. */
export type CopiedEvent =
  & Pick<Change, 'key' | 'fields' | 'deleted' | 'changed' | 'isPartial' | 'version'>
  & { readonly at?: number | undefined }

export type SinkEvent = PutEvent | SequencedEvent | OtherEvent | CopiedEvent

/** A validated copy of an event, which shares nothing with the caller's object. */
export interface CheckedEvent {
  readonly key: string
  readonly row: Row
  /** Its event time in microseconds since 1970, or its sequence number. */
  readonly version: number | undefined
  readonly atMs: number | undefined
  /**
   * Set for all events but plain puts. Events of a key with the same `slot` overwrite each other.
   */
  readonly other?: {
    readonly event: SequencedEvent | OtherEvent | CopiedEvent,
    readonly slot: unknown
  }
}

const OF_PUT: ReadonlySet<string> = new Set(['key', 'fields', 'at'])
const OF_OTHERS = Object.entries({
  sequence: ['fields', 'at'],
  deleted: ['at'],
  increment: ['by', 'id', 'position', 'at'],
  addTo: ['elements', 'at'],
  position: ['fields', 'at']
}).map(([kind, names]) => [kind, new Set(['key', kind, ...names])] as const)

/**
 * Validates an event before it can replace another one by coalescing.
 * @throws what the cache call would throw for these arguments
 */
export function checkEvent (event: SinkEvent, parts: PutParts, times: CopyTimes): CheckedEvent {
  if (typeof event !== 'object' || event === null || !('key' in event)) {
    throw new TypeError(`a Sink takes { key, fields, at? }, got ${describe(event)}`)
  }
  if ('at' in event && event.at !== undefined) assertNotFarAhead(event.at, parts)
  if ('changed' in event && 'version' in event) return checkCopied(event, times)
  for (const [kind, known] of OF_OTHERS) {
    if ((event as Readonly<Record<string, unknown>>)[kind] === undefined) continue
    assertKnown(event, known, `an event of a Sink with ${kind}`)
    return checkOther(event as SequencedEvent | OtherEvent)
  }
  assertKnown(event, OF_PUT, 'an event of a Sink')
  const { key, fields, at } = event as PutEvent
  const row = parts.check(key, fields)
  return at === undefined
    ? { key, row, version: undefined, atMs: undefined }
    : { key, row, version: parts.versionAt(at), atMs: Number(at) }
}

/**
 * A time that is only a little ahead may come from a wrong clock, so it must not be skipped as a
 * bad event.
 */
function assertNotFarAhead (at: unknown, { ports }: PutParts): void {
  const atMs = at instanceof Date ? at.getTime() : at
  if (typeof atMs !== 'number' || !(atMs > ports.clock.wallMs() + intervals.farAheadMs)) return
  throw new ValueError(`the time of an event is more than a day in the future: ${describe(at)}`)
}

function checkCopied (given: CopiedEvent, times: CopyTimes): CheckedEvent {
  const { deleted, changed, isPartial, version } = given
  if (typeof deleted !== 'boolean' || !Array.isArray(changed) || !isCount(version)) {
    throw new TypeError('an event with changed and version must be a record of a Source')
  }
  const key = checkKey(given.key, limits)
  const hasNoValues = deleted || (isPartial && Object.keys(given.fields).length === 0)
  const row = hasNoValues ? NO_ROW : checkedRow(given.fields, limits)
  const event = {
    key,
    deleted,
    changed: [...changed as string[]],
    version,
    fields: fieldsIn(row) as Fields,
    at: times.next(key, version, given.at),
    ...isPartial && { isPartial }
  }
  return { key, row, version: undefined, atMs: undefined, other: { event, slot: event } }
}

function checkOther (given: SequencedEvent | OtherEvent): CheckedEvent {
  const base = { key: checkKey(given.key, limits), atMs: undefined }
  const named = Object.fromEntries(Object.entries(given).filter(([, it]) => it !== undefined))
  if (named['sequence'] === undefined) {
    if (named['deleted'] !== undefined && named['deleted'] !== true) {
      throw new TypeError(`deleted of an event must be true, got ${describe(named['deleted'])}`)
    }
    const event = structuredClone(named) as OtherEvent
    return { ...base, row: NO_ROW, version: undefined, other: { event, slot: event } }
  }
  const { fields, sequence, at } = given as SequencedEvent
  if (!isCount(sequence)) {
    throw new TypeError(`sequence must be an integer from 0 up, got ${describe(sequence)}`)
  }
  if (!isPlainObject(fields)) {
    throw new TypeError(`fields must be an object, got ${describe(fields)}`)
  }
  const set = Object.entries(fields).filter(([, value]) => value !== undefined)
  const row = set.length === 0 ? NO_ROW : checkedRow(Object.fromEntries(set), limits)
  const event = {
    key: base.key,
    sequence,
    fields: { ...fields, ...fieldsIn(row) },
    ...at !== undefined && { at: structuredClone(at) }
  }
  const slot = `sequenced ${JSON.stringify(Object.keys(fields))}`
  return { ...base, row, version: sequence, other: { event, slot } }
}

/**
 * @param given the options of the sink's puts
 * @throws the errors of the cache call
 */
export function sendOther (
  cache: Cache,
  event: SequencedEvent | OtherEvent | CopiedEvent,
  given: PutOptions
): Promise<void> {
  if ('changed' in event) return sendCopied(cache, event, given)
  const { ifForgotten = 'refuse', ...options } = given
  const { key, at } = event
  const dated = { ifForgotten, ...at !== undefined && { at } }
  if (!('sequence' in event)) {
    const { ttlMs: _, ...rest } = options
    if ('increment' in event) {
      const { increment, by, id, position } = event
      const identity = { ...id !== undefined && { id }, ...position !== undefined && { position } }
      return cache.increment(key, increment, by, { ...options, ...dated, ...identity })
    }
    if ('addTo' in event) {
      return cache.addToSet(key, event.addTo, event.elements, { ...options, ...dated })
    }
    if ('deleted' in event) return cache.delete(key, { ...rest, ...dated })
    return cache.put(key, event.fields, { ...options, ...dated, position: event.position })
  }
  const { fields, sequence } = event
  const patch = Object.entries(fields).map(([name, value]) => [name, { value, sequence }] as const)
  return cache.patch(key, Object.fromEntries(patch), { ...options, ...dated })
}

/** The record exists in the source now, so a forgotten delete of another key must not block it. */
function sendCopied (cache: Cache, event: CopiedEvent, given: PutOptions): Promise<void> {
  const { key, fields, changed, at } = event
  const options = { ifForgotten: 'take', ...given, ...at !== undefined && { at } } as const
  const { ttlMs: _, ...withoutTtl } = options
  if (event.deleted) return cache.delete(key, withoutTtl)
  if (event.isPartial !== true) return cache.replace(key, fields, options)
  const gone = changed.filter(name => !Object.hasOwn(fields, name))
  return Promise.all([
    Object.keys(fields).length > 0 ? cache.put(key, fields, options) : undefined,
    gone.length > 0 ? cache.unset(key, gone, withoutTtl) : undefined
  ]).then(() => {})
}
