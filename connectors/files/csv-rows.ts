/** The rows of a CSV: its header names the cells, and its first rows give each column a type. */
import type { Value } from '../../engine/base/values.js'
import { describe, shortened } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { systemPorts } from '../../node/system-ports.js'
import { ColumnTypes, type StoredValues } from './column-types.js'
import { CsvRecords, type Cell, type CsvRecord } from './csv-records.js'
import { InputError } from './input.js'
import type { Line } from './lines.js'
import type { FileRow, ReadOptions } from './row-types.js'

export interface CsvInput {
  readonly name: string
  readonly stored: StoredValues | undefined
  readonly warn: (message: string) => void
}

interface Header {
  readonly names: readonly string[]
  /** The columns to read, beside the key. */
  readonly columns: ReadonlyArray<{ column: string, index: number, isInferred: boolean }>
}

/** The sample ends by its size and never by time, so that a pipe gives the same rows as a file. */
export async function* csvRows (
  lines: AsyncIterable<readonly Line[]>,
  options: ReadOptions,
  input: CsvInput
): AsyncGenerator<FileRow> {
  const [parser, sample] = [new CsvRecords(options), [] as CsvRecord[]]
  let header: Header | undefined
  let rowOf: ReturnType<typeof readerOf> | undefined
  /** Set while the sample is being collected. */
  let notice: Timer | undefined
  let leftInSample = limits.maxCsvSampleCharacters
  function* endSample (): Generator<FileRow> {
    if (header === undefined || notice === undefined) return
    notice.cancel()
    notice = undefined
    rowOf = readerOf(header, sample, options, input, parser.delimiter)
    for (const record of sample.splice(0)) yield rowOf(record)
  }
  try {
    for await (const records of parser.read(lines)) {
      for (const record of records) {
        if (header === undefined) {
          header = headerOf(record, options, input)
          const inferred = header.columns.filter(it => it.isInferred).map(it => it.column)
          if (inferred.length === 0) leftInSample = 0
          const why = 'the rows wait for the first MiB or the end of the input, which decides ' +
            `their types. To start at once, give --types for ${shortened(inferred.join(', '), 400)}`
          notice = systemPorts.timers.after(intervals.csvSampleMs, () => input.warn(why))
        } else if (repeats(header, record)) continue
        else if (rowOf !== undefined) yield rowOf(record)
        else {
          sample.push(record)
          leftInSample -= ('cells' in record ? record.cells.join() : record.problem).length + 1
        }
        if (leftInSample <= 0 && rowOf === undefined) yield* endSample()
      }
    }
  } finally {
    yield* endSample() // the rows before an error count too
  }
  if (header === undefined) {
    throw new ConfigError(`${input.name} is empty: a CSV needs a header row`)
  }
}

/** Concatenated files repeat their header. */
function repeats ({ names }: Header, record: CsvRecord): boolean {
  return 'cells' in record && names.length > 1 &&
    names.every((name, i) => name === (record.cells[i] ?? ''))
}

