/**
 * A Writable of items into a CSV or NDJSON file (SPEC P10). csv-stringify is imported here and
 * nowhere else. The file is appended to, because a restart goes on behind the last mark.
 *
 *   invariants   a mark is committed once the lines before it are on the disk
 */
import { open, type FileHandle } from 'node:fs/promises'
import { Writable } from 'node:stream'
import { stringify } from 'csv-stringify/sync'
import { asError, messageOf } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import { describe, isPlainObject } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { Mark } from '../common/mark.js'
import { knownOptions } from '../common/options.js'
import { callBackAfter, type StreamCallback } from '../common/stage.js'
import { formatOf } from './file-source.js'
import { jsonFields } from './json-fields.js'
import { OutputError } from './output-error.js'
import type { RowFormat } from './rows.js'

export interface FileSinkOptions {
  /** Default: by the name of the file. */
  readonly format?: RowFormat
  /**
   * Of a CSV, which needs them. A column is that of the item, or else of its `fields`. Lists and
   * objects are written as JSON. An empty file gets a header.
   */
  readonly columns?: readonly string[]
}

const NEWLINE = 0x0a

/** Takes plain objects, such as the records of a Source. It fails with OUTPUT_UNWRITABLE. */
export class FileSink extends Writable {
  readonly counts = { written: 0, waiting: 0 }
  readonly #path: string
  readonly #columns: readonly string[] | undefined
  #file: FileHandle | undefined
  #text = ''

  /** @throws TypeError, ConfigError */
  constructor (path: string, options: FileSinkOptions = {}) {
    super({ objectMode: true })
    const { format, columns } = knownOptions(options, ['format', 'columns'], 'FileSink')
    const areNames = Array.isArray(columns) && columns.length > 0 &&
      columns.every(name => typeof name === 'string')
    this.#path = path
    this.#columns = areNames ? [...columns] : undefined
    const mistake = formatOf(path, format) === 'csv'
      ? areNames ? undefined : `a CSV needs a list of columns, got ${describe(columns)}`
      : columns && 'only a CSV has columns'
    if (mistake !== undefined) throw new ConfigError(mistake)
    if (/\.gz$/i.test(path)) throw new ConfigError(`a FileSink writes no gzip: rename ${path}`)
  }

  override _write (item: unknown, _: unknown, goOn: StreamCallback): void {
    if (item instanceof Mark) {
      return callBackAfter(this.#store(true).then(() => item.commit()), goOn)
    }
    try {
      this.#text += this.#lineOf(item)
    } catch (error) {
      return goOn(asError(error))
    }
    this.counts.waiting++
    if (this.#text.length < limits.maxFileChunkCharacters) goOn()
    else callBackAfter(this.#store(false), goOn)
  }

  override _final (finish: StreamCallback): void {
    callBackAfter(this.#store(true), finish)
  }

  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    callBackAfter(this.#file?.close(), own => destroyed(error ?? own))
  }

  #lineOf (item: unknown): string {
    if (!isPlainObject(item)) throw new TypeError(`a FileSink takes objects, got ${describe(item)}`)
    const json = JSON.stringify(item, withBytes)
    if (this.#columns === undefined) return `${json}\n`
    const row = JSON.parse(json) as Fields
    const all = { ...isPlainObject(row['fields']) && row['fields'], ...row }
    return csvLine(this.#columns.map(name => Object.hasOwn(all, name) ? all[name] : null))
  }

  async #store (isDurable: boolean): Promise<void> {
    try {
      const file = this.#file ?? await this.#open()
      await file.appendFile(this.#text)
      if (isDurable && (await file.stat()).isFile()) await file.datasync()
    } catch (error) {
      throw new OutputError(`writing ${this.#path} failed: ${messageOf(error)}`, error)
    }
    this.#text = ''
    this.counts.written += this.counts.waiting
    this.counts.waiting = 0
  }

  /** A kill may have cut the last line. The next one must not be joined to it. */
  async #open (): Promise<FileHandle> {
    const file = this.#file = await open(this.#path, 'a+')
    if (this.destroyed) await file.close()
    const { size } = await file.stat()
    if (size === 0) this.#text = (this.#columns ? csvLine(this.#columns) : '') + this.#text
    else if ((await file.read(Buffer.alloc(1), 0, 1, size - 1)).buffer[0] !== NEWLINE) {
      this.#text = `\n${this.#text}`
    }
    return file
  }
}

/** A Buffer has made its own JSON by the time that a replacer sees it. */
function withBytes (
  this: Readonly<Record<string, unknown>>,
  name: string,
  value: unknown
): unknown {
  const bytes = this[name]
  return bytes instanceof Uint8Array ? jsonFields({ bytes })['bytes'] : value
}

function csvLine (cells: readonly unknown[]): string {
  return stringify([[...cells]], { cast: { boolean: String }, quoted_match: /^$|\r/ })
}
