/** A Readable of the rows of a CSV or NDJSON file, as `millpond ingest` reads them. */
import { Readable } from 'node:stream'
import { asError } from '../../engine/base/thrown.js'
import { assertFunctions, knownOptions } from '../../engine/checks/options.js'
import { callBackAfter, type StreamCallback, warnOnStream } from '../common.js'
import { InputError, inputName } from './io.js'
import { eventReader, CSV_OPTIONS, readRows } from './rows.js'
import type { BadRow, FileRow, ReadOptions } from './row-types.js'

/** With `key`, a FileSource emits events for a Sink. Without it, it emits plain rows. */
export interface FileSourceOptions extends ReadOptions {
  /** Gets a row that cannot be used. If it throws or is not given, the stream fails. */
  readonly onBadRow?: (row: BadRow) => unknown
}

const NEED_KEY = ['at', 'atFormat', 'atZone', 'fields'] as const

/**
 * Reads a CSV or NDJSON file. It fails with ConfigError if the file cannot be opened, its header is
 * unusable or its first rows leave a type ambiguous, and otherwise with the code INPUT_UNREADABLE.
 * It emits 'warning' with a message about how a column is read.
 */
export class FileSource extends Readable {
  readonly counts = { read: 0, failed: 0 }
  readonly #rows: AsyncIterator<FileRow>
  readonly #eventOf: ReturnType<typeof eventReader> | undefined
  readonly #onBadRow: (row: BadRow) => unknown

  /**
   * @param file a path, or '-' for standard input
   * @throws TypeError, ConfigError
   */
  constructor (file: string, options: FileSourceOptions = {}) {
    super({ objectMode: true })
    const { onBadRow, ...given } = knownOptions(
      options,
      ['key', 'format', 'encoding', 'types', 'onBadRow', ...NEED_KEY, ...CSV_OPTIONS],
      'FileSource'
    )
    const { key } = given
    if (key === undefined && NEED_KEY.some(name => name in given)) {
      throw new TypeError(`the options ${NEED_KEY.join(', ')} of a FileSource need the option key`)
    }
    assertFunctions({ onBadRow })
    this.#eventOf = key === undefined ? undefined : eventReader({ ...given, key })
    const onWarning = (message: string): void =>
      warnOnStream(this, `${inputName(file)}: ${message}`)
    this.#rows = readRows({ ...given, file, onWarning })[Symbol.asyncIterator]()
    this.#onBadRow = onBadRow ?? (({ line, problem }) => {
      throw new InputError(`line ${line} of ${inputName(file)}: ${problem}`)
    })
  }

  /** Overridden so that the stream also works as a web stream. */
  override read (size?: number): ReturnType<Readable['read']> {
    return this.destroyed ? null : super.read(size)
  }

  override _read (): void {
    this.#next().then(item => this.push(item), (error: unknown) => this.destroy(asError(error)))
  }

  /** Does not wait for a pending read, because a pipe may stay silent forever. */
  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    callBackAfter(this.#rows.return?.(), () => {})
    destroyed(error)
  }

  async #next (): Promise<object | null> {
    for (let next = await this.#rows.next(); next.done !== true; next = await this.#rows.next()) {
      const row = next.value
      const item = this.#eventOf === undefined ? row : this.#eventOf(row)
      if (item === undefined) continue
      if ('problem' in item) {
        this.counts.failed++
        await this.#onBadRow({ line: row.line, problem: item.problem })
        continue
      }
      this.counts.read++
      if ('line' in item) return item.value
      const { isOfDump: _, ...event } = item
      return event
    }
    return null
  }
}
