/**
 * What a remembered delete costs, on one node with 64 shards. Tombstones are purged after a second
 * instead of ten minutes. Memory is the growth after the first tenth of the deletes, which leaves
 * out the fixed cost of a node.
 */
import { statSync } from 'node:fs'
import { join } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import { itemKey, ColdNode } from '../../cli/demo/cold-node.js'
import { atMost, heapBytes } from '../measure.js'
import { ANY_BUDGET, withFile, type StorageRun } from './storage-run.js'

const BATCH = 4000
/** Longer than two rounds of purges. */
const QUIET_MS = 3000
const REPLAYED_BATCHES = 25
const [OLD_EVENT_MS, DELETE_MS] = [Date.UTC(2020, 0), Date.UTC(2021, 0)]

export function rememberedDeletes ({ scale, figures, targets }: StorageRun): Promise<void> {
  return withFile(async dataDir => {
    const deletes = 1e7 / scale
    const timing = { tombstoneMinAgeMs: 1000, collectIntervalMs: 1000 }
    const setup = { dataDir, shards: 64, records: 0, budgetBytes: ANY_BUDGET, config: { timing } }
    const node = await ColdNode.open(setup)
    try {
      await deleteItems(node, 0, deletes / 10)
      const before = heapBytes()
      await deleteItems(node, deletes / 10, deletes)
      const memory = (heapBytes() - before) / (deletes * 0.9)
      targets.push(atMost('deletes: memory for each, bytes', memory, 2))
      figures['deletes: old events hidden/s'] = await replayRate(node, deletes, BATCH / scale)
    } finally {
      await node.node.close()
    }
    const disk = statSync(join(dataDir, 'items.sqlite')).size / deletes
    targets.push(atMost('deletes: disk for each, bytes', disk, 40))
  })
}

/** Resolves once all tombstones are purged, and no shard is compacted any more. */
async function deleteItems (node: ColdNode, from: number, to: number): Promise<void> {
  for (let first = from; first < to; first += BATCH) {
    await Promise.all(Array.from(
      { length: Math.min(BATCH, to - first) },
      (_, i) => node.cache.delete(itemKey(first + i), { at: DELETE_MS })
    ))
  }
  await node.until(() => [...node.shards.residents()].every(({ index }) => index.size === 0))
  do await sleep(QUIET_MS)
  while (node.shards.isCompacting)
  await node.stored()
}

/** @throws if an old event brings a record back */
async function replayRate (node: ColdNode, deletes: number, batch: number): Promise<number> {
  const events = batch * REPLAYED_BATCHES
  const keys = Array.from({ length: events }, (_, i) => itemKey(Math.floor(i * deletes / events)))
  const fromMs = performance.now()
  for (let first = 0; first < events; first += batch) {
    const records = keys.slice(first, first + batch).map(key => [key, { price: 1 }] as const)
    await node.cache.putMany(records, { at: OLD_EVENT_MS })
  }
  const seconds = (performance.now() - fromMs) / 1000
  for await (const { key } of node.cache.scan()) throw new Error(`${key} has come back`)
  return events / seconds
}
