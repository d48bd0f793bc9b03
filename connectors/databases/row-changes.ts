/** Maps one row change to Sink events, by the mapping of its table. */
import { approximateBytes, type Fields, type Value } from '../../engine/base/values.js'
import { describe, isBytes, isPlainObject } from '../../engine/checks/plain.js'
import { ValueError } from '../../engine/errors.js'
import type { Element } from '../../engine/fields/set.js'
import { limits } from '../../engine/limits.js'
import { requireSync } from '../../node/guards/checks.js'
import type { SinkEvent } from '../streams/sink-events.js'
import type { Message } from './debezium-messages.js'
import { decodeRow, NEEDS_FULL, ROUNDED, type DecodedRow } from './debezium-values.js'
import type { Sequences } from './log-positions.js'
import { nameOfChild, type CheckedTable, type OfRow } from './table-mappings.js'

type FieldValue = readonly [field: string, value: Value | undefined]

/** The settings of Debezium that its messages do not show. */
export interface DebeziumSettings {
  /**
   * Set it if the converter has `replace.null.with.default=false`. Otherwise a value that equals
   * the default of an optional column may stand for null, and is refused.
   */
  readonly keepsNulls?: boolean
  /**
   * Set it if `decimal.handling.mode` is `double` or `string`, or no mapped column is a decimal.
   * Otherwise text and bytes without a schema may be encoded decimals, and are refused.
   */
  readonly plainDecimals?: boolean
}

/** The columns that a mapping reads, or passes on with the whole row. */
function columnsReadBy (of: OfRow<Value> | 1, row: Fields): string[] {
  if (typeof of !== 'function') return of === 1 ? [] : [of]
  const read: string[] = []
  const watched = {}
  for (const [column, value] of Object.entries(row)) {
    const get = (): Value => {
      read.push(column)
      return value
    }
    Object.defineProperty(watched, column, { enumerable: true, get })
  }
  try {
    JSON.stringify(requireSync('a mapping', of(watched)))
  } catch {
    // The mapping throws again when it is called for its result.
  }
  return read
}

export class RowChanges {
  constructor (
    private readonly name: string,
    private readonly table: CheckedTable,
    private readonly settings: DebeziumSettings,
    private readonly warn: (message: string) => void
  ) {}

