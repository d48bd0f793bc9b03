/**
 * A Transform of Debezium's change events into the events of a Sink (SPEC P8). Each table owns its
 * fields, and each field is sequenced by the position in the database's log. So events may be
 * repeated and reordered, with the exceptions in log-positions.ts.
 */
import { asError } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/plain.js'
import { ValueError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { requireSync } from '../../node/guards/checks.js'
import { assertFunctions, knownOptions } from '../common/options.js'
import { callBackAfter, Stage } from '../common/stage.js'
import { warnOnStream } from '../common/warnings.js'
import type { SinkEvent } from '../streams/sink-events.js'
import { messageOfItem, type ChangeEvent } from './debezium-messages.js'
import { LogPositions } from './log-positions.js'
import { RowChanges, type DebeziumSettings } from './row-changes.js'
import { checkNames, checkTables, isAmong, type TableMapping,
  type TableNames } from './table-mappings.js'

export interface ChangeCaptureOptions extends DebeziumSettings {
  /**
   * The mapping of each table, named `table`, `schema.table`, `db.table` or `db.schema.table`.
   * Other tables are ignored, with one warning each.
   */
  readonly tables: Readonly<Record<string, TableMapping>>
  /** Tables that are ignored without a warning, even if they are named like partitions. */
  readonly ignore?: TableNames
  /**
   * Returns the event's position in the database log: an integer below 2^52, or null for "before
   * all others". Default: `lsn` of the source (PostgreSQL), or its `file`, `pos` and `row` (MySQL,
   * MariaDB).
   */
  readonly position?: (event: ChangeEvent) => number | null
  /**
   * Called and awaited for an event that cannot be used. If it throws or is not set, the stream
   * fails.
   */
  readonly onFailed?: (error: Error, event: unknown) => unknown
}

interface Table {
  readonly partitions: TableNames
  readonly rows: RowChanges
  readonly positions: LogPositions
}

/** The usual suffixes that the names of partitions add to the name of their table. */
const PARTITION_SUFFIX = /^_(?:(?:p|y|part)?_?\d\w*|default)$/

/**
 * Turns Debezium's change events into events for a Sink. It accepts message values as JSON strings
 * or bytes, as parsed objects, or decoded from Avro. It emits 'warning' once for each distinct
 * message.
 */
export class ChangeCapture extends Stage<unknown, SinkEvent> {
  readonly counts = { captured: 0, ignored: 0, failed: 0 }
  /** 1 while `onFailed` is handling an event. */
  protected open = 0
  readonly #tables: ReadonlyMap<string, Table>
  readonly #ignore: TableNames
  readonly #warned = new Set<string>()
  readonly #options: ChangeCaptureOptions

  /** @throws TypeError, ConfigError */
  constructor (options: ChangeCaptureOptions) {
    super()
    this.#options = knownOptions(
      options,
      ['tables', 'ignore', 'keepsNulls', 'plainDecimals', 'position', 'onFailed'],
      'ChangeCapture'
    )
    const { tables, ignore, keepsNulls = false, plainDecimals = false, ...functions } =
      this.#options
    if (typeof keepsNulls !== 'boolean' || typeof plainDecimals !== 'boolean') {
      throw new TypeError('keepsNulls and plainDecimals must be true or false')
    }
    assertFunctions(functions)
    this.#ignore = checkNames('ignore', ignore)
    this.#tables = new Map([...checkTables(tables)].map(([name, table]) => [name, {
      partitions: table.partitions,
      rows: new RowChanges(name, table, { keepsNulls, plainDecimals }, this.#warnOnce),
      positions: new LogPositions(name, this.#warnOnce)
    }]))
  }

  protected get hasCapacity (): boolean {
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
        this.proceed()
      })
    }
    this.counts[events === undefined ? 'ignored' : 'captured']++
    for (const event of events ?? []) this.give(event)
  }

  /** @returns undefined for other tables, and for messages without a row */
  #eventsOf (item: unknown): SinkEvent[] | undefined {
    const message = messageOfItem(item)
    const table = message && this.#tableOf(message.event.source)
    if (message === undefined || table === undefined) return undefined
    const { position } = this.#options
    const given = position && requireSync('position', position(message.event))
    if (position !== undefined && given === undefined) {
      throw new ValueError(`position must return a number or null, got ${describe(given)}`)
    }
    return table.rows.eventsOf(message, table.positions.sequencesOf(message.event, given))
  }

  /** @throws ValueError for what seems to be a partition of a table that is mapped */
  #tableOf ({ db, schema, table }: Fields): Table | undefined {
    const names = [[db, schema, table], [schema, table], [db, table], [table]]
      .filter(parts => parts.every(part => typeof part === 'string')).map(parts => parts.join('.'))
    const found = names.map(name => this.#tables.get(name)).find(Boolean) ??
      this.#tables.values().find(({ partitions }) => isAmong(names, partitions))
    if (found !== undefined || isAmong(names, this.#ignore)) return found
    const parent = this.#tables.keys().find(mapped =>
      names.some(it => it.startsWith(mapped) && PARTITION_SUFFIX.test(it.slice(mapped.length)))
    )
    if (parent !== undefined) {
      throw new ValueError(
        `${names[0]} seems to be a partition of ${parent}. List it in \`partitions\` of that ` +
          'mapping, or set publish.via.partition.root=true in Debezium. If it is not a ' +
          'partition, list it in `ignore`'
      )
    }
    this.#warnOnce(
      `the table ${names[0]} has no mapping, and is ignored. List it in \`tables\`, ` +
        '`partitions` or `ignore`'
    )
    return undefined
  }

  readonly #warnOnce = (message: string): void => {
    if (this.#warned.has(message) || this.#warned.size >= limits.maxCaptureWarnings) return
    this.#warned.add(message)
    warnOnStream(this, `ChangeCapture: ${message}`)
  }
}
