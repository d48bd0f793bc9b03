/** Consumers that run until nothing comes, for the tests of `from`. */
import type { Cache } from '../../../node/cache/cache.js'
import type { ConsumedBatch, ConsumeOptions } from '../../../pubsub/consumer/options.js'
import type { Cluster } from '../../support/cluster.js'

interface Reading extends Partial<ConsumeOptions> {
  readonly commits?: boolean
  readonly mostBatches?: number
}

/** For a test that keeps no copy, or checks `resets` later: the read lets the consumer go on. */
export function acceptResets (
  batch: Pick<ConsumedBatch, 'resets'> | undefined | void
): readonly number[] {
  return batch?.resets ?? []
}

export function read (
  { time }: Cluster,
  cache: Cache,
  { commits = true, mostBatches = Infinity, ...options }: Reading
): Promise<ConsumedBatch[]> {
  return time.wait((async () => {
    const all: ConsumedBatch[] = []
    for await (const batch of cache.consume({ group: 'g', stopWhenIdleMs: 1000, ...options })) {
      acceptResets(batch)
      if (commits) await batch.commit()
      if (all.push(batch) >= mostBatches) break
    }
    return all
  })())
}

export function keysOf (batches: readonly ConsumedBatch[]): string[] {
  return batches.flatMap(({ changes }) => changes.map(({ key }) => key)).sort()
}

export function lastCursor (batches: readonly ConsumedBatch[]): string {
  return (batches.at(-1) as ConsumedBatch).cursor
}

/** @returns the keys, sorted */
export async function fill (
  { time }: Cluster,
  cache: Cache,
  prefix: string,
  count: number
): Promise<string[]> {
  const keys = Array.from({ length: count }, (_, i) => `${prefix}${i}`)
  await time.wait(cache.putMany(keys.map(key => [key, { n: 1 }]), { ack: 'all' }))
  // Each write has a microsecond of its own, and a real clock would be past them by now.
  await time.advance(Math.ceil(count / 1000))
  return keys.sort()
}
