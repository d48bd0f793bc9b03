/** The bytes that replicas send while they are the same, with few shards and with many. */
import { setTimeout as sleep } from 'node:timers/promises'
import { atMost } from '../measure.js'
import { untilInSync, withProxiedCluster } from './proxied-cluster.js'
import type { RepairRun } from './repair-run.js'

const NODES = ['a', 'b', 'c']
/** Nearly each shard has records then. */
const RECORDS_PER_SHARD = 4

export async function inSync ({ quick, figures, targets }: RepairRun): Promise<void> {
  const rates: number[] = []
  for (const shards of quick ? [100, 300] : [1_000, 30_000]) {
    const { all, heartbeats } = await quietRates(shards, quick ? 1_000 : 30_000)
    figures[`in sync, ${shards} shards: bytes/s per node`] = all
    figures[`in sync, ${shards} shards: of these heartbeats`] = heartbeats
    rates.push(all)
  }
  const [few = NaN, many = NaN] = rates
  targets.push(atMost('in sync: bytes/s per node, many shards / few', many / few, 1.2))
}

/** Bytes per second that a node sends and receives, on average. */
function quietRates (shards: number, forMs: number): Promise<{ all: number, heartbeats: number }> {
  return withProxiedCluster({ shards, replicas: 2 }, async cluster => {
    const nodes = await Promise.all(NODES.map(name => cluster.add(name)))
    await Promise.all(nodes.map(node => node.open({ expectNodes: NODES.length })))
    await nodes[0]?.ask('fill', shards * RECORDS_PER_SHARD)
    await untilInSync(nodes)
    const watched = nodes.map(({ proxy }) => proxy.watch())
    const fromMs = performance.now()
    await sleep(forMs)
    const nodeSeconds = nodes.length * (performance.now() - fromMs) / 1000
    const rateOf = (filter = {}): number =>
      watched.reduce((sum, traffic) => sum + traffic.bytes(filter), 0) / nodeSeconds
    return { all: rateOf(), heartbeats: rateOf({ kind: 'heartbeats' }) }
  })
}
