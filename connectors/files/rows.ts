/**
 * Reads the rows of a CSV or NDJSON input, and turns them into events.
 *
 *   bytes -> lines (io.ts) -> rows -> events
 *
 * Each stage pulls from the one before it, so a slow consumer stops the reading. Whatever the size
 * of the input, memory is bounded by the sample of a CSV, one chunk and one row.
 */
import { CsvError, parse, type Options } from 'csv-parse/sync'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageOf } from '../../engine/base/thrown.js'
import type { Fields, Value } from '../../engine/base/values.js'
import { describe, isPlainObject, shortened } from '../../engine/checks/arguments.js'
import { assertOneOf, assertString } from '../../engine/checks/options.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import { systemPorts } from '../../node/system.js'
import { assertCounts } from '../common.js'
import { InputError, inputName, readBytes, readLines, type Line } from './io.js'
import { COLUMN_TYPES, EMPTY_CELLS, FORMATS, TOO_LONG, type BadRow, type ColumnType, type FileRow,
  type ReadOptions, type RowFormat } from './row-types.js'
import { timeReader } from './time-formats.js'
import { fieldsOfJson, parseJson, parseWithTexts, readsBack, readsBackInDump,
  valueOfJson } from './values.js'

/* Gives each column one type, declared or inferred, and reads its cells (SPEC I1). */

