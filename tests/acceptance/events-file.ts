/**
 * The rows the acceptance test feeds in: the real file where it is there, made-up rows of the same
 * shape where not. The outcome they must have is computed by code that shares nothing with the
 * product.
 */
import { existsSync, readFileSync } from 'node:fs'
import { resolve } from 'node:path'
import { gunzipSync } from 'node:zlib'
import { checkout } from '../support/checkout.js'
import { seededRandom } from '../support/ports.js'

/** The file lies beside the checkout, not in it. */
const REAL_FILE = resolve(checkout, '../shared/data/online-retail-2010-12_2011-06.csv.gz')
const GENERATED_ROWS = 100_000

export interface EventsFile {
  readonly header: string
  /** One row each: no field of the file spans lines. */
  readonly rows: string[]
  readonly isReal: boolean
}

export function readEventsFile (): EventsFile {
  if (!existsSync(REAL_FILE)) return generate()
  const [header = '', ...rows] = gunzipSync(readFileSync(REAL_FILE)).toString('utf8').split(/\r?\n/)
  return { header, rows: rows.filter(row => row !== ''), isReal: true }
}

/**
 * Fewer keys than rows, several rows at the same minute, numbers, quotes, commas and empty fields.
 */
function generate (): EventsFile {
  const random = seededRandom(1)
  const below = (end: number): number => random.uint32() % end
  const rows = Array.from({ length: GENERATED_ROWS }, (_, i) => {
    const at = new Date(Date.UTC(2010, 11, 1, 8) + Math.floor(i / 20) * 60_000).toISOString().slice(
      0,
      19
    ).replace('T', ' ')
    const description = below(10) === 0
      ? '"SET OF 3 ""RETRO"" TINS, RED"'
      : `WHITE LANTERN ${below(9)}`
    return `${536365 + Math.floor(i / 20)},${
      10_000 + Math.floor(Math.sqrt(below(9_000_000)))
    },${description},${below(50) - 5},${at},${(below(2000) / 100).toFixed(2)},${
      below(4) === 0 ? '' : `${12_000 + below(5000)}.0`
    },United Kingdom`
  })
  return {
    header: 'InvoiceNo,StockCode,Description,Quantity,InvoiceDate,UnitPrice,CustomerID,Country',
    rows,
    isReal: false
  }
}

export function shuffle<T> (rows: readonly T[], seed: number): T[] {
  const random = seededRandom(seed)
  const shuffled = [...rows]
  for (let i = shuffled.length - 1; i > 0; i--) {
    const j = random.uint32() % (i + 1)
    const swapped = shuffled[i] as T
    shuffled[i] = shuffled[j] as T
    shuffled[j] = swapped
  }
  return shuffled
}

export function cellsOf (row: string): string[] {
  return [...row.matchAll(/(?:^|,)(?:"((?:[^"]|"")*)"|([^,]*))/g)]
    .map(([, quoted, plain]) => quoted?.replaceAll('""', '"') ?? plain?.trim() ?? '')
}

/**
 * Per key and field the latest value by InvoiceDate that is not empty; of rows of the same minute
 * that on the later line.
 */
export function latestRows (
  header: string,
  rows: readonly string[]
): Map<string, Record<string, string | number>> {
  const names = header.split(',')
  const table = rows.map(cellsOf)
  const areNumbers = names.map((_, i) => table.every(cells => /^-?[\d.]*$/.test(cells[i] ?? '')))
  const [keyAt, dateAt] = [names.indexOf('StockCode'), names.indexOf('InvoiceDate')]
  const timeOf = (cells: readonly string[]): number => Date.parse(`${cells[dateAt]}Z`)
  const latest = new Map<string, Record<string, string | number>>()
  const dated = table.map(cells => ({ cells, ms: timeOf(cells) }))
  for (const { cells } of dated.sort((a, b) => a.ms - b.ms)) {
    const fields = latest.getOrInsert(cells[keyAt] ?? '', {})
    for (const [i, cell] of cells.entries()) {
      if (i !== keyAt && cell !== '') {
        fields[names[i] ?? ''] = areNumbers[i] ? Number(cell) + 0 : cell
      }
    }
  }
  return latest
}
