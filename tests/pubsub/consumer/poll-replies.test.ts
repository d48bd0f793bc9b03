/** What a consumer does if a replica refuses a poll, answers a part of it, or demands a reset. */
import test, { type ExecutionContext } from 'ava'
import { decodeCursor } from '../../../engine/cursor.js'
import { CursorError, UnavailableError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { encodeChanges } from '../../../pubsub/protocol/codecs.js'
import type { ConsumedBatch } from '../../../pubsub/consumer/options.js'
import { ClientRequests, type Fate } from '../../support/client-requests.js'
import { CACHE, startCluster } from '../../support/cluster.js'
import { fill, keysOf, read } from '../cursors/reading.js'

/** A client of two replicas with records in four shards. Its first poll meets this fate. */
async function open (t: ExecutionContext, first?: Fate) {
  const cluster = await startCluster(t, ['a', 'b'], { seed: 1, shards: 4, groups: 1 })
  const cache = await cluster.client('reader')
  const keys = await fill(cluster, cache, 'k', 40)
  const requests = new ClientRequests(cluster, 'reader')
  requests.fateOf = ({ op }) =>
    op === 'poll' && requests.of('poll').length === 1 ? first : undefined
  return { cluster, cache, keys, requests }
}

const page = (shard: number, reset: boolean) => ({
  shard,
  behind: false,
  reset,
  changes: encodeChanges([]),
  cursor: null,
  more: true
})

test('a shard with dropped tombstones is read again, and named once (SPEC C11, C13)', async t => {
  const { cluster, cache, keys, requests } = await open(t)
  await read(cluster, cache, {})
  await cluster.time.advance(1000)
  const polls = requests.of('poll').length
  const reply = [page(1, true), page(2, true)]
  requests.fateOf = ({ op }) =>
    op === 'poll' && requests.of('poll').length === polls + 1 ? { reply } : undefined
  const batches = await read(cluster, cache, { batchSize: 5 })
  t.deepEqual(keysOf(batches), keys.filter(key => [1, 2].includes(cache.shardOf(key))))
  t.deepEqual(batches.flatMap(({ resets }) => resets), [1, 2])
  for (const shard of [1, 2]) {
    const first = batches.find(({ changes }) => changes.some(change => change.shard === shard))
    t.true(first?.resets.includes(shard), 'its first page names it')
  }
  const committed = new Map(requests.of('commit').flatMap(({ cursors }) => cursors))
  const generationOf = (shard: number): number =>
    decodeCursor(committed.get(shard) as Uint8Array, shard, limits).generation
  t.deepEqual([0, 1, 2, 3].map(generationOf), [0, 1, 1, 0])
  t.deepEqual(cluster.eventsOf('consumer-reset'), [{
    type: 'consumer-reset',
    cache: CACHE,
    consumerGroup: 'g',
    shards: [1, 2],
    unlistedShards: 0,
    why: 'floor'
  }])
})

test('shards that a reply leaves out, or that have more, are polled again at once', async t => {
  const { cluster, cache, keys, requests } = await open(t, { reply: [page(0, false)] })
  t.deepEqual(keysOf(await read(cluster, cache, {})), keys)
  t.deepEqual(requests.of('poll')[1]?.shards.map(([shard]) => shard), [1, 2, 3, 0])
})

test('a refused poll goes to the next replica, and the status says why (SPEC C13)', async t => {
  const { cluster, cache, keys, requests } = await open(t, {
    error: new UnavailableError('not here')
  })
  const consumer = cache.consume({ group: 'g' })
  const batch = (await cluster.time.wait(consumer.next())).value as ConsumedBatch
  t.deepEqual(keysOf([batch]), keys)
  t.deepEqual(requests.of('poll').map(({ receiver }) => receiver).sort(), ['a', 'b'])
  const lastError = () => cluster.clients.get('reader')?.consumers[0]?.lastError
  const agoMs = (lastError()?.agoMs ?? NaN) + 30
  await cluster.time.advance(30)
  t.deepEqual(lastError(), { code: 'UNAVAILABLE', message: 'not here', agoMs })
  await cluster.time.wait(consumer.return())
})

test('an error that trying again does not fix is thrown', async t => {
  const error = new CursorError('it is malformed')
  const { cluster, cache } = await open(t, { error })
  await t.throwsAsync(read(cluster, cache, {}), { code: error.code, message: error.message })
})

test('a commit has only the cursors that moved since the last one', async t => {
  const { cluster: { time }, cache, requests } = await open(t)
  const consumer = cache.consume({ group: 'g' })
  const commitNext = async (): Promise<number[] | undefined> => {
    await time.wait(((await time.wait(consumer.next())).value as ConsumedBatch).commit())
    return requests.of('commit').at(-1)?.cursors.map(([shard]) => shard)
  }
  t.deepEqual(await commitNext(), [0, 1, 2, 3])
  await time.wait(cache.put('k0', { n: 2 }))
  t.deepEqual(await commitNext(), [cache.shardOf('k0')])
  await time.wait(consumer.return())
})
