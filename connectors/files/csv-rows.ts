/** The rows of a CSV: its header names the cells, and its first rows give each column a type. */
import { settledWithin } from '../../engine/base/settled-within.js'
import type { Value } from '../../engine/base/values.js'
import { describe, shortened } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { systemPorts } from '../../node/system-ports.js'
import { ColumnTypes } from './column-types.js'
import { CsvRecords, type CsvRecord } from './csv-records.js'
import type { Line } from './lines.js'
import type { FileRow, ReadOptions } from './row-types.js'

export interface CsvInput {
  readonly name: string
  /** A pipe may stay quiet, so its first rows do not wait for a full sample. */
  readonly isPipe: () => Promise<boolean>
  readonly warn: (message: string) => void
}

export async function* csvRows (
  lines: AsyncIterable<readonly Line[]>,
  options: ReadOptions,
  input: CsvInput
): AsyncGenerator<FileRow> {
  const [parser, isPipe] = [new CsvRecords(options), await input.isPipe()]
  const batches = parser.read(lines)
  const head: CsvRecord[] = []
  let [sampled, size, endMs] = [0, 0, Infinity]
  /** The read that ended the sample, by its delay, its error or the end of the input. */
  let pending: ReturnType<typeof batches.next> | undefined
  try {
    while (size < limits.maxCsvSampleCharacters) {
      const next = (pending = batches.next()).then(({ value }) => value, () => undefined)
      const leftMs = Math.max(0, endMs - performance.now())
      if (leftMs < Infinity && !await settledWithin(next, systemPorts.timers, leftMs)) break
      const records = await next
      if (records === undefined) break
      pending = undefined
      for (const record of records) {
        head.push(record)
        if (size < limits.maxCsvSampleCharacters) sampled++
        size += ('cells' in record ? record.cells.join() : record.problem).length + 1
      }
      if (sampled > 1 && isPipe) endMs = Math.min(endMs, performance.now() + intervals.csvSampleMs)
    }
    if (sampled === 0) await pending
    const rowOf = readerOf(head.slice(0, sampled), options, input, parser.delimiter)
    for (let records: CsvRecord[] | undefined = head.splice(1); records; pending = undefined) {
      for (const record of records) yield rowOf(record)
      records = (await (pending ?? batches.next())).value
    }
  } finally {
    const closed = batches.return(undefined)
    if (pending === undefined) await closed // else it would wait for a quiet pipe
  }
}

/** @throws ConfigError if the header cannot be used, or lacks a column that is named */
function readerOf (
  [header, ...others]: readonly CsvRecord[],
  options: ReadOptions,
  { name, warn }: CsvInput,
  delimiter: string | undefined
): (record: CsvRecord) => FileRow {
  if (header === undefined) throw new ConfigError(`${name} is empty: a CSV needs a header row`)
  const { key, at, fields, types = {}, missing = [], emptyCells = 'skip' } = options
  const sample = others.filter(record => 'cells' in record)
  const refuse = (why: string): never => {
    const later = sample.find(it => key && it.cells.join().split(/[,;\t]/).includes(key))
    const advice = later === undefined
      ? ''
      : `. It seems to be a title above the header: give --header-line ${later.line}`
    throw new ConfigError(`the header in line ${header.line} of ${name} ${why}${advice}`)
  }
  if ('problem' in header) return refuse(`cannot be read: ${header.problem}`)
  const names = header.cells.map(cell => cell ?? '')
  if (names.length > limits.maxCsvColumns) refuse(`has over ${limits.maxCsvColumns} columns`)
  if (names.join().includes('\0')) refuse('has NUL characters: for UTF-16 give --encoding utf-16le')
  const indexes = new Map<string, number>()
  for (const [index, column] of names.entries()) {
    if (column === '__proto__') refuse("has a column '__proto__', which cannot be a field")
    if (!indexes.has(column)) indexes.set(column, index)
    else if (column !== '') refuse(`has two columns named ${describe(column)}`)
  }
  for (const column of [key, at, ...fields ?? [], ...Object.keys(types)]) {
    if (column === undefined || indexes.has(column)) continue
    const advice = names.some(it => it.toLowerCase() === column.toLowerCase())
      ? ', and letter case counts'
      : names.length === 1 && sample[0]?.cells.length === 1
      ? '; if these are several, give --delimiter'
      : ''
    refuse(
      `has no column '${column}'; it has ${
        shortened(names.filter(Boolean).join(', '), 400)
      }${advice}`
    )
  }
  const taken = fields ?? names.filter(column => column !== '' && column !== key)
  if (taken.length === 0) refuse('has no column that can be a field')
  const columns = [...new Set([...taken, ...at === undefined ? [] : [at]])]
    .map(column => ({ column, index: indexes.get(column)! }))
  // An unnamed first column is the row number of pandas or R. Other values must not vanish.
  if (names[0] === '' && !fields && key !== '') {
    warn('the first column has no name, and is left out')
  }
  // One row with an extra cell is more likely to have an unquoted delimiter in a value.
  const endsInDelimiter = sample.length > 0 &&
    sample.every(({ cells }) => cells.length === names.length + 1 && !cells.at(-1))
  const [least, most] = [names.findLastIndex(Boolean) + 1, names.length + Number(endsInDelimiter)]
  const fits = ({ length }: readonly unknown[]): boolean => length >= least && length <= most
  const good = sample.filter(({ cells }) => fits(cells))
  const cellsOf = (index: number): string[] =>
    good.map(({ cells }) => cells[index] ?? '').filter(cell => cell && !missing.includes(cell))
  const samples = new Map(columns.map(({ column, index }) => [column, cellsOf(index)]))
  const typed = new ColumnTypes(samples, options, delimiter === ';', warn)
  const keyIndex = key === undefined ? undefined : indexes.get(key)

  return record => {
    if ('problem' in record) return record
    const { line, cells } = record
    if (!fits(cells)) {
      return { line, problem: `the header has ${names.length} columns, the row ${cells.length}` }
    }
    const stray = fields ? -1 : cells.findIndex((cell, i) => cell && i > 0 && !names[i])
    if (stray >= 0) {
      const advice = 'name it, or give --fields or --header-line'
      return { line, problem: `column ${stray + 1} has a value but no name: ${advice}` }
    }
    const value: Record<string, Value> = {}
    for (const { column, index } of columns) {
      const cell = cells[index]
      if (cell === null && types[column] === 'string') value[column] = ''
      else if (cell && !missing.includes(cell)) {
        const read = typed.valueOf(column, cell)
        if (read === undefined) return { line, problem: typed.problemOf(column, cell) }
        value[column] = read
      } else if (emptyCells !== 'skip') value[column] = emptyCells === 'null' ? null : ''
    }
    return keyIndex === undefined ? { line, value } : { line, value, key: cells[keyIndex] ?? '' }
  }
}
