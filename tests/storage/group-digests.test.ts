import test from 'ava'
import { limits } from '../../engine/limits.js'
import { hexOf } from '../../engine/base/hash.js'
import { Topology } from '../../engine/topology/topology.js'
import { GroupDigests, rootOf } from '../../storage/group-digests.js'

test('a new root looks at few shards, however many have changed (SPEC B13)', t => {
  const topology = new Topology({ shards: 3001, groups: 2 })
  const all = Array.from({ length: 3001 }, () => hexOf(0n))
  let looks = 0
  const ofShard = (shard: number): string => {
    looks++
    return all[shard] as string
  }
  const digests = new GroupDigests({ topology, limits, ofShard, ofCursors: () => '' })
  digests.root(1)
  for (const count of [2, 3001]) {
    for (let shard = 0; shard < count; shard++) {
      all[shard] = hexOf(BigInt(shard + count))
      digests.changed(shard)
    }
    const wanted = rootOf(topology.shardsOf(1).map(ofShard))
    looks = 0
    t.is(digests.root(1), wanted)
    t.true(looks <= Math.min(count, limits.maxItemsPerStep))
  }
})

test('a new root of cursors looks only at shards whose cursors have moved (SPEC B13)', t => {
  const topology = new Topology({ shards: 3001, groups: 2 })
  const all = new Map<number, bigint>()
  let looks = 0
  const ofCursors = (shards: readonly number[]): string => {
    looks += shards.length
    return hexOf(shards.reduce((sum, shard) => sum ^ (all.get(shard) ?? 0n), 0n))
  }
  const digests = new GroupDigests({ topology, limits, ofShard: () => '', ofCursors })
  digests.cursorRoot(1)
  for (const [shard, digest] of [[1, 0xfedcba9876543210n], [2999, 7n], [1, 0n]] as const) {
    all.set(shard, digest)
    digests.cursorMoved(shard)
    const wanted = ofCursors(topology.shardsOf(1))
    looks = 0
    t.deepEqual([digests.cursorRoot(1), looks], [wanted, 1])
  }
})