/** @throws ConfigError if the header cannot be used, or lacks a column that is named */
function headerOf (header: CsvRecord, options: ReadOptions, { name, warn }: CsvInput): Header {
  const { key, at, fields, types = {} } = options
  const refuse = (why: string): never => {
    throw new ConfigError(`the header in line ${header.line} of ${name} ${why}`)
  }
  const flags =
    '. If that line is a title, give --header-line. For another delimiter, give --delimiter'
  if ('problem' in header) return refuse(`cannot be read: ${header.problem}${flags}`)
  const names = header.cells.map(cell => cell ?? '')
  if (names.length > limits.maxCsvColumns) refuse(`has over ${limits.maxCsvColumns} columns`)
  if (names.join().includes('\0')) refuse('has NUL characters: for UTF-16 give --encoding utf-16le')
  const indexes = new Map<string, number>()
  for (const [index, column] of names.entries()) {
    if (column === '__proto__') refuse("has a column '__proto__', which cannot be a field")
    if (!indexes.has(column)) indexes.set(column, index)
    else if (column !== '') refuse(`has two columns named ${describe(column)}${flags}`)
  }
  for (const column of [key, at, ...fields ?? [], ...Object.keys(types)]) {
    if (column === undefined || indexes.has(column)) continue
    const isInOtherCase = names.some(it => it.toLowerCase() === column.toLowerCase())
    const advice = isInOtherCase ? ', and letter case counts' : flags
    const has = shortened(names.filter(Boolean).join(', '), 400)
    refuse(`has no column '${column}'; it has ${has}${advice}`)
  }
  const taken = fields ?? names.filter(column => column !== '' && column !== key)
  if (taken.length === 0) refuse('has no column that can be a field')
  // An unnamed first column is the row number of pandas or R. Other values must not vanish.
  if (names[0] === '' && !fields && key !== '') {
    warn('the first column has no name, and is left out')
  }
  const columns = [...new Set([...taken, ...at === undefined ? [] : [at]])].map(column => ({
    column,
    index: indexes.get(column)!,
    isInferred: key !== undefined && !Object.hasOwn(types, column)
  }))
  return { names, columns }
}

/**
 * @returns a function that converts a record to a row, and may throw InputError
 * @throws ConfigError if a column of the sample has no single type
 */
function readerOf (
  { names, columns }: Header,
  records: readonly CsvRecord[],
  options: ReadOptions,
  { name, stored, warn }: CsvInput,
  delimiter: string | undefined
): (record: CsvRecord) => FileRow {
  const { key, fields, types = {}, missing = [], emptyCells = 'skip' } = options
  const sample = records.flatMap(record => 'cells' in record ? [record.cells] : [])
  // A row may end in a delimiter. But if the last column can be empty, such a row more likely has
  // an unquoted delimiter in a value.
  const endsEmpty = (cells: readonly Cell[]): boolean =>
    cells.length === names.length && !cells.at(-1)
  let mayEndEmpty = sample.some(endsEmpty)
  const least = names.findLastIndex(Boolean) + 1
  const fits = (cells: readonly Cell[]): boolean =>
    cells.length >= least && cells.length <= names.length + Number(!mayEndEmpty && !cells.at(-1))
  const [good, typed] = [sample.filter(fits), new ColumnTypes(options, delimiter === ';', warn)]
  for (const { column, index } of columns.filter(it => it.isInferred)) {
    const cells = good.map(row => row[index] ?? '').filter(cell => cell && !missing.includes(cell))
    const conflict = typed.infer(column, cells, stored?.get(column))
    if (conflict !== undefined) throw new ConfigError(`in ${name}, ${conflict}`)
  }
  const keyIndex = key === undefined ? undefined : names.indexOf(key)

  return record => {
    if ('problem' in record) return record
    const { line, cells } = record
    mayEndEmpty ||= endsEmpty(cells)
    if (!fits(cells)) {
      return { line, problem: `the header has ${names.length} columns, the row ${cells.length}` }
    }
    const stray = fields ? -1 : cells.findIndex((cell, i) => cell && i > 0 && !names[i])
    if (stray >= 0) {
      const advice = 'name it, or give --fields or --header-line'
      return { line, problem: `column ${stray + 1} has a value but no name: ${advice}` }
    }
    const value: Record<string, Value> = {}
    for (const { column, index, isInferred } of columns) {
      const cell = cells[index]
      if (cell === null && types[column] === 'string') value[column] = ''
      else if (cell && !missing.includes(cell)) {
        const conflict = isInferred && typed.infer(column, [cell])
        if (conflict) throw new InputError(`stopped at line ${line} of ${name}: ${conflict}`)
        const read = typed.valueOf(column, cell)
        if (read === undefined) return { line, problem: typed.problemOf(column, cell) }
        value[column] = read
      } else if (emptyCells !== 'skip') value[column] = emptyCells === 'null' ? null : ''
    }
    return keyIndex === undefined ? { line, value } : { line, value, key: cells[keyIndex] ?? '' }
  }
}
