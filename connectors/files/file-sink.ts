/**
 * A Writable that writes items to a CSV or NDJSON file (SPEC P10). It appends, because a restart
 * continues after the last mark. A mark is committed only once the lines before it are on disk.
 * Only this file imports csv-stringify.
 */
import { createReadStream } from 'node:fs'
import { open, type FileHandle } from 'node:fs/promises'
import { Writable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { stringify } from 'csv-stringify/sync'
import { Semaphore } from '../../engine/async/concurrency.js'
import { asError, messageOf } from '../../engine/base/thrown.js'
import type { Fields, Value } from '../../engine/base/values.js'
import { describe, isPlainObject } from '../../engine/checks/arguments.js'
import { assertBooleans, knownOptions } from '../../engine/checks/options.js'
import { ConfigError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { systemPorts } from '../../node/system.js'
import { callBackAfter, type StreamCallback } from '../common.js'
import { Mark } from '../mark.js'
import { OutputError } from './io.js'
import type { ColumnType, RowFormat } from './row-types.js'
import { assertTypes, formatOf } from './rows.js'
import { jsonFields, textOfNumber } from './values.js'

/* Opens a file for appending lines. A crash may have truncated its last line. */

const [NEWLINE, QUOTE] = [0x0a, 0x22]
const CUT_CHARACTER = /(?:[\xc0-\xff]|[\xe0-\xff][\x80-\xbf]|[\xf0-\xff][\x80-\xbf]{2})$/

interface AppendedFile {
  readonly file: FileHandle
  /** False for a pipe or a device, which cannot be synced. */
  readonly isRegular: boolean
  /** To be written first: the header of an empty file, or the end of a line that was cut. */
  readonly opening: string
}

/** @param header the first line of a CSV. @throws Error if the file has another header */
async function openToAppend (
  path: string,
  header: string | undefined
): Promise<AppendedFile> {
  // A handle that could read would keep a pipe open. The mode applies only to a new file.
  const file = await open(path, 'a', 0o600)
  try {
    const stats = await file.stat()
    const isRegular = stats.isFile()
    const size = isRegular && stats.size > 0 ? await wholeBytesOf(path, stats.size) : 0
    const opening = size > 0 ? await endOf(path, size, header) : header ?? ''
    if (isRegular && size < stats.size) await file.truncate(size)
    return { file, isRegular, opening }
  } catch (error) {
    await file.close()
    throw error
  }
}

/** The size without a truncated UTF-8 character at the end, which readers could not get past. */
async function wholeBytesOf (path: string, size: number): Promise<number> {
  const end = await buffer(createReadStream(path, { start: Math.max(0, size - 3) }))
  return size - (CUT_CHARACTER.exec(end.toString('latin1'))?.[0].length ?? 0)
}

/**
 * Returns the text that completes the last line. A CSV is read in full, because only the count of
 * all its quotes shows whether it ends inside a cell.
 */
async function endOf (path: string, size: number, header: string | undefined): Promise<string> {
  const expected = Buffer.from(header ?? '')
  const chunks = createReadStream(path, {
    start: header === undefined ? size - 1 : 0,
    end: size - 1
  })
  let [read, isQuoted, last] = [0, false, NEWLINE]
  for await (const chunk of chunks as AsyncIterable<Buffer>) {
    const part = expected.subarray(read, read + chunk.length)
    if (!chunk.subarray(0, part.length).equals(part)) {
      throw new Error(
        `its first line is not ${JSON.stringify(header)}: use another file`
      )
    }
    read += chunk.length
    last = chunk.at(-1) ?? last
    for (let at = -1; (at = chunk.indexOf(QUOTE, at + 1)) !== -1;) isQuoted = !isQuoted
  }
  if (read < expected.length) return expected.subarray(read).toString()
  if (isQuoted && header !== undefined) return '"\n'
  return last === NEWLINE ? '' : '\n'
}

export interface FileSinkOptions {
  /** Default: by the name of the file. */
  readonly format?: RowFormat
  /**
   * The columns of a CSV, for which this is required. A column is taken from the item's `fields`,
   * or else from the item itself, like `key`, but never from both in turn. `$version` means only
   * the item's version, and `fields.version` only the field. Arrays and objects are written as
   * JSON. An empty file gets a header, and an existing file must have this header.
   */
  readonly columns?: readonly string[]
  /**
   * The column types, as for the FileSource that will read the CSV. A value of another type is
   * refused. A 'json' column accepts any value, keeps null, and keeps the string "1" apart from 1.
   */
  readonly types?: Readonly<Record<string, ColumnType>>
  /**
   * Puts `'` before a text that a spreadsheet would run as a formula: one that starts with `=`,
   * `+`, `-`, `@`, a tab or a carriage return. Default true. Set false if programs read it.
   */
  readonly escapeFormulas?: boolean
}

/** Characters that a file sink buffers for one write. */
const MAX_FILE_CHUNK_CHARACTERS = 64 * 1024

/**
 * Writes plain objects, such as the records of a Source, to a file. It fails with the code
 * OUTPUT_UNWRITABLE.
 */
export class FileSink extends Writable {
  readonly counts = { written: 0, waiting: 0 }
  readonly #path: string
  readonly #columns: readonly string[] | undefined
  readonly #types: ReadonlyMap<string, ColumnType>
  readonly #escapeFormulas: boolean
  /** For a column, whether it has held a field or a property of a record, such as its version. */
  readonly #isField = new Map<string, boolean>()
  readonly #writes = new Semaphore(1)
  #open: AppendedFile | undefined
  #failure: OutputError | undefined
  #timer: Timer | undefined
  #text = ''

  /** @throws TypeError, ConfigError */
  constructor (path: string, options: FileSinkOptions = {}) {
    super({ objectMode: true })
    const { format, columns, types, escapeFormulas = true } = knownOptions(
      options,
      ['format', 'columns', 'types', 'escapeFormulas'],
      'FileSink'
    )
    assertTypes(types)
    assertBooleans({ escapeFormulas })
    this.#types = new Map(Object.entries(types ?? {}))
    this.#escapeFormulas = escapeFormulas
    const areNames = Array.isArray(columns) && columns.length > 0 &&
      columns.every(name => typeof name === 'string')
    this.#path = path
    this.#columns = areNames ? [...columns] : undefined
    const mistake = formatOf(path, format) === 'csv'
      ? areNames ? undefined : `a CSV needs a list of columns, got ${describe(columns)}`
      : (columns ?? types) && 'the options columns and types apply only to a CSV'
    if (mistake !== undefined) throw new ConfigError(mistake)
    if (/\.gz$/i.test(path)) throw new ConfigError(`a FileSink cannot write gzip. Rename ${path}`)
  }

  override _write (item: unknown, _: unknown, proceed: StreamCallback): void {
    if (item instanceof Mark) {
      return callBackAfter(this.#store(true).then(() => item.commit()), proceed)
    }
    try {
      this.#text += this.#lineOf(item)
    } catch (error) {
      return proceed(asError(error))
    }
    this.counts.waiting++
    this.#timer ??= systemPorts.timers.after(intervals.markEveryMs, () => {
      callBackAfter(this.#store(false), error => error && this.destroy(error))
    })
    if (this.#text.length < MAX_FILE_CHUNK_CHARACTERS) proceed()
    else callBackAfter(this.#store(false), proceed)
  }

  override _final (finish: StreamCallback): void {
    callBackAfter(this.#store(true), finish)
  }

  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    callBackAfter(this.#close(), own => destroyed(error ?? own))
  }

  #lineOf (item: unknown): string {
    if (!isPlainObject(item)) throw new TypeError(`a FileSink takes objects, got ${describe(item)}`)
    const json = JSON.stringify(item, readableValue)
    if (this.#columns === undefined) return `${json}\n`
    const row = JSON.parse(json) as Fields
    return this.#csvLine(this.#columns.map(name => this.#cellOf(name, this.#valueIn(row, name))))
  }

  #valueIn (item: Fields, column: string): Value | undefined {
    const { fields } = item
    if (!isPlainObject(fields)) {
      return ownValue(item, Object.hasOwn(item, column) ? column : column.replace(/^\$/, ''))
    }
    if (Object.hasOwn(fields, column)) {
      if (this.#isField.getOrInsert(column, true)) return ownValue(fields, column)
      throw new ConfigError(
        `a record has a field ${column}, but that column holds the ${column} of earlier records: ` +
          `name it $${column} or fields.${column}, in a new file`
      )
    }
    if (Object.hasOwn(item, column)) {
      return this.#isField.getOrInsert(column, false) ? undefined : item[column]
    }
    return column.startsWith('$')
      ? ownValue(item, column.slice(1))
      : ownValue(fields, column.replace(/^fields\./, ''))
  }

  #cellOf (column: string, value: Value | undefined): unknown {
    const type = this.#types.get(column)
    if (value === undefined || typeof value === 'number' && type === 'json') return value
    if (type === 'json') return JSON.stringify(value, readableValue)
    if (type === undefined || value === null || typeof value === type) return value
    throw new TypeError(`column ${column} has the type ${type}, but got ${describe(value)}`)
  }

  #csvLine (cells: readonly unknown[]): string {
    const line = stringify([[...cells]], {
      cast: {
        boolean: String,
        number: textOfNumber,
        object: it => JSON.stringify(it, readableValue)
      },
      delimiter: /\.tsv$/i.test(this.#path) ? '\t' : ',',
      escape_formulas: this.#escapeFormulas,
      // Readers trim cells that have no quotes, and may split at any common delimiter.
      quoted_match: /^$|^\s|\s$|[\r,;\t]/
    })
    return line === '\n' ? '""\n' : line // an empty line is no row
  }

  /** Writes the lines that were accepted, even if another stream has failed. */
  async #close (): Promise<void> {
    try {
      if (this.counts.waiting > 0) await this.#store(false)
    } finally {
      await this.#writes.run(async () => await this.#open?.file.close())
    }
  }

  #store (isDurable: boolean): Promise<void> {
    this.#timer?.cancel()
    this.#timer = undefined
    return this.#writes.run(async () => {
      if (this.#failure !== undefined) throw this.#failure
      try {
        await this.#append(isDurable)
      } catch (error) {
        const message = `writing ${this.#path} failed: ${messageOf(error)}`
        throw this.#failure = new OutputError(message, error)
      }
    })
  }

  async #append (isDurable: boolean): Promise<void> {
    if (this.#open === undefined) {
      this.#open = await openToAppend(this.#path, this.#columns && this.#csvLine(this.#columns))
      this.#text = this.#open.opening + this.#text
    }
    const [{ file, isRegular }, text, lines] = [this.#open, this.#text, this.counts.waiting]
    this.#text = ''
    await file.appendFile(text)
    if (isDurable && isRegular) await file.datasync()
    this.counts.written += lines
    this.counts.waiting -= lines
  }
}

function ownValue (object: Fields, name: string): Value | undefined {
  return Object.hasOwn(object, name) ? object[name] : undefined
}

/** A replacer for JSON that FileSource reads back the same. */
function readableValue (
  this: Readonly<Record<string, unknown>>,
  name: string,
  value: unknown
): unknown {
  const bytes = this[name] // `value` is already the result of a Buffer's toJSON
  if (bytes instanceof Uint8Array) return jsonFields({ bytes })['bytes']
  const isLarge = Number.isInteger(value) && !Number.isSafeInteger(value)
  return isLarge ? JSON.rawJSON(textOfNumber(value as number)) : value
}
