/** Answers of a size that travels, whatever is asked for (SPEC R4). */
import { rowsPerChunk, packVectors, unpackDiffs,
  type DiffsAnswer } from '../../../replication/peers/peer-protocol.js'
import test from 'ava'
import { encodeStateVector } from '../../../engine/base/state-vector.js'
import { limitsWith } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { CacheContext } from '../../../replication/contexts.js'
import { PeerServer, type PeerServerParts } from '../../../replication/peers/peer-server.js'
import { del, openShard, put } from '../../engine/shards.js'
import { NEVER_SPILLED } from '../../support/cold-shard.js'

const limits = limitsWith({ maxDiffReplyBytes: 1000 })

function server (parts: object): PeerServer {
  return new PeerServer({
    cache: 'prices',
    limits,
    topology: new Topology({ shards: 4, groups: 2 }),
    self: { id: 'a', incarnation: 1 }
  } as unknown as CacheContext, parts as PeerServerParts)
}
const ask = { cache: 'prices', to: 1 }

/** Asks for everything of these shards. */
async function pull (peer: PeerServer, shards: readonly number[]): Promise<DiffsAnswer> {
  const asked = shards.map(shard => [shard, encodeStateVector(new Map())] as const)
  const answer = await peer.answer({ ...ask, op: 'pull', packed: packVectors(asked) })
  return unpackDiffs(answer as Uint8Array, asked, limits)
}

test('batches of one group that are too much for an answer are left to an exchange', async t => {
  const batch = (bytes: number) => ({ deltas: [[0, new Uint8Array(bytes)]], cursors: [] })
  const kept = new Map([[0, [batch(600), batch(600)]], [1, [batch(600)]]])
  const peer = server({ outbox: { batchesFrom: (group: number) => kept.get(group) ?? null } })
  const answer = await peer.answer({ ...ask, op: 'resend', groups: [[0, 1], [1, 1]] })
  t.deepEqual(answer, [[0, null], [1, kept.get(1)]])
})

test('an answer has several shards within its bound, and names a larger one', async t => {
  const all = [400, 900, 400, 5000].map((bytes, id) => {
    const shard = Object.assign(openShard(7), { shard: id })
    shard.write(put('k', 1, { text: 'x'.repeat(bytes) }))
    return shard
  })
  const peer = server({
    shards: { ...NEVER_SPILLED, at: (id: number) => ({ state: 'resident', shard: all[id] }) },
    held: { has: () => true, phase: () => 'ready' }
  })
  const diffs = async (...shards: number[]): Promise<number[][]> => {
    const answer = await pull(peer, shards)
    return [answer.diffs.map(diff => diff.shard), answer.rest, answer.tooLarge.map(([id]) => id)]
  }
  t.deepEqual(await diffs(0, 2, 1, 3), [[0, 2], [1, 3], []])
  t.deepEqual(await diffs(0, 3, 1), [[0], [1], [3]])
})

test('floors count for the bound of an answer, where shards have little else', async t => {
  const shard = openShard(1)
  for (let i = 1; i < rowsPerChunk(limits); i++) shard.write(del(`k${i}`, i))
  shard.collect({ stable: shard.stateVector, before: 100, forcedBefore: 0 })
  const peer = server({
    shards: { ...NEVER_SPILLED, at: () => ({ state: 'resident', shard }) },
    held: { has: () => true, phase: () => 'ready' }
  })
  const { diffs, rest } = await pull(peer, [0, 1, 2])
  t.true((diffs[0]?.floor?.length ?? 0) > limits.maxDiffReplyBytes / 3)
  t.deepEqual([diffs.length, rest], [2, [2]])
})
