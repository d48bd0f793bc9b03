/** Real records for benchmarks: the lines of invoices, as `millpond ingest` takes them. */
import { existsSync } from 'node:fs'
import { resolve } from 'node:path'
import { readRows } from '../connectors/files/rows.js'
import type { Fields } from '../engine/base/values.js'
import { BenchWrites } from './engine/records.js'

/** Beside the checkout, which npm makes the working directory. This file may be a compiled copy. */
const FILE = resolve('../shared/data/online-retail-2010-12_2011-06.csv.gz')
const RECORDS = 50_000
const TYPES = { Quantity: 'number', UnitPrice: 'number', CustomerID: 'number' } as const

/** @param quick whether a few made-up records will do */
export async function retailRecords (quick: boolean): Promise<Fields[]> {
  if (quick) return new BenchWrites(1).over(1000, 1000).map(({ fields }) => fields)
  if (!existsSync(FILE)) throw new Error(`${FILE} is missing; only --quick runs without it`)
  const records: Fields[] = []
  for await (const row of readRows({ file: FILE, types: TYPES, emptyCells: 'text' })) {
    if ('value' in row && records.push(row.value) === RECORDS) break
  }
  return records
}
