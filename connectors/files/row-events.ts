/**
 * A row as an event: its key, which is always text, its event time and its fields. A line of
 * `millpond dump` stands for its record, at its version, unless other columns are asked for.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import type { Fields } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import type { BadRow, FileRow, ReadOptions } from './row-types.js'
import { timeReader } from './time-formats.js'

export interface RowEvent {
  readonly key: string
  readonly fields: Fields
  /** Event time in milliseconds since 1970, UTC. */
  readonly at?: number
  /**
   * The row comes from a dump, so counters and sets have become plain values, and expiries are
   * gone.
   */
  readonly isOfDump?: true
}

export type NoEvent = Pick<BadRow, 'problem'>

/**
 * @returns a function that gives undefined for a CSV row whose fields are all empty, and throws
 *   ConfigError for the first line of an export
 * @throws ConfigError
 */
export function eventReader (
  options: ReadOptions & { readonly key: string }
): (row: FileRow) => RowEvent | NoEvent | undefined {
  const { key: keyColumn, at: atColumn, fields: names } = options
  const timeOf = timeReader(options)
  return row => {
    if ('problem' in row) return { problem: row.problem }
    const { value, dumped } = row
    if (Object.hasOwn(value, 'millpondExport')) {
      throw new ConfigError('the input is an export: give it to millpond import')
    }
    const { [keyColumn]: inRow, ...others } = value
    const id = row.key ?? inRow ?? ''
    if (id === '') return { problem: `there is no key in column '${keyColumn}'` }
    if (typeof id !== 'string' && !(typeof id === 'number' && Math.abs(id) < 2 ** 53)) {
      return { problem: `column '${keyColumn}' holds ${describe(id)}; write a key as a string` }
    }
    const key = String(id)
    if (dumped !== undefined && keyColumn === 'key' && !(names ?? atColumn)) {
      const at = Number(value['version']) / VERSION_UNITS_PER_MS
      return { key, fields: dumped, at, isOfDump: true }
    }
    const fields = names === undefined ? others : Object.fromEntries(
      names.filter(name => Object.hasOwn(value, name)).map(name => [name, value[name] ?? null])
    )
    if (Object.keys(fields).length === 0) {
      if (row.key !== undefined) return undefined
      return { problem: `the row has none of the columns ${names?.join(', ') ?? 'beside its key'}` }
    }
    if (atColumn === undefined) return { key, fields }
    const time = value[atColumn] ?? ''
    if (time === '') return { problem: `there is no event time in column '${atColumn}'` }
    const at = timeOf(time)
    return typeof at === 'number'
      ? { key, fields, at }
      : { problem: `column '${atColumn}' is not an event time: ${at}` }
  }
}
