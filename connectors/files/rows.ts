/**
 * The rows of an input: a file or standard input, CSV or NDJSON, plain or gzip.
 *
 *   bytes (input.ts) -> lines of text (lines.ts) -> rows (csv-rows.ts, ndjson-rows.ts)
 *
 * Each stage pulls from the one before it, so a slow consumer stops the reading. Memory is bounded
 * by the sample of a CSV, a chunk and one row, whatever the size of the input.
 */
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { assertCounts, assertOneOf } from '../common/options.js'
import type { StoredValues } from './column-types.js'
import { csvRows } from './csv-rows.js'
import { inputName, readBytes } from './input.js'
import { readLines } from './lines.js'
import { ndjsonRows } from './ndjson-rows.js'
import { COLUMN_TYPES, EMPTY_CELLS, FORMATS, type FileRow, type ReadOptions,
  type RowFormat } from './row-types.js'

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
  if (typeof file !== 'string') {
    throw new TypeError(`a path must be a string, got ${describe(file)}`)
  }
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