  /** @throws ValueError */
  eventsOf ({ event, schema, isAvro }: Message, sequences: Sequences): SinkEvent[] {
    const { op } = event
    const { counters, sets, nullableKey } = this.table
    if (op === 't') {
      this.#refuse('is a truncate, which does not list its rows. Load a snapshot into a new cache')
    }
    if (!['r', 'c', 'u', 'd'].includes(op)) {
      this.#refuse(`has the op ${describe(op)}, which cannot be applied: only r, c, u and d can`)
    }
    if ((op === 'u' || op === 'd') && counters.length + sets.length > 0) {
      this.#refuse('changes a row of counters or sets; use children for such a table')
    }
    if (!isPlainObject(op === 'd' ? event.before : event.after)) this.#refuse('has no row')
    const columns = schema?.fields?.find(({ field }) => field === 'after' || field === 'before')
    // An event that names no connector was made by a program, which encodes nothing.
    const isPlain = this.settings.plainDecimals === true || !('connector' in event.source)
    const unknowns = {
      defaults: this.settings.keepsNulls !== true,
      largeValues: op === 'u' && !event.before,
      decimals: isPlain ? undefined : isAvro ? 'bytes' : 'text or bytes'
    } as const
    const before = event.before ? decodeRow(event.before, columns, unknowns) : undefined
    const row = op === 'd' ? undefined : decodeRow(event.after as Fields, columns, unknowns)
    const [was, is] = [before && this.#placeOf(before), row && this.#placeOf(row)]
    // By default, PostgreSQL sends only the primary key of a deleted row.
    if (op === 'd' && !nullableKey && (was === undefined || this.#hasGaps(before!.values))) {
      this.#refuse(
        `deletes a row but lacks its key: ${NEEDS_FULL}, or set nullableKey in its mapping`
      )
    }
    const hasMoved = was !== undefined && (was.key !== is?.key || was.id !== is.id)
    const removals = hasMoved
      ? patchesOf(was.key, this.#owned(was.id).map(([it]) => [it, undefined]), sequences.removal)
      : []
    if (row === undefined || is === undefined) return removals
    const isInPlace = op === 'u' && !hasMoved
    const values = this.#owned(is.id)
      .flatMap(([field, of]) => this.#valueOf(field, row, of, isInPlace))
    return [...removals, ...patchesOf(is.key, values, sequences.row),
      ...this.#operationsOf(row, is)]
  }

  #owned (id: string): Array<readonly [field: string, of: OfRow<Value> | 1]> {
    const { fields, children } = this.table
    return [...fields, ...children.map(([child, of]) => [nameOfChild(child, id), of] as const)]
  }

  /** Returns no value if the field depends only on large values that an update has omitted. */
  #valueOf (
    field: string,
    row: DecodedRow,
    of: OfRow<Value> | 1,
    isInPlace: boolean
  ): FieldValue[] {
    const used = row.unchanged.size === 0 ? [] : columnsReadBy(of, row.values)
    const unchanged = used.filter(column => row.unchanged.has(column))
    if (unchanged.length === 0) return [[field, this.#readField(row, of)]]
    if (isInPlace && unchanged.length === used.length) return []
    return this.#refuse(`lacks a large value that ${field} needs: ${NEEDS_FULL}`)
  }

  #operationsOf (row: DecodedRow, { key, id }: { key: string, id: string }): SinkEvent[] {
    const events: SinkEvent[] = []
    for (const [increment, of] of this.table.counters) {
      const by = this.#readField(row, of) ?? null
      if (by !== null) events.push({ key, increment, by: by as number, id })
    }
    for (const [addTo, of] of this.table.sets) {
      const elements = this.#readField(row, of) ?? null
      if (elements !== null) events.push({ key, addTo, elements: elements as Element })
    }
    return events
  }

  /** Whether a key or id function read an empty column of a row that has nothing but its key. */
  #hasGaps (row: Fields): boolean {
    const { key, id = [] } = this.table
    const parts = [key, id].flat()
    const read = parts.flatMap(of => typeof of === 'function' ? columnsReadBy(of, row) : [])
    return read.some(column => row[column] === null || row[column] === '') &&
      Object.keys(row).every(it => !row[it] || read.includes(it) || parts.includes(it))
  }

  #placeOf (row: DecodedRow): { key: string, id: string } | undefined {
    const { key, id } = this.table
    const value = this.#read(row, key)
    if (value === null) return undefined
    return {
      key: this.#text(value, key),
      id: id === undefined ? '' : this.#text(this.#read(row, id), id)
    }
  }

  #text (value: Value | bigint | undefined, of: OfRow<Value>): string {
    if (typeof value === 'string' && value !== '') return value
    if (isBytes(value)) return Buffer.from(value).toString('base64')
    if (typeof value === 'bigint' || Number.isSafeInteger(value)) return `${value as number}`
    const what = value === undefined ? lackOf(of) : `has ${describe(value)} as a key or id`
    if (Number.isInteger(value)) this.#refuse(`${what}, ${ROUNDED}`)
    return this.#refuse(
      value
        ? `${what}: map it to a string with a function`
        : `${what}; if the row has one, ${NEEDS_FULL}`
    )
  }

  /** A column may have been dropped, or not been added yet. Its name may be misspelled too. */
  #readField (row: DecodedRow, of: OfRow<Value> | 1): Value | undefined {
    const value = this.#read(row, of)
    if (value === undefined) {
      this.warn(`a row of ${this.name} ${lackOf(of)}, so it has no such field`)
    }
    return value
  }

  #read ({ values, doubts }: DecodedRow, of: OfRow<Value> | 1): Value | undefined {
    const doubt = doubts.size > 0 &&
      columnsReadBy(of, values).map(it => doubts.get(it)).find(Boolean)
    if (doubt) this.#refuse(doubt)
    if (typeof of === 'function') return requireSync('a mapping', of(values))
    return of === 1 ? 1 : Object.hasOwn(values, of) ? values[of] : undefined
  }

  #refuse (why: string): never {
    throw new ValueError(`an event of ${this.name} ${why}`)
  }
}

function lackOf (of: OfRow<Value> | 1): string {
  return typeof of === 'string' ? `has no column ${of}` : 'got no value from its mapping function'
}

/**
 * A wide or large row is written field by field, so that only a single value can exceed the limit
 * of a write.
 */
function patchesOf (key: string, values: readonly FieldValue[], sequence: number): SinkEvent[] {
  const bytes = values.reduce((sum, [, value]) => sum + approximateBytes(value ?? null), 0)
  const fits = values.length <= limits.maxClaimsPerEntry && bytes <= limits.maxEntryBytes / 8
  return (fits && values.length > 0 ? [values] : values.map(value => [value]))
    .map(some => ({ key, fields: Object.fromEntries(some), sequence }))
}
