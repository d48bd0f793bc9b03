/**
 * Reads the sizes of a node's files and the free disk space. A hanging disk must not silence the
 * metrics that would reveal it. So the scrape then omits the sizes, and no second read starts while
 * the first is pending (SPEC H6).
 */
import { stat, statfs } from 'node:fs/promises'
import { dirname } from 'node:path'
import { settledWithin } from '../../engine/base/settled-within.js'
import type { Timers } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { StoreSize } from './gauges.js'

/**
 * @param stores by cache. Those without a path are skipped
 * @param read replaces the file system in tests
 * @returns a function that never rejects. It omits a store whose size cannot be read
 */
export function storeSizes (
  stores: ReadonlyMap<string, { readonly path: string | undefined }>,
  timers: Timers,
  read = sizeOfStore
): () => Promise<StoreSize[]> {
  const paths = [...stores].flatMap(([cache, { path }]) => path ? [{ cache, path }] : [])
  let isReading = false
  return async () => {
    const sizes: StoreSize[] = []
    if (isReading || paths.length === 0) return sizes
    const readAll = async (): Promise<void> => {
      isReading = true
      for (const { cache, path } of paths) {
        await read(path).then(size => sizes.push({ cache, ...size }), () => {})
      }
      isReading = false
    }
    await settledWithin(readAll(), timers, intervals.storeSizesTimeoutMs)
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
