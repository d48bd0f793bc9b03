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
import type { Fields } from '../../engine/base/values.js'
import { asError } from '../../engine/base/thrown.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { ValueError } from '../../engine/errors.js'
import { givenAtOnce } from '../../node/guards/checks.js'
import { assertFunctions, knownOptions } from '../common/options.js'
import { callBackAfter, Stage } from '../common/stage.js'
import type { SinkEvent } from '../streams/sink-events.js'
import { RowChanges, type RowChange } from './row-changes.js'
import { checkTables, type TableMapping } from './table-mappings.js'

/** The value of a message of Debezium, with or without `{ schema, payload }` around it. */
export interface ChangeEvent extends RowChange {
  readonly source: Fields
}

export interface ChangeCaptureOptions {
  /** By `source.table`, or by `schema.table` or `db.table`. Events of others are ignored. */
  readonly tables: Readonly<Record<string, TableMapping>>
  /**
   * Where the log stood: an integer below 2^52, or null for before everything. Default: null for a
   * snapshot, else `source.lsn` (PostgreSQL), or `file`, `pos` and `row` of it (MySQL).
   */
  readonly position?: (event: ChangeEvent) => number | null
  /**
   * Is told of an event that cannot be used, and is awaited. Where it throws or is not given, the
   * stream fails.
   */
  readonly onFailed?: (error: Error, event: unknown) => unknown
}

export class ChangeCapture extends Stage<unknown, SinkEvent> {
  readonly counts = { captured: 0, ignored: 0, failed: 0 }
  /** The event that `onFailed` has. */
  protected open = 0
  readonly #tables: ReadonlyMap<string, RowChanges>
  readonly #options: ChangeCaptureOptions

  /** @throws TypeError, ConfigError */
  constructor (options: ChangeCaptureOptions) {
    super()
    this.#options = knownOptions(options, ['tables', 'position', 'onFailed'], 'ChangeCapture')
    const { tables, ...functions } = this.#options
    assertFunctions(functions)
    this.#tables = new Map(
      [...checkTables(tables)].map(([name, it]) => [name, new RowChanges(name, it)])
    )
  }

  protected get hasRoom (): boolean {
    return this.open === 0
  }

  protected takeItem (item: unknown): void {
    const { onFailed } = this.#options
    let events: SinkEvent[] | undefined
    try {
      events = this.#eventsOf(item)
    } catch (error) {
      this.counts.failed++
      if (onFailed === undefined) throw error
      this.open++
      return callBackAfter(Promise.resolve(onFailed(asError(error), item)), failure => {
        this.open--
        if (failure) this.destroy(failure)
        this.goOn()
      })
    }
    this.counts[events === undefined ? 'ignored' : 'captured']++
    for (const event of events ?? []) this.give(event)
  }

  /** @returns undefined for other tables, heartbeats, and `{ payload: null }` */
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
    const position = givenAtOnce('position', (this.#options.position ?? positionOf)(event))
    if (position !== null && !(isCount(position) && isCount(position * 2 + 2))) {
      throw new ValueError(
        `an event of ${name} has the position ${describe(position)}: give position`
      )
    }
    return table.eventsOf(event, position === null ? 0 : position * 2 + 2)
  }
}

function positionOf ({ op, source: { lsn, file, pos, row } }: ChangeEvent): number | null {
  if (op === 'r') return null
  if (typeof file !== 'string' || typeof pos !== 'number') return (lsn ?? NaN) as number
  // Each row has a byte at least, so this stays below the next position.
  return Number(/\d+$/.exec(file)?.[0]) * 2 ** 32 + pos + Number(row ?? 0)
}
