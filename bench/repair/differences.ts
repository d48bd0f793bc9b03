/**
 * The cost of finding and mending k differing shards of 30,000, beside the information bound:
 *
 *   B = log2 C(shards, k) bits + the entries, each as CBOR of its key, version and fields
 *
 * Every byte of requests and answers counts, both ways and with the lines of the NATS protocol.
 * So does a round that the node which lacks nothing begins. Each case begins where heartbeats have
 * told that the replicas are equal. Before that neither side knows which one lacks something.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import { encodeCbor } from '../../engine/base/cbor.js'
import { Topology } from '../../engine/topology/topology.js'
import { groupsThatDiffer } from '../../pubsub/protocol/status.js'
import { bitsToName } from '../../replication/repair/sketch-round.js'
import { waitFor } from '../../verification/testing/support.js'
import { BenchWrites, type BenchWrite } from '../engine/records.js'
import { atMost } from '../measure.js'
import { untilInSync, withProxiedCluster, type Proxied,
  type ProxiedCluster } from './proxied-cluster.js'
import type { RepairRun } from './repair-run.js'

const GROUPS = 64
const RECORDS_PER_SHARD = 2
/** Long enough for the heartbeats and rounds that follow a change. */
const AFTERWARDS_MS = 2000
const ROUND_OPS = ['round', 'pull', 'cursors', 'blocks']
/** Microseconds since 1970. */
const A_VERSION = 2n ** 51n

/** Node c writes, and b hears only its heartbeats. So b has to find the writes at a. */
export async function differences ({ quick, figures, targets }: RepairRun): Promise<void> {
  const shards = quick ? 1000 : 30_000
  await withProxiedCluster({ shards, groups: GROUPS, replicas: 3 }, async cluster => {
    const [a, b, c] = await filled(cluster, shards)
    await sleep(AFTERWARDS_MS)
    b.proxy.drops = ({ kind, subject }) => kind === 'deltas' || /\.ae\.(b\.c|c\.b)$/.test(subject)
    for (const k of quick ? [1, 50] : [1, 5, 50, 500]) {
      const { writes, boundBytes } = oneInEach(k, shards)
      const traffic = a.proxy.watch()
      await c.ask('put', writes.map(({ key, fields }) => [key, fields]))
      await waitFor(() => haveSameRoots([a, b, c]), 'the repair', 60_000)
      await sleep(AFTERWARDS_MS)
      const sum = (of: (op: string) => number) => ROUND_OPS.reduce((all, op) => all + of(op), 0)
      const bytes = sum(op => traffic.bytes({ op }))
      figures[`k = ${k}: bytes`] = bytes
      figures[`k = ${k}: B, bytes`] = boundBytes
      figures[`k = ${k}: trips`] = sum(op => traffic.messages({ op, kind: 'questions' }))
      if (k === 5) figures[`k = ${k}: bytes / B`] = bytes / boundBytes
      else targets.push(atMost(`k = ${k}: bytes / B`, bytes / boundBytes, k === 1 ? 2 : 1.5))
    }
  })
}

/** The only node of a zone restarts. All its traffic counts but the heartbeats. */
export async function zoneBack ({ quick, figures, targets }: RepairRun): Promise<void> {
  const shards = quick ? 1000 : 30_000
  await withProxiedCluster({ shards, groups: GROUPS, replicas: 3 }, async cluster => {
    const [a, b, c] = await filled(cluster, shards)
    for (const k of quick ? [200] : [500, 5000, 25_000]) {
      await c.ask('close')
      const { writes, boundBytes } = oneInEach(k, shards)
      await a.ask('put', writes.map(({ key, fields }) => [key, fields]))
      await untilInSync([a, b])
      const traffic = c.proxy.watch()
      await c.open({ zone: c.name })
      await untilInSync([a, b, c])
      await sleep(AFTERWARDS_MS)
      const bytes = traffic.bytes() - traffic.bytes({ kind: 'heartbeats' })
      figures[`zone back, k = ${k}: bytes`] = bytes
      targets.push(atMost(`zone back, k = ${k}: bytes / B`, bytes / boundBytes, 1.5))
    }
  })
}

/** Three nodes in three zones. Each has written, so state vectors have up to three lives. */
async function filled (cluster: ProxiedCluster, shards: number) {
  const nodes = await Promise.all([cluster.add('a'), cluster.add('b'), cluster.add('c')])
  await Promise.all(nodes.map(node => node.open({ expectNodes: 3, zone: node.name })))
  for (const node of nodes) await node.ask('fill', shards * RECORDS_PER_SHARD)
  await untilInSync(nodes)
  return nodes
}

/** A new value for one record in each of k shards. */
function oneInEach (k: number, shards: number): { writes: BenchWrite[], boundBytes: number } {
  const topology = new Topology({ shards, groups: GROUPS })
  const source = new BenchWrites(k)
  const byShard = new Map<number, BenchWrite>()
  while (byShard.size < k) {
    const [write] = source.over(shards * RECORDS_PER_SHARD * 2, 1) as [BenchWrite]
    byShard.set(topology.shardOf(write.key), write)
  }
  const writes = [...byShard.values()]
  const entryBytes = writes.reduce(
    (sum, { key, fields }) => sum + encodeCbor([key, A_VERSION, fields]).length,
    0
  )
  return { writes, boundBytes: Math.ceil(bitsToName(k, shards) / 8) + entryBytes }
}

async function haveSameRoots (nodes: readonly Proxied[]): Promise<boolean> {
  await sleep(100)
  return groupsThatDiffer(await Promise.all(nodes.map(node => node.status()))).length === 0
}
