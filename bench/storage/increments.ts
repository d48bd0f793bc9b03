/**
 * What an increment with an id and an event time costs during the replay window, on one node with
 * 64 shards. It is compacted and its id is purged after a second, instead of minutes. Memory is the
 * growth after the first tenth of the increments.
 */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { itemKey, ColdNode } from '../../cli/demo/cold-node.js'
import { INCREMENT_COSTS } from '../../cli/commands/size.js'
import { limits } from '../../engine/limits.js'
import { atMost, heapBytes } from '../measure.js'
import { mix } from '../versus/workloads.js'
import { ANY_BUDGET, withFile, type StorageRun } from './storage-run.js'

const BATCH = 4000
const COUNTERS = 1000
/** Longer than a compaction and a purge. */
const QUIET_MS = 5000

export function rememberedIncrements ({ scale, targets }: StorageRun): Promise<void> {
  return withFile(async dataDir => {
    const increments = 2e6 / scale
    const timing = { tombstoneMinAgeMs: 1000, collectIntervalMs: 1000 }
    const setup = { dataDir, shards: 64, records: 0, budgetBytes: ANY_BUDGET, config: { timing } }
    const node = await ColdNode.open(setup)
    const waitMs = scale === 1 ? limits.retryMarginMs + QUIET_MS : 0
    try {
      await count(node, 0, increments / 10, waitMs)
      const before = heapBytes()
      await count(node, increments / 10, increments, waitMs)
      const memory = (heapBytes() - before) / (increments * 0.9)
      targets.push(atMost('increments: memory for each, bytes', memory, INCREMENT_COSTS.heapBytes))
    } finally {
      await node.node.close()
    }
    const disk = statSync(join(dataDir, 'items.sqlite')).size / increments
    targets.push(atMost('increments: disk for each, bytes', disk, INCREMENT_COSTS.diskBytes))
  })
}

async function count (node: ColdNode, from: number, to: number, waitMs: number): Promise<void> {
  const firstAt = Date.UTC(2021, 0)
  for (let first = from; first < to; first += BATCH) {
    await Promise.all(Array.from({ length: Math.min(BATCH, to - first) }, (_, i) => {
      const n = first + i
      const options = { id: `order ${n}`, at: firstAt + n * 50 }
      return node.cache.increment(itemKey(mix(n) % COUNTERS), 'sold', 1 + n % 9, options)
    }))
  }
  await sleep(waitMs)
  while (node.shards.isCompacting) await sleep(QUIET_MS)
  await node.stored()
}
