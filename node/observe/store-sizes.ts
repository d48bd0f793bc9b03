/**
 * The sizes of a node's files, and the room beside them, as the file system tells them. A disk that
 * hangs must not silence the metrics that show it: a scrape then goes without sizes, and no second
 * question joins the one that waits (SPEC H6).
 */
import { stat, statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import { settledWithin } from '../../engine/base/settled-within.js'
import type { Timers } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { StoreSize } from './gauges.js'

/**
 * @param stores by cache; those without a path are no files of ours
 * @param read the file system, but for tests
 * @returns a function that never rejects; it leaves out a store that cannot be asked
 */
export function storeSizes (
  stores: ReadonlyMap<string, { readonly path: string | undefined }>,
  timers: Timers,
  read = sizeOfStore
): () => Promise<StoreSize[]> {
  const paths = [...stores].flatMap(([cache, { path }]) => path ? [{ cache, path }] : [])
  let isAsking = false
  return async () => {
    const sizes: StoreSize[] = []
    if (isAsking || paths.length === 0) return sizes
    const ask = async (): Promise<void> => {
      isAsking = true
      for (const { cache, path } of paths) {
        await read(path).then(size => sizes.push({ cache, ...size }), () => {})
      }
      isAsking = false
    }
    await settledWithin(ask(), timers, intervals.storeSizesTimeoutMs)
    return [...sizes]
  }
}

async function sizeOfStore (path: string): Promise<Omit<StoreSize, 'cache'>> {
  const { size: bytes } = await stat(path)
  // SQLite makes its log with the first write, and removes it when it closes.
  const walBytes = await stat(`${path}-wal`).then(({ size }) => size, () => 0)
  const { bavail, bsize } = await statfs(dirname(path))
  return { bytes, walBytes, freeBytes: bavail * bsize }
}
