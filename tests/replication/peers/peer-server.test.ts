/** A node's replies to its peers stay within their bound, whatever is requested (SPEC R4). */
import test, { type ExecutionContext } from 'ava'
import { encodeStateVector } from '../../../engine/base/state-vector.js'
import { limitsWith } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import { packVectors, rowsPerChunk, unpackDiffs, type DiffsAnswer,
  type PeerAnswer } from '../../../replication/peers/peer-protocol.js'
import { CACHE, startCluster } from '../../support/cluster.js'

const limits = limitsWith({ maxDiffReplyBytes: 1000 })
const SHAPE = { shards: 4, groups: 4 }
const topology = new Topology(SHAPE)

function keysOf (shard: number, count: number): string[] {
  const keys: string[] = []
  for (let i = 0; keys.length < count; i++) {
    if (topology.shardOf(`k${i}`) === shard) keys.push(`k${i}`)
  }
  return keys
}

/** Two nodes. The test writes at a, and sends it requests in the name of b. */
async function open (t: ExecutionContext) {
  const timing = { tombstoneMinAgeMs: 0, collectIntervalMs: 500 }
  const cluster = await startCluster(t, ['a', 'b'], { seed: 1, ...SHAPE, limits, timing })
  const { time } = cluster
  const { peerServer } = cluster.insides.get('a')?.replicas.get(CACHE)?.replicator ?? t.fail()
  const to = cluster.node('a').status().incarnation
  const ask = (request: object) => time.wait(peerServer.answer({ cache: CACHE, to, ...request }))
  return {
    cluster,
    ask,
    put: (shard: number, bytes: number) =>
      time.wait(cluster.cache('a').put(keysOf(shard, 1).join(), { text: 'x'.repeat(bytes) })),
    /** Requests everything of these shards. */
    pull: async (...shards: number[]): Promise<DiffsAnswer> => {
      const asked = shards.map(shard => [shard, encodeStateVector(new Map())] as const)
      const answer = await ask({ op: 'pull', packed: packVectors(asked) })
      return unpackDiffs(answer as Uint8Array, asked, limits)
    }
  }
}

test('batches of one group that are too much for an answer are left to an exchange', async t => {
  const { put, ask } = await open(t)
  for (const shard of [0, 0, 1]) await put(shard, 600)
  const answer = await ask({ op: 'resend', groups: [[0, 1], [1, 1]] }) as PeerAnswer<'resend'>
  t.deepEqual(answer.map(([group, batches]) => [group, batches?.length]), [[0, undefined], [1, 1]])
})

test('an answer has several shards within its bound, and names a larger one', async t => {
  const { put, pull } = await open(t)
  for (const [shard, bytes] of [400, 900, 400, 5000].entries()) await put(shard, bytes)
  const diffs = async (...shards: number[]): Promise<number[][]> => {
    const answer = await pull(...shards)
    return [answer.diffs.map(diff => diff.shard), answer.rest, answer.tooLarge.map(([id]) => id)]
  }
  t.deepEqual(await diffs(0, 2, 1, 3), [[0, 2], [1, 3], []])
  t.deepEqual(await diffs(0, 3, 1), [[0], [1], [3]])
})

test('GC horizons count for the bound of an answer, if shards have little else', async t => {
  const { cluster, pull } = await open(t)
  for (const shard of [0, 1, 2]) {
    for (const key of keysOf(shard, rowsPerChunk(limits) - 1)) void cluster.cache('a').delete(key)
  }
  await cluster.flush()
  await cluster.time.advance(5000)
  const { diffs, rest } = await pull(0, 1, 2)
  t.true((diffs[0]?.floor?.length ?? 0) > limits.maxDiffReplyBytes / 3)
  t.deepEqual([diffs.length, rest], [2, [2]])
})
