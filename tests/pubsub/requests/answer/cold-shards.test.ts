/** Readers of shards that are in the store only (SPEC S5). */
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { decodeCursor, encodeCursor } from '../../../../engine/cursor.js'
import { queryPage, getRecords, scanShard } from '../../../../pubsub/server/reads.js'
import { poll } from '../../../../pubsub/server/poll.js'
import type { Replicator } from '../../../../replication/replicator.js'
import { ColdShardError } from '../../../../storage/residency.js'
import { cool, withoutWaiting } from '../../../support/cold-shard.js'
import { openShardSet } from '../../../support/open-shard-set.js'
import { decodeChanges } from '../../../../pubsub/protocol/codecs.js'

const cache = 'prices'
const shape = { shards: 1, groups: 1 }

function open () {
  const { shards, put } = openShardSet(1, { ...shape, indexes: { n: 'equality' } })
  for (let i = 0; i < 5; i++) put(`k${i}`, { n: i })
  shards.flush()
  const replicator = {
    cache,
    shards,
    topology: shards.topology,
    held: { has: () => true, phase: () => 'ready' }
  } as unknown as Replicator
  const pollFrom = (cursor: Uint8Array | null) => {
    const [page] = withoutWaiting(poll)(
      replicator,
      { cache, shape, shards: [[0, cursor]], limit: 100 },
      limits
    )
    if (page === undefined) throw new Error('no page')
    return page
  }
  return { shards, replicator, pollFrom }
}

test('a reader that has read a cold shard to its end is told so from its row (SPEC S5)', t => {
  const { shards, pollFrom } = open()
  const { cursor } = pollFrom(null)
  const again = pollFrom(cursor)
  t.deepEqual(decodeChanges(again.changes, 0, limits), [])
  cool(shards, 0)
  t.deepEqual(pollFrom(cursor), again)
})

test('a reader that has seen more than a cold shard is told that it is behind (SPEC C2)', t => {
  const { shards, pollFrom } = open()
  const read = decodeCursor(pollFrom(null).cursor as Uint8Array, 0, limits)
  cool(shards, 0)
  t.true(pollFrom(encodeCursor({ ...read, readDependency: new Map([[9, 1]]) })).behind)
})

test('reading records of a cold shard reads it back or fails by name (SPEC S5)', t => {
  const { shards, replicator, pollFrom } = open()
  cool(shards, 0)
  const reads: Array<() => unknown> = [
    () => pollFrom(null),
    () => getRecords(replicator, { cache, keys: ['k1'] }, limits),
    () => scanShard(replicator, { cache, shape, shard: 0, after: null, limit: 10 }, limits),
    () =>
      queryPage(
        replicator,
        { cache, shape, where: { n: 1 }, shards: [0], after: null, limit: 10 },
        limits
      )
  ]
  for (const read of reads) t.throws(read, { instanceOf: ColdShardError }, String(read))
})
