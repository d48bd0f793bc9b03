/**
 * Splits CSV lines into cells. Only this file imports csv-parse.
 *
 * The parser is given whole lines, because its streaming API holds back the last row of a quiet
 * pipe and cannot continue after an error. A row with broken quotes loses its first line, and
 * reading continues with the next. Quotes are relaxed only for a single line with an inch mark.
 * Across lines, one missing quote would silently swallow good rows.
 */
import { CsvError, parse, type Options } from 'csv-parse/sync'
import { limits } from '../../engine/limits.js'
import type { Line } from './lines.js'
import { TOO_LONG, type BadRow, type ReadOptions } from './row-types.js'

/**
 * Null stands for `""`, which differs from an empty cell only if a column is declared as string.
 */
export type Cell = string | null
export type CsvRecord = { readonly line: number, readonly cells: readonly Cell[] } | BadRow

export class CsvRecords {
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
