/** Table mappings, which say how the rows of tables become the fields of one record. */
import { checkName, type Fields, type Value } from '../../engine/base/values.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { knownOptions } from '../common/options.js'

/** Each is `table`, `schema.table`, `db.table` or `db.schema.table`, or a pattern for these. */
export type TableNames = ReadonlyArray<string | RegExp>

/** A column, or a function of the row with its decoded values. */
export type OfRow<T> = string | ((row: Fields) => T)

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

export type CheckedTable =
  & Pick<TableMapping, 'key' | 'id'>
  & { readonly nullableKey: boolean, readonly partitions: TableNames }
  & Readonly<Record<'fields' | 'children' | 'counters' | 'sets', NamedColumns>>

export function nameOfChild (name: string, id = ''): string {
  return `${name}:${id}`
}

/** Returns the values that a mapping keeps under this name of its `children`, by row id. */
export function childrenOf (fields: Fields | null | undefined, name: string): Map<string, Value> {
  const prefix = nameOfChild(name)
  const own = Object.entries(fields ?? {}).filter(([field]) => field.startsWith(prefix))
  return new Map(own.map(([field, value]) => [field.slice(prefix.length), value]))
}

export function isAmong (names: readonly string[], among: TableNames): boolean {
  return among.some(it =>
    names.some(name => typeof it === 'string' ? name === it : name.search(it) >= 0)
  )
}

/** @throws TypeError */
export function checkNames (option: string, names: unknown = []): TableNames {
  if (Array.isArray(names) && names.every(it => typeof it === 'string' || it instanceof RegExp)) {
    return [...names]
  }
  throw new TypeError(`${option} must be a list of names or patterns, got ${describe(names)}`)
}

/** @throws TypeError; ConfigError if two mappings would write one field */
export function checkTables (tables: unknown): Map<string, CheckedTable> {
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
