/** The events of a Sink for one change of a row, by the mapping of its table (SPEC P8). */
import { approximateBytes, type Fields, type Value } from '../../engine/base/values.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { ValueError } from '../../engine/errors.js'
import type { Element } from '../../engine/fields/set.js'
import { limits } from '../../engine/limits.js'
import { givenAtOnce } from '../../node/guards/checks.js'
import type { SinkEvent } from '../streams/sink-events.js'
import { nameOfChild, type CheckedTable, type OfRow } from './table-mappings.js'

export interface RowChange {
  /** Read by a snapshot, created, updated, deleted. */
  readonly op: string
  readonly before?: Fields | null
  readonly after?: Fields | null
}

type FieldValue = readonly [field: string, value: Value | undefined]

/** Debezium has it in the place of a large value that an update has left as it was. */
const UNCHANGED = '__debezium_unavailable_value'
/** As JSON: of a text, of bytes, of an hstore, and of lists of texts, bytes, uuids and integers. */
const UNCHANGED_FORMS: ReadonlySet<string> = new Set([
  UNCHANGED,
  btoa(UNCHANGED),
  { [UNCHANGED]: UNCHANGED },
  JSON.stringify({ [UNCHANGED]: UNCHANGED }),
  [UNCHANGED],
  [btoa(UNCHANGED)],
  ['b68a35a7-17ad-35b3-af2a-ae46edb4545a'],
  [...Buffer.from(UNCHANGED)]
].map(form => JSON.stringify(form)))
const NEEDS_FULL = 'give the table REPLICA IDENTITY FULL'

function isUnchanged (value: Value | undefined): boolean {
  const mayBe = typeof value === 'object' ||
    (typeof value === 'string' && value.length >= UNCHANGED.length && value.length < 100)
  return mayBe && UNCHANGED_FORMS.has(JSON.stringify(value))
}

/** The columns that a function looks at, or hands on with the whole row. */
function columnsReadBy (of: (row: Fields) => Value, row: Fields): string[] {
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
    JSON.stringify(givenAtOnce('a mapping', of(watched)))
  } catch {
    // It throws again where it is called for its result.
  }
  return read
}

export class RowChanges {
  constructor (private readonly name: string, private readonly table: CheckedTable) {}

  /** @param sequence of its row. A removal has one less. @throws ValueError */
  eventsOf ({ op, before, after }: RowChange, sequence: number): SinkEvent[] {
    const { counters, sets, nullableKey } = this.table
    if (!['r', 'c', 'u', 'd'].includes(op)) {
      this.#refuse(`has the op ${describe(op)}, which cannot be applied: only r, c, u and d can`)
    }
    if ((op === 'u' || op === 'd') && counters.length + sets.length > 0) {
      this.#refuse('changes a row of counters or sets; use children for such a table')
    }
    if (!isPlainObject(op === 'd' ? before : after)) this.#refuse('has no row')
    const row = op === 'd' ? undefined : after as Fields
    const [was, is] = [before ? this.#placeOf(before) : undefined, row && this.#placeOf(row)]
    // PostgreSQL tells only the primary key of a deleted row, unless it is asked for more.
    if (op === 'd' && !nullableKey && (was === undefined || this.#hasGaps(before as Fields))) {
      this.#refuse(`deletes a row without a key: ${NEEDS_FULL}, or its mapping nullableKey`)
    }
    const hasMoved = was !== undefined && (was.key !== is?.key || was.id !== is.id)
    const removals = hasMoved
      ? patchesOf(was.key, this.#owned(was.id).map(([field]) => [field, undefined]), sequence - 1)
      : []
    if (row === undefined || is === undefined) return removals
    const isInPlace = op === 'u' && !hasMoved
    const values = this.#owned(is.id)
      .flatMap(([field, of]) => this.#valueOf(field, row, of, isInPlace))
    return [...removals, ...patchesOf(is.key, values, sequence), ...this.#operationsOf(row, is)]
  }

  #owned (id: string): Array<readonly [field: string, of: OfRow<Value> | 1]> {
    const { fields, children } = this.table
    return [...fields, ...children.map(([child, of]) => [nameOfChild(child, id), of] as const)]
  }

  /** None where the field is made of nothing but values that an update has left out. */
  #valueOf (field: string, row: Fields, of: OfRow<Value> | 1, isInPlace: boolean): FieldValue[] {
    if (typeof of !== 'function') {
      const value = this.#read(row, of)
      if (!isUnchanged(value)) return [[field, value]]
      if (isInPlace) return []
    } else {
      if (!Object.values(row).some(isUnchanged)) return [[field, this.#read(row, of)]]
      const used = columnsReadBy(of, row).map(column => isUnchanged(row[column]))
      if (!used.includes(true)) return [[field, this.#read(row, of)]]
      if (isInPlace && !used.includes(false)) return []
    }
    return this.#refuse(`lacks a large value that ${field} needs: ${NEEDS_FULL}`)
  }

  #operationsOf (row: Fields, { key, id }: { key: string, id: string }): SinkEvent[] {
    const events: SinkEvent[] = []
    for (const [increment, of] of this.table.counters) {
      const by = this.#read(row, of)
      if (by !== null) events.push({ key, increment, by: by as number, id })
    }
    for (const [addTo, of] of this.table.sets) {
      const elements = this.#read(row, of)
      if (elements !== null) events.push({ key, addTo, elements: elements as Element })
    }
    return events
  }

  /** Whether a function was given an empty column of a row that tells nothing beside its key. */
  #hasGaps (row: Fields): boolean {
    const { key, id = [] } = this.table
    const parts = [key, id].flat()
    const read = parts.flatMap(of => typeof of === 'function' ? columnsReadBy(of, row) : [])
    return read.some(column => row[column] === null || row[column] === '') &&
      Object.keys(row).every(it => !row[it] || read.includes(it) || parts.includes(it))
  }

  #placeOf (row: Fields): { key: string, id: string } | undefined {
    const { key, id } = this.table
    const value = this.#read(row, key)
    if (value === null) return undefined
    return { key: this.#text(value), id: id === undefined ? '' : this.#text(this.#read(row, id)) }
  }

  #text (value: Value): string {
    if (typeof value === 'string' && value !== '') return value
    if (Number.isSafeInteger(value)) return (value as number).toString()
    return this.#refuse(`has ${describe(value)} as a key or id; if the row has not, ${NEEDS_FULL}`)
  }

  #read (row: Fields, of: OfRow<Value> | 1): Value {
    const value = of === 1
      ? 1
      : typeof of === 'string'
      ? row[of]
      : givenAtOnce('a mapping', of(row))
    if (value !== undefined) return value
    return this.#refuse(
      typeof of === 'string' ? `has no column ${of}` : 'gives a function no value'
    )
  }

  #refuse (why: string): never {
    throw new ValueError(`an event of ${this.name} ${why}`)
  }
}

/** A wide or large row goes field by field, so that only a value can be too large for a write. */
function patchesOf (key: string, values: readonly FieldValue[], at: number): SinkEvent[] {
  const bytes = values.reduce((sum, [, value]) => sum + approximateBytes(value ?? null), 0)
  const fits = values.length <= limits.maxClaimsPerEntry && bytes <= limits.maxEntryBytes / 8
  return (fits && values.length > 0 ? [values] : values.map(value => [value]))
    .map(some => ({ key, fields: Object.fromEntries(some), sequence: Math.max(0, at) }))
}
