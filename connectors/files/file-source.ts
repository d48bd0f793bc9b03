/** A Readable of the rows of a CSV or NDJSON file, as `millpond ingest` reads them. */
import { Readable } from 'node:stream'
import { asError } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import { describe } from '../../engine/checks/plain.js'
import { assertFunctions, assertOneOf, knownOptions } from '../common/options.js'
import { callBackAfter, type StreamCallback } from '../common/stage.js'
import { InputError, inputName } from './input.js'
import { assertColumns, toEvent, type EventColumns } from './row-events.js'
import { inferFormat, readRows, type BadRow, type FileRow, type RowFormat } from './rows.js'

/** With `key` it gives the events of a Sink, and else the rows. Those of a CSV have only texts. */
export interface FileSourceOptions extends Partial<EventColumns> {
  /** Default: by the name of the file. */
  readonly format?: RowFormat
  /** Is told of a row that cannot be used. Where it throws or is not given, the stream fails. */
  readonly onBadRow?: (row: BadRow) => unknown
}

/** It fails with ConfigError where the file cannot be opened, else with INPUT_UNREADABLE. */
export class FileSource extends Readable {
  readonly counts = { read: 0, failed: 0 }
  readonly #rows: AsyncIterator<FileRow>
  readonly #columns: EventColumns | undefined
  readonly #onBadRow: (row: BadRow) => unknown

  /** @param file a path, or '-' for standard input. @throws TypeError, ConfigError */
  constructor (file: string, options: FileSourceOptions = {}) {
    super({ objectMode: true })
    const { format, onBadRow, ...columns } = knownOptions(
      options,
      ['format', 'onBadRow', 'key', 'at', 'fields'],
      'FileSource'
    )
    const { key } = columns
    if (key === undefined && Object.keys(columns).length > 0) {
      throw new TypeError('at and fields of a FileSource need a key')
    }
    assertFunctions({ onBadRow })
    const named = this.#columns = key === undefined ? undefined : { ...columns, key }
    const onHeader = (header: readonly string[]): void => named && assertColumns(header, named)
    const rows = readRows({ file, format: formatOf(file, format), onHeader })
    this.#rows = rows[Symbol.asyncIterator]()
    this.#onBadRow = onBadRow ?? (({ line, problem }) => {
      throw new InputError(`line ${line} of ${inputName(file)}: ${problem}`)
    })
  }

  /** As that of a Stage, for web streams. */
  override read (size?: number): ReturnType<Readable['read']> {
    return this.destroyed ? null : super.read(size)
  }

  override _read (): void {
    this.#next().then(item => this.push(item), (error: unknown) => this.destroy(asError(error)))
  }

  /** It does not wait for a read that is under way: a pipe may stay quiet for good. */
  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    callBackAfter(this.#rows.return?.(), () => {})
    destroyed(error)
  }

  async #next (): Promise<object | null> {
    for (let next = await this.#rows.next(); next.done !== true; next = await this.#rows.next()) {
      const item = this.#itemOf(next.value)
      if ('problem' in item) {
        this.counts.failed++
        await this.#onBadRow({ line: next.value.line, problem: item.problem })
      } else {
        this.counts.read++
        return item.value
      }
    }
    return null
  }

  #itemOf (row: FileRow): Pick<BadRow, 'problem'> | { readonly value: Fields } {
    if (this.#columns === undefined) return row
    const event = toEvent(row, this.#columns)
    if ('problem' in event) return event
    const { isOfDump: _, ...value } = event
    return { value }
  }
}

/** @throws TypeError, ConfigError */
export function formatOf (file: string, format: RowFormat | undefined): RowFormat {
  if (typeof file !== 'string') throw new TypeError(`a path must be a text, got ${describe(file)}`)
  if (format !== undefined) assertOneOf('format', format, ['csv', 'ndjson'])
  return format ?? inferFormat(file)
}
