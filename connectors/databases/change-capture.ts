/**
 * A Transform of Debezium's change events into the events of a Sink (SPEC P8, ADR 66). Each table
 * owns its fields, and each field is sequenced by the position in the database's log. So events may
 * come in any order and any number of times.
 *
 *   sequence   0 for a row of a snapshot; 2p + 1 for a removal at the position p, 2p + 2 for a row
 *
 * A transaction that commits behind a snapshot may have changes before the snapshot's position. So
 * any streamed event wins over it. A changed primary key is a delete and a row at one position.
 */
import type { Fields, Value } from '../../engine/base/values.js'
import { asError } from '../../engine/base/thrown.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { ValueError } from '../../engine/errors.js'
import type { Element } from '../../engine/fields/set.js'
import { assertFunctions, knownOptions } from '../common/options.js'
import { Stage } from '../common/stage.js'
import type { SinkEvent } from '../streams/sink-events.js'
import { checkTables, nameOfChild, type CheckedTable, type OfRow,
  type TableMapping } from './table-mappings.js'

/** The value of a message of Debezium, with or without `{ schema, payload }` around it. */
export interface ChangeEvent {
  /** Read by a snapshot, created, updated, deleted. */
  readonly op: string
  readonly before?: Fields | null
  readonly after?: Fields | null
  readonly source: Fields
}

export interface ChangeCaptureOptions {
  /** By `source.table`, or by `schema.table` or `db.table`. Events of others are ignored. */
  readonly tables: Readonly<Record<string, TableMapping>>
  /**
   * Where the log stood: an integer below 2^52, or null for before everything. Default: null for a
   * snapshot, else `source.lsn` (PostgreSQL), or `source.file` and `source.pos` (MySQL).
   */
  readonly position?: (event: ChangeEvent) => number | null
  /** Is told of an event that cannot be used. Where it throws or is not given, the stream fails. */
  readonly onFailed?: (error: Error, event: unknown) => void
}

/** Debezium has it in the place of a large value that an update has left as it was. */
const UNCHANGED = '__debezium_unavailable_value'
const UNCHANGED_FORMS: ReadonlySet<unknown> = new Set([UNCHANGED, btoa(UNCHANGED)])

export class ChangeCapture extends Stage<unknown, SinkEvent> {
  readonly counts = { captured: 0, ignored: 0, failed: 0 }
  protected readonly open = 0
  protected readonly hasRoom = true
  readonly #tables: ReadonlyMap<string, CheckedTable>
  readonly #options: ChangeCaptureOptions

  /** @throws TypeError, ConfigError */
  constructor (options: ChangeCaptureOptions) {
    super()
    this.#options = knownOptions(options, ['tables', 'position', 'onFailed'], 'ChangeCapture')
    const { tables, ...functions } = this.#options
    assertFunctions(functions)
    this.#tables = checkTables(tables)
  }

  protected takeItem (item: unknown): void {
    const { onFailed } = this.#options
    let events: SinkEvent[] | undefined
    try {
      events = this.#eventsOf(item)
    } catch (error) {
      this.counts.failed++
      if (onFailed === undefined) throw error
      return onFailed(asError(error), item)
    }
    this.counts[events === undefined ? 'ignored' : 'captured']++
    for (const event of events ?? []) this.give(event)
  }

  /** @returns undefined for other tables, heartbeats, and the tombstones of Kafka */
  #eventsOf (item: unknown): SinkEvent[] | undefined {
    const given = isPlainObject(item) && 'payload' in item ? item['payload'] : item
    if (given === null) return undefined
    if (!isPlainObject(given)) throw new ValueError(`${describe(given)} is no change event`)
    if (given['op'] === undefined && ('ts_ms' in given || 'source' in given)) return undefined
    if (!isPlainObject(given['source'])) {
      throw new ValueError(`${describe(given)} is no change event: it needs op and source`)
    }
    const event = given as unknown as ChangeEvent
    const { table: name, schema, db } = event.source as Readonly<Record<string, string>>
    const table = this.#tables.get(`${schema ?? db}.${name}`) ?? this.#tables.get(`${name}`)
    if (table === undefined) return undefined
    const position = (this.#options.position ?? positionOf)(event)
    if (position !== null && !(isCount(position) && isCount(position * 2 + 2))) {
      throw new ValueError(
        `an event of ${name} has the position ${describe(position)}: give position`
      )
    }
    return eventsOf(`${name}`, table, event, position === null ? 0 : position * 2 + 2)
  }
}

function positionOf ({ op, source: { lsn, file, pos } }: ChangeEvent): number | null {
  if (op === 'r') return null
  if (typeof file !== 'string' || typeof pos !== 'number') return (lsn ?? NaN) as number
  return Number(/\d+$/.exec(file)?.[0]) * 2 ** 32 + pos
}

function eventsOf (
  name: string,
  table: CheckedTable,
  { op, before, after }: ChangeEvent,
  sequence: number
): SinkEvent[] {
  const refuse = (why: string): never => {
    throw new ValueError(`an event ${describe(op)} of ${name} ${why}`)
  }
  const read = (row: Fields, of: OfRow<Value> | 1): Value => {
    const value = of === 1 ? 1 : typeof of === 'string' ? row[of] : of(row)
    return value === undefined
      ? refuse(`has no ${typeof of === 'string' ? `column ${of}` : 'value'}`)
      : value
  }
  const text = (value: Value): string =>
    typeof value === 'string' || Number.isSafeInteger(value)
      ? (value as string | number).toString()
      : refuse(`has ${describe(value)} as a key or id; is its REPLICA IDENTITY FULL?`)
  const placeOf = (row: Fields): { key: string, id: string } | undefined => {
    const key = read(row, table.key)
    if (key === null) return undefined
    return { key: text(key), id: table.id === undefined ? '' : text(read(row, table.id)) }
  }
  const owned = (
    id: string
  ) => [...table.fields,
    ...table.children.map(([child, of]) => [nameOfChild(child, id), of] as const)]

  if (!['r', 'c', 'u', 'd'].includes(op)) refuse('cannot be applied: only r, c, u and d can')
  if ((op === 'u' || op === 'd') && table.counters.length + table.sets.length > 0) {
    refuse('changes a row of counters or sets; use children for such a table')
  }
  if (!isPlainObject(op === 'd' ? before : after)) refuse('has no row')
  const row = op === 'd' ? undefined : after as Fields
  const [was, is] = [before ? placeOf(before) : undefined, row && placeOf(row)]
  const events: SinkEvent[] = []
  if (was !== undefined && (was.key !== is?.key || was.id !== is.id)) {
    const fields = Object.fromEntries(owned(was.id).map(([field]) => [field, undefined]))
    events.push({ key: was.key, fields, sequence: Math.max(0, sequence - 1) })
  }
  if (row === undefined || is === undefined) return events
  const { key, id } = is
  const values = owned(id).map(([field, of]) => [field, read(row, of)] as const)
    .filter(([, value]) => !UNCHANGED_FORMS.has(value))
  if (values.length > 0) events.push({ key, fields: Object.fromEntries(values), sequence })
  for (const [increment, of] of table.counters) {
    const by = read(row, of)
    if (by !== null) events.push({ key, increment, by: by as number, id })
  }
  for (const [addTo, of] of table.sets) {
    const elements = read(row, of)
    if (elements !== null) events.push({ key, addTo, elements: elements as Element })
  }
  return events
}
