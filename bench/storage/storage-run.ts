/** All that the parts of the benchmark of storage share. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { Fields } from '../../engine/base/values.js'
import type { Row } from '../../engine/row/row.js'
import type { Target } from '../measure.js'

/** The budget of a node that has all its shards in memory. */
export const ANY_BUDGET = 2e9

export interface StorageRun {
  /** All amounts are divided by it. */
  readonly scale: number
  readonly records: readonly Fields[]
  readonly rows: readonly Row[]
  readonly figures: Record<string, number>
  readonly targets: Target[]
}

export async function withFile<T> (work: (path: string) => Promise<T>): Promise<T> {
  const folder = mkdtempSync(join(tmpdir(), 'millpond-bench-'))
  try {
    return await work(join(folder, 'bench.sqlite'))
  } finally {
    rmSync(folder, { recursive: true, force: true })
  }
}
