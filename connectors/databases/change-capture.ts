/**
 * A Transform that maps Debezium's change events to the events of a Sink (SPEC P8). Each table owns
 * its fields, and each field is sequenced by the position in the database log. So events may be
 * repeated and reordered, with the exceptions in debezium.ts.
 */
import { asError } from '../../engine/base/thrown.js'
import { approximateBytes, checkName, type Fields, type Value } from '../../engine/base/values.js'
import { describe, isBytes, isPlainObject } from '../../engine/checks/arguments.js'
import { assertBooleans, assertFunctions, knownOptions } from '../../engine/checks/options.js'
import { ConfigError, ValueError } from '../../engine/errors.js'
import type { Element } from '../../engine/fields/set.js'
import { limits } from '../../engine/limits.js'
import { requireSync } from '../../node/guards/checks.js'
import { callBackAfter, Stage, warnOnStream } from '../common.js'
import type { SinkEvent } from '../streams/sink-events.js'
import { decodeRow, LogPositions, messageOfItem, NEEDS_FULL, ROUNDED, type ChangeEvent,
  type DecodedRow, type Message, type Sequences } from './debezium.js'

/* Table mappings, which say how the rows of tables become the fields of one record. */

/** Each is `table`, `schema.table`, `db.table` or `db.schema.table`, or a pattern for these. */
type TableNames = ReadonlyArray<string | RegExp>

/** A column, or a function of the row with its decoded values. */
type OfRow<T> = string | ((row: Fields) => T)

export interface TableMapping {
  /** The key of the record that a row belongs to. A row with a null key belongs to no record. */
  readonly key: OfRow<string | number | null>
  /**
   * Whether a deleted row may have a null key, or a null or empty value in a column that the key
   * function reads. Default: false, which treats that as an incomplete `before` of the event.
   */
  readonly nullableKey?: boolean
  /** The tables under whose names Debezium sends the rows of this one, such as `[/^orders_\d/]`. */
  readonly partitions?: TableNames
  /** For a table with one row per record: a list of its columns, or the column of each field. */
  readonly fields?: readonly string[] | Readonly<Record<string, OfRow<Value>>>
  /**
   * For a table with many rows per record: its primary key. `children`, `counters` and `sets` need
   * it.
   */
  readonly id?: OfRow<string | number>
  /**
   * Named values to keep of each row. Read them with `childrenOf`. They stay correct under inserts,
   * updates and deletes.
   */
  readonly children?: Readonly<Record<string, OfRow<Value>>>
  /**
   * For each counter, what a row adds to it. Only for tables whose rows never change. A row counts
   * once if its repeated events arrive within `timing.replayWindowMs`, 7 days by default.
   */
  readonly counters?: Readonly<Record<string, OfRow<number> | 1>>
  /** For each set, the element that a row adds. Only for tables whose rows never change. */
  readonly sets?: Readonly<Record<string, OfRow<string | number | boolean>>>
}

type NamedColumns = ReadonlyArray<readonly [name: string, of: OfRow<Value> | 1]>

type CheckedTable =
  & Pick<TableMapping, 'key' | 'id'>
  & { readonly nullableKey: boolean, readonly partitions: TableNames }
  & Readonly<Record<'fields' | 'children' | 'counters' | 'sets', NamedColumns>>

function nameOfChild (name: string, id = ''): string {
  return `${name}:${id}`
}

/** Returns the values that a mapping keeps under this name of its `children`, by row id. */
export function childrenOf (fields: Fields | null | undefined, name: string): Map<string, Value> {
  const prefix = nameOfChild(name)
  const own = Object.entries(fields ?? {}).filter(([field]) => field.startsWith(prefix))
  return new Map(own.map(([field, value]) => [field.slice(prefix.length), value]))
}

function isAmong (names: readonly string[], among: TableNames): boolean {
  return among.some(it =>
    names.some(name => typeof it === 'string' ? name === it : name.search(it) >= 0)
  )
}

/** @throws TypeError */
function checkNames (option: string, names: unknown = []): TableNames {
  if (Array.isArray(names) && names.every(it => typeof it === 'string' || it instanceof RegExp)) {
    return [...names]
  }
  throw new TypeError(`${option} must be a list of names or patterns, got ${describe(names)}`)
}

/** @throws TypeError; ConfigError if two mappings would write one field */
function checkTables (tables: unknown): Map<string, CheckedTable> {
  if (!isPlainObject(tables)) {
    throw new TypeError(
      `tables must be an object of mappings by table name, got ${describe(tables)}`
    )
  }
  const all = new Map(Object.entries(tables).map(([name, it]) => [name, checkTable(name, it)]))
  const owners = new Map<string, string>()
  for (const [table, { fields, children, counters, sets }] of all) {
    for (const [name] of [...fields, ...children, ...counters, ...sets]) {
      const other = owners.get(checkName(name, limits))
      const rename = "rename it, as in { field: 'column' }"
      if (name.includes(nameOfChild(''))) {
        throw new ConfigError(`${name} of ${table} has a colon: ${rename}`)
      }
      // Tables that share the same mapping object are partitions of one table.
      if (other !== undefined && (other === table || tables[other] !== tables[table])) {
        throw new ConfigError(
          `${name} of ${table} is a field of ${other} too: ${rename}, or list the partitions ` +
            'of a table in `partitions` of one mapping'
        )
      }
      owners.set(name, table)
    }
  }
  return all
}

function checkTable (table: string, given: unknown): CheckedTable {
  const { key, id, nullableKey = false, partitions, ...parts } = knownOptions(
    given as TableMapping,
    ['key', 'nullableKey', 'partitions', 'fields', 'id', 'children', 'counters', 'sets'],
    `table ${table}`
  )
  const assertOfRow = (name: string, of: unknown): void => {
    if (typeof of === 'string' || typeof of === 'function') return
    throw new TypeError(`${name} of ${table} must be a column or a function, got ${describe(of)}`)
  }
  const named = (part: keyof typeof parts): NamedColumns => {
    const list: unknown = parts[part] ?? []
    const pairs = Array.isArray(list)
      ? list.map(it => [it, it] as unknown[])
      : isPlainObject(list)
      ? Object.entries(list)
      : [[part, null]]
    for (const [name, of] of pairs) {
      if (of !== 1 || part !== 'counters') assertOfRow(String(name), of)
    }
    return pairs as unknown as NamedColumns
  }
  const [fields, children, counters, sets] = [named('fields'), named('children'), named('counters'),
    named('sets')]
  assertOfRow('key', key)
  if (children.length + counters.length > 0) assertOfRow('id', id)
  if (fields.length + children.length + counters.length + sets.length === 0) {
    throw new ConfigError(`table ${table} has no fields, children, counters or sets`)
  }
  return {
    key,
    nullableKey,
    partitions: checkNames(`partitions of ${table}`, partitions),
    ...id !== undefined && { id },
    fields,
    children,
    counters,
    sets
  }
}

/* Maps one row change to Sink events, by the mapping of its table. */

type FieldValue = readonly [field: string, value: Value | undefined]

/** The settings of Debezium that its messages do not show. */
interface DebeziumSettings {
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

class RowChanges {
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
/** Different warnings of one ChangeCapture. Each is remembered, so that it comes once. */
const MAX_CAPTURE_WARNINGS = 10_000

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
    assertBooleans({ keepsNulls, plainDecimals })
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
    if (this.#warned.has(message) || this.#warned.size >= MAX_CAPTURE_WARNINGS) return
    this.#warned.add(message)
    warnOnStream(this, `ChangeCapture: ${message}`)
  }
}