/** A leading zero or plus marks a code, such as a postcode, unless a number is declared. */
const NUMBER = /^-?(?:0|[1-9]\d*|(?=\.))(?:\.\d+)?(?:e[+-]?\d+)?$/i
const DECLARED_NUMBER = /^[+-]?(?:\d+(?:\.\d*)?|\.\d+)(?:e[+-]?\d+)?$/i
/** 1.200 and 1,200 may have a decimal mark or a thousands separator. */
const AMBIGUOUS = /^[+-]?[1-9]\d{0,2}[.,]\d{3}$/
const GROUPED = {
  '.': /^-?[1-9]\d{0,2}(?:[,'\s]\d{3})+(?:\.\d+)?$/,
  ',': /^-?[1-9]\d{0,2}(?:[.'\s]\d{3})+(?:,\d+)?$/
}
const DIGITS = String.raw`[1-9]\d{0,2}(?:[.,'\s]\d{3})+(?:[.,]\d+)?|\d+(?:[.,]\d*)?`
/** 1,234.5, $2.50, (3) and 12 %, but no code such as 01067 or +4420. */
const FORMATTED = new RegExp(
  String.raw`^(?![+-]?\d+$)[-+−(]?(?:\p{Sc}\s?)?(?:${DIGITS})(?:\s?[-)%\p{Sc}])?$`,
  'u'
)
const MISSING = /^(?:#?n\/?a|n\.a\.|null|nil|none|nan|-?inf(?:inity)?|\\N|[-–—?.]+|#[a-z/0]+[!?])$/i
const VERSION = /^\d{1,3}(?:\.\d{1,3}){2,}$/

/** What a cell says about its column. A fraction is 'point' or 'comma', by its decimal mark. */
type Kind = 'integer' | 'point' | 'comma' | 'formatted' | 'missing' | 'version' | 'text'
/** By field, a value that the cache holds. */
export type StoredValues = ReadonlyMap<string, string | number>

/**
 * A column's type follows from the kinds of its cells, whatever their order and number. The sample
 * fixes the type, and a later cell that would have changed it is a conflict.
 */
class ColumnTypes {
  readonly #types: Map<string, ColumnType>
  /** For each column without a declared type, one example of each kind. */
  readonly #examples = new Map<string, Map<Kind, string>>()

  /** @param hasSemicolons such a file may have decimal commas */
  constructor (
    private readonly options: ReadOptions,
    private readonly hasSemicolons: boolean,
    private readonly warn: (message: string) => void
  ) {
    this.#types = new Map(Object.entries(options.types ?? {}))
  }

  /**
   * Call it with the sample of a column that has no declared type, and then with each of its cells.
   * @returns the reason why the column cannot have a single type, if there is one
   */
  infer (column: string, cells: readonly string[], stored?: string | number): string | undefined {
    const examples = this.#examples.getOrInsertComputed(column, () => new Map())
    const known = examples.size
    if (typeof stored === 'number') this.#types.set(column, 'number')
    if (stored !== undefined && !this.options.missing?.includes(String(stored))) {
      const kind = typeof stored === 'number' ? 'integer' : this.#kindOf(column, stored)
      const isText = typeof stored === 'string' && kind !== 'missing' && kind !== 'version'
      examples.set(isText ? 'text' : kind, `${describe(stored)} (in the cache)`)
    }
    for (const cell of cells) {
      examples.getOrInsertComputed(this.#kindOf(column, cell), () => describe(cell))
    }
    return examples.size > known ? this.#decide(column, examples) : undefined
  }

  /** Undefined if the cell is not of the type of its column. */
  valueOf (column: string, cell: string): Value | undefined {
    const type = this.#types.get(column) ?? 'string'
    if (type === 'string') return cell
    if (type === 'number') return this.#numberOf(cell, !this.#examples.has(column))
    if (type === 'boolean') return /^(?:true|false)$/i.test(cell) ? /^t/i.test(cell) : undefined
    try {
      return valueOfJson(parseJson(cell) as Value, limits.maxValueDepth)
    } catch {
      return undefined
    }
  }

  problemOf (column: string, cell: string): string {
    const type = this.#types.get(column)
    const advice = type === 'number' && FORMATTED.test(cell)
      ? 'give --decimal for decimal commas or thousands separators, or write plain numbers ' +
        'such as -1234.5'
      : `if that stands for no value, give ${missingFlag(describe(cell))}`
    return `column '${column}' has the type ${type}, but holds ${describe(cell)}: ${advice}`
  }

  #numberOf (cell: string, isDeclared: boolean): number | undefined {
    const { decimal } = this.options
    let text = cell
    if (isDeclared && decimal !== undefined && GROUPED[decimal].test(text)) {
      text = text.replace(decimal === ',' ? /[.'\s]/g : /[,'\s]/g, '')
    }
    const isEitherMark = this.hasSemicolons && decimal === undefined
    if (isEitherMark ? AMBIGUOUS.test(text) : decimal === ',' && text.includes('.')) {
      return undefined
    }
    if (isEitherMark || decimal === ',') text = text.replace(',', '.')
    if (!(isDeclared ? DECLARED_NUMBER : NUMBER).test(text)) return undefined
    const number = Number(text) + 0 // no -0
    // A declared number may lose fractional digits, but no integer digits.
    return readsBack(text) || (isDeclared && Math.abs(number) < 2 ** 53) ? number : undefined
  }

  #kindOf (column: string, cell: string): Kind {
    const isNumber = this.#numberOf(cell, false) !== undefined
    // Times may come in several forms, and one that cannot be read costs only its row.
    if (column === this.options.at) return isNumber ? 'integer' : 'text'
    if (isNumber) return cell.includes(',') ? 'comma' : /\.|e-/i.test(cell) ? 'point' : 'integer'
    if (FORMATTED.test(cell)) return 'formatted'
    return MISSING.test(cell) ? 'missing' : VERSION.test(cell) ? 'version' : 'text'
  }

  #decide (column: string, examples: ReadonlyMap<Kind, string>): string | undefined {
    const { integer, point, comma, formatted, missing, version, text } = Object.fromEntries(
      examples
    )
    const [fraction, word] = [point ?? comma, version ?? text]
    const number = fraction ?? integer
    const [holds, asText] = [`column '${column}' holds`, `--types ${column}=string`]
    if (version === undefined) { // in a column with 2.0.1, 1.10 is not a number
      if (formatted && !text) {
        return `${holds} ${formatted}, which is ambiguous or not a plain number. For numbers, ` +
          `give --types ${column}=number, with --decimal . or --decimal , if they have ` +
          `separators, and remove units and brackets. For text, give ${asText}`
      }
      if (point && comma) return `${holds} ${point} and ${comma}: give --decimal, or ${asText}`
      if (fraction && text) {
        return `${holds} the number ${fraction} and the text ${text}: give --missing for a text ` +
          `that stands for no value, --types ${column}=number to reject such rows, or ${asText}`
      }
      if (number && missing && !text) {
        return `${holds} ${number} and ${missing}: give ${missingFlag(missing)}`
      }
    }
    const type = number && !word ? 'number' : 'string'
    if (this.#types.getOrInsert(column, type) !== type) {
      return `${holds} numbers such as ${number}, and now ${word}: give ${asText} and read the ` +
        `earlier rows again, or --types ${column}=number`
    }
    if ((number ?? formatted) && word) {
      const advice = `give ${asText} or ${column}=number`
      this.warn(`column '${column}' is read as text, as it holds ${word}; ${advice}`)
    }
    return undefined
  }
}

/** @param example a cell in double quotes */
function missingFlag (example: string): string {
  const cell = example.slice(1, example.lastIndexOf('"')).replaceAll('\\\\', '\\')
  return `--missing ${/^[\w/.-]+$/.test(cell) ? cell : `'${cell}'`}`
}

/*
 * Splits CSV lines into cells. Only this file imports csv-parse.
 *
 * The parser is given whole lines, because its streaming API holds back the last row of a quiet
 * pipe and cannot continue after an error. A row with broken quotes loses its first line, and
 * reading continues with the next. Quotes are relaxed only for a single line with an inch mark.
 * Across lines, one missing quote would silently swallow good rows.
 */

/**
 * Null stands for `""`, which differs from an empty cell only if a column is declared as string.
 */
type Cell = string | null
type CsvRecord = { readonly line: number, readonly cells: readonly Cell[] } | BadRow

class CsvRecords {
  delimiter: string | undefined
  /** The lines of a row whose quote is still open. */
  #open: readonly Line[] = []

  constructor (private readonly options: ReadOptions) {}

  /** Blank rows are left out. */
  async *read (batches: AsyncIterable<readonly Line[]>): AsyncGenerator<CsvRecord[], undefined> {
    const { headerLine = 1, delimiter } = this.options
    for await (let lines of batches) {
      if (this.delimiter === undefined) {
        const first = lines.find(({ line, text }) => line >= headerLine && text?.trim() !== '')
        if (first === undefined) continue
        this.delimiter = delimiter ?? delimiterOf(first.text ?? '')
        lines = lines.slice(lines.indexOf(first))
      }
      yield [...this.#recordsOf([...this.#open, ...lines], false)]
    }
    yield [...this.#recordsOf(this.#open, true)]
  }

  *#recordsOf (lines: readonly Line[], isEnd: boolean): Generator<CsvRecord> {
    let next = 0
    // After an error the window starts small again, so that many errors cost linear time.
    for (let size = lines.length; next < lines.length; size *= 2) {
      const window = lines.slice(next, next + size)
      const tooLong = window.findIndex(({ text }) => text === undefined)
      const texts = (tooLong < 0 ? window : window.slice(0, tooLong)).map(({ text }) => text)
      const end = next + texts.length
      const { records, code = tooLong === 0 ? 'TOO_LONG' : undefined } = this.#parse(texts.join(''))
      for (const cells of records) {
        if (cells.some(cell => cell !== '')) yield { line: lines[next]!.line, cells }
        next += records.length === texts.length ? 1 : cells.join().split(/\r\n?|\n/).length
      }
      if (code === undefined) {
        next = end // blanks at the end of the input make no record
        continue
      }
      if (code === 'CSV_QUOTE_NOT_CLOSED' && tooLong < 0) {
        if (window.at(-1) !== lines.at(-1)) continue
        const held = lines.slice(next).reduce((sum, { text = '' }) => sum + text.length, 0)
        if (!isEnd && held <= limits.maxRowBytes) break
      }
      const { line, text = '' } = lines[next++]!
      const [cells] = code === 'INVALID_OPENING_QUOTE'
        ? this.#parse(text, { relax_quotes: true }).records
        : []
      const problem = code === 'TOO_LONG'
        ? TOO_LONG
        : 'a quoted cell is not closed, or has a quote inside that is not doubled'
      yield cells === undefined ? { line, problem } : { line, cells }
      size = 1
    }
    this.#open = lines.slice(next)
  }

  /** @returns the records before the first error, and its code */
  #parse (text: string, more: Options = {}): { records: Cell[][], code?: string } {
    const hasEmptyTexts = Object.values(this.options.types ?? {}).includes('string') &&
      text.includes('""')
    try {
      const records = parse(text, {
        delimiter: this.delimiter ?? ',',
        record_delimiter: ['\r\n', '\n', '\r'],
        relax_column_count: true,
        trim: true,
        ...hasEmptyTexts && { cast: (cell, { quoting }) => quoting && cell === '' ? null : cell },
        ...more
      })
      return { records }
    } catch (error) {
      if (!(error instanceof CsvError)) throw error
      const to = Number(error['records'])
      return { records: to > 0 ? this.#parse(text, { to }).records : [], code: error.code }
    }
  }
}

function delimiterOf (header: string): string {
  const count = (mark: string): number => header.replace(/"[^"]*"/g, '').split(mark).length
  return [',', ';', '\t'].reduce((best, mark) => count(mark) > count(best) ? mark : best)
}

/* The rows of a CSV: its header names the cells, and its first rows give each column a type. */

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

/** Characters at the start of a CSV that decide the types of its columns. They are held. */
export const MAX_CSV_SAMPLE_CHARACTERS = 1024 * 1024
/** If the rows of a CSV wait this long for their type sample, the user gets an explanation. */
const CSV_SAMPLE_MS = 3000

/** The sample ends by its size and never by time, so that a pipe gives the same rows as a file. */
async function* csvRows (
  lines: AsyncIterable<readonly Line[]>,
  options: ReadOptions,
  input: CsvInput
): AsyncGenerator<FileRow> {
  const [parser, sample] = [new CsvRecords(options), [] as CsvRecord[]]
  let header: Header | undefined
  let rowOf: ReturnType<typeof readerOf> | undefined
  /** Set while the sample is being collected. */
  let notice: Timer | undefined
  let leftInSample = MAX_CSV_SAMPLE_CHARACTERS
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
          notice = systemPorts.timers.after(CSV_SAMPLE_MS, () => input.warn(why))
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

/** Columns of a CSV: as many as a spreadsheet has. */
const MAX_CSV_COLUMNS = 16_384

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
  if (names.length > MAX_CSV_COLUMNS) refuse(`has over ${MAX_CSV_COLUMNS} columns`)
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

/*
 * NDJSON has one JSON object on each line. Blank lines are skipped, and a bad line does not affect
 * the others.
 */

const ADVICE = 'NDJSON has one whole object on each line'

async function* ndjsonRows (
  batches: AsyncIterable<readonly Line[]>,
  options: ReadOptions,
  warn: (message: string) => void,
  stored: StoredValues = new Map()
): AsyncGenerator<FileRow> {
  const declared = Object.entries(options.types ?? {}).filter(([, type]) => type !== 'json')
  const types = new ColumnTypes(options, false, warn)
  /** By field, whether it held a text or a number first; null once the user was warned. */
  const seen = new Map<string, string | null>(
    stored.entries().map(([name, it]) => [name, typeof it])
  )
  const noteType = (name: string, type: string): void => {
    const first = seen.get(name)
    if (first === undefined && seen.size < MAX_CSV_COLUMNS) seen.set(name, type)
    if (!first || first === type || name === options.key || options.types?.[name]) return
    if (options.fields?.includes(name) === false) return
    seen.set(name, null)
    warn(
      `column '${name}' holds a ${type} after a ${first}; give --types ${name}=number or ` +
        `${name}=string`
    )
  }

  const rowOf = (line: number, text: string): FileRow => {
    const parsed = parseJson(text)
    if (!isPlainObject(parsed)) {
      return { line, problem: `the line holds ${describe(parsed)}; ${ADVICE}` }
    }
    const withBytes = (fields: Fields): Record<string, Value> =>
      text.includes('"base64"') ? fieldsOfJson(fields, limits.maxValueDepth) : fields
    const value = withBytes(parsed as Fields)
    let written: Fields | undefined
    for (const [column, type] of declared) {
      const given = Object.hasOwn(value, column) ? value[column] ?? null : null
      if (given === null || typeof given === type) continue
      written ??= parseWithTexts(text, () => false) as Fields // 1.10 is not 1.1
      const cell = written[column] ?? null
      const read = typeof cell === 'object' ? undefined : types.valueOf(column, String(cell).trim())
      if (read === undefined) {
        return {
          line,
          problem: `column '${column}' has the type ${type}, but holds ${describe(given)}`
        }
      }
      value[column] = read
    }
    if (isOfDump(value)) {
      const { fields } = parseJson(text, readsBackInDump) as { fields: Fields }
      return { line, value, dumped: withBytes(fields) }
    }
    for (const name in value) {
      const type = typeof value[name]
      if (type === 'string' || type === 'number') noteType(name, type)
    }
    return { line, value }
  }

  for await (const lines of batches) {
    for (const { line, text } of lines) {
      if (text?.trim() === '') continue
      let row: FileRow
      try {
        row = text === undefined ? { line, problem: TOO_LONG } : rowOf(line, text.trim())
      } catch (error) {
        const problem = error instanceof RangeError
          ? `the line is nested more than ${limits.maxValueDepth} deep`
          : `the line is not valid JSON: ${messageOf(error)}; ${ADVICE}`
        row = { line, problem }
      }
      yield row
    }
  }
}

function isOfDump (row: Fields): boolean {
  return typeof row['key'] === 'string' && isPlainObject(row['fields']) &&
    Number.isSafeInteger(row['version']) && Object.keys(row).join() === 'key,fields,version'
}

export const CSV_OPTIONS = ['delimiter', 'headerLine', 'decimal', 'missing', 'emptyCells'] as const

export interface RowSource extends ReadOptions {
  /** A path, or '-' for standard input. */
  readonly file: string
  /**
   * Values from the cache, whose types apply to columns without a declared type. The map is read
   * with the first rows.
   */
  readonly stored?: StoredValues
  /** Stands in for process.stdin. */
  readonly stdin?: AsyncIterable<Uint8Array | string>
  /** Gets the number of bytes of the file that were read so far. */
  readonly onBytes?: ((bytes: number) => void) | undefined
  /** Gets what the user should know about how a column is read. */
  readonly onWarning?: (message: string) => void
}

/**
 * @throws TypeError, ConfigError for the options. The loop over the rows throws ConfigError if the
 *   file cannot be opened or a CSV has no usable header, and InputError if the input breaks off or
 *   is not in its encoding
 */
export function readRows (source: RowSource): AsyncIterable<FileRow> {
  const { file, stored, stdin, onBytes, onWarning: warn = () => {}, encoding = 'utf-8' } = source
  const [format, name] = [formatOf(file, source.format), inputName(file)]
  checkOptions(source, format)
  const notText = (line: number): string =>
    `${name} is not ${encoding}, in line ${line} or later: give --encoding, such as windows-1252 ` +
    'or utf-16le'
  const lines = readLines(readBytes(file, stdin, onBytes), encoding, limits.maxRowBytes, notText)
  if (format === 'ndjson') return ndjsonRows(lines, source, warn, stored)
  return csvRows(lines, source, { name, stored, warn })
}

/** The format that is given, or else that of the file's name. @throws TypeError, ConfigError */
export function formatOf (file: string, format?: RowFormat): RowFormat {
  assertString('a path', file)
  if (format !== undefined) assertOneOf('format', format, FORMATS)
  const [, ending] = /\.(csv|tsv|ndjson|jsonl)(?:\.gz)?$/i.exec(file) ?? []
  if (format ?? ending) return format ?? (/sv/i.test(ending ?? '') ? 'csv' : 'ndjson')
  throw new ConfigError(
    `cannot tell the format of ${
      inputName(file)
    } from its name; say --format csv or --format ndjson`
  )
}

/** @throws TypeError, ConfigError */
export function assertTypes (types: unknown = {}): void {
  if (!isPlainObject(types)) throw new TypeError(`types must be an object, got ${describe(types)}`)
  for (const [name, type] of Object.entries(types)) {
    assertOneOf(`the type of ${name}`, type, COLUMN_TYPES)
  }
}

function checkOptions (options: ReadOptions, format: RowFormat): void {
  const { encoding, delimiter = ',', headerLine, decimal = '.', emptyCells = 'skip' } = options
  const ofCsv = CSV_OPTIONS.find(name => format !== 'csv' && options[name] !== undefined)
  if (ofCsv !== undefined) throw new ConfigError(`only a CSV has the option ${ofCsv}`)
  if (!/^[^"\r\n]+$/.test(delimiter)) {
    throw new ConfigError(`--delimiter ${describe(delimiter)}: give a character such as |`)
  }
  if (!Array.isArray(options.missing ?? []) || !Array.isArray(options.fields ?? [])) {
    throw new TypeError('fields and missing must be lists of strings')
  }
  assertTypes(options.types)
  assertCounts({ headerLine })
  assertOneOf('decimal', decimal, ['.', ','])
  assertOneOf('emptyCells', emptyCells, EMPTY_CELLS)
  try {
    new TextDecoder(encoding).decode()
  } catch {
    throw new ConfigError(`--encoding ${describe(encoding)}: give one such as windows-1252`)
  }
}

/*
 * A row as an event: its key, which is always text, its event time and its fields. A line of
 * `millpond dump` stands for its record, at its version, unless other columns are asked for.
 */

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
