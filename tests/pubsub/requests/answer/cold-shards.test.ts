/** Readers of shards that are in the store only (SPEC S5). */
import test, { type ExecutionContext } from 'ava'
import { decodeCursor, encodeCursor } from '../../../../engine/cursor.js'
import { limits } from '../../../../engine/limits.js'
import { decodeChanges } from '../../../../pubsub/protocol/codecs.js'
import type { PollPage } from '../../../../pubsub/protocol/requests.js'
import { ColdCluster } from '../../../storage/spilling/cold-cluster.js'
import { requesterOf } from '../../../support/client-requests.js'
import { CACHE as cache } from '../../../support/cluster.js'

const shape = { shards: 1, groups: 1 }

/** A node with five records in a cold shard. */
async function open (t: ExecutionContext) {
  const cluster = new ColdCluster(t)
  const caches = { [cache]: { ...shape, replicas: 1, indexes: { n: 'equality' } } } as const
  await cluster.up('a', 1024, { caches })
  await cluster.load(5)
  await cluster.cool()
  const ask = requesterOf(cluster, 'a')
  const pollFrom = async (cursor: Uint8Array | null): Promise<PollPage> => {
    const pages = ask('poll', { cache, shape, shards: [[0, cursor]], limit: 100 })
    return (await cluster.time.wait(pages))[0] as PollPage
  }
  return { cluster, ask, pollFrom }
}

test('a reader at the end of a cold shard is told so without a disk read (SPEC S5)', async t => {
  const { cluster, pollFrom } = await open(t)
  const { cursor } = await pollFrom(null)
  await cluster.cool()
  const again = await pollFrom(cursor)
  t.like(again, { behind: false, reset: false, more: false })
  t.deepEqual([again.cursor, decodeChanges(again.changes, 0, limits)], [cursor, []])
  t.deepEqual(cluster.reads, [])
})

test('a cold shard says that it is behind a reader that has seen more (SPEC C2)', async t => {
  const { cluster, pollFrom } = await open(t)
  const read = decodeCursor((await pollFrom(null)).cursor as Uint8Array, 0, limits)
  await cluster.cool()
  t.true((await pollFrom(encodeCursor({ ...read, readDependency: new Map([[9, 1]]) }))).behind)
  t.deepEqual(cluster.reads, [])
})

test('no read takes a cold shard that cannot be read for an empty one (SPEC S5)', async t => {
  const { cluster, ask, pollFrom } = await open(t)
  cluster.beforeRead = () => Promise.reject(new Error('the disk is broken'))
  const page = { cache, shape, after: null, limit: 10 }
  const reads: Array<() => Promise<unknown>> = [
    () => ask('get', { cache, keys: ['k1'] }),
    () => ask('scan', { ...page, shard: 0 }),
    () => ask('find', { ...page, where: { n: 1 }, shards: [0] })
  ]
  for (const read of reads) {
    const expected = {
      code: 'UNAVAILABLE',
      message: /shard 0 is not in memory, and cannot be read/
    }
    await t.throwsAsync(cluster.time.wait(read()), expected, String(read))
  }
  t.like(await pollFrom(null), { behind: true, unproven: true, cursor: null })
})
