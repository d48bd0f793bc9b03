/** A topic is replayed long after its deletes, through a restart and a new replica. */
import test from 'ava'
import type { Cache } from '../../../node/cache/cache.js'
import type { WriteOptions } from '../../../node/cache/write-arguments.js'
import { CACHE, startCluster } from '../../support/cluster.js'

const TIMING = { tombstoneMinAgeMs: 100, collectIntervalMs: 500 }
const KEYS = Array.from({ length: 1500 }, (_, i) => `k${i}`)

const replay = (cache: Cache, keys = KEYS) =>
  Promise.all(keys.map((key, i) => cache.put(key, { i }, { at: 1000 + i })))

test('an old event brings no record back after a year (SPEC E28)', async t => {
  const cluster = await startCluster(t, ['a'], {
    shards: 1,
    groups: 1,
    replicas: 1,
    timing: TIMING
  })
  const { time } = cluster
  const cache = await cluster.client('w')
  await time.wait(Promise.all(KEYS.map((key, i) => cache.delete(key, { at: 2000 + i }))))
  await time.advance(6000)
  await cluster.close('a')
  for (const name of ['a', 'b', 'w']) time.setWrong(name, 400 * 86_400_000)
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  await cluster.close('a')
  await cluster.untilSettled()
  await time.advance(2000)
  await time.wait(replay(cache))
  t.is((await cluster.scan(cache)).size, 0)
})

test('after deleteMemoryMs an old event is taken, and none is refused (SPEC E28)', async t => {
  const timing = { ...TIMING, deleteMemoryMs: 3000 }
  const cluster = await startCluster(t, ['a', 'b'], { shards: 1, groups: 1, timing })
  const { time } = cluster
  const cache = await cluster.client('w')
  await time.wait(Promise.all(KEYS.map((key, i) => cache.delete(key, { at: 2000 + i }))))
  await time.advance(2000)
  await time.wait(replay(cache, KEYS.slice(0, 10)))
  t.is((await cluster.scan(cache)).size, 0)
  await time.advance(6000)
  await time.wait(replay(cache))
  t.is((await cluster.scan(cache)).size, KEYS.length)
})

test('ifForgotten is checked by every call that takes it', async t => {
  const cache = (await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1 })).cache('a')
  const wrong = { ifForgotten: 'skip' } as unknown as WriteOptions
  const error = { instanceOf: TypeError, message: /ifForgotten must be 'refuse' or 'take'.*skip/ }
  t.throws(() => cache.put('k', { a: 1 }, wrong), error)
  t.throws(() => cache.replace('k', { a: 1 }, wrong), error)
  t.throws(() => cache.patch('k', { a: { value: 1, sequence: 1 } }, wrong), error)
  t.throws(() => cache.unset('k', ['a'], wrong), error)
  t.throws(() => cache.delete('k', wrong), error)
  t.throws(() => cache.update('k', () => ({ a: 1 }), wrong), error)
})

test('a replica that lacks the GC horizon takes no old event (SPEC E28)', async t => {
  const cluster = await startCluster(t, ['a'], {
    shards: 1,
    groups: 1,
    replicas: 1,
    timing: TIMING
  })
  const { time } = cluster
  const keys = KEYS.slice(0, 20)
  await time.wait(
    Promise.all(keys.map((key, i) => cluster.cache('a').delete(key, { at: 2000 + i })))
  )
  await time.advance(3000)
  await cluster.close('a')
  const cache = (await cluster.startNode('b', { expectNodes: 2 })).cache(CACHE)
  const put = (key: string, options: WriteOptions) =>
    time.wait(cache.put(key, { i: 0 }, { ack: 'buffered', timeoutMs: 500, ...options }))
  await t.throwsAsync(put('k0', { at: 1000 }), { message: /an event this old/ })
  await put('recent', { at: time.wallMs() })
  await put('backfill', { at: 1000, ifForgotten: 'take' })
  await cluster.startNode('a')
  await cluster.untilSettled()
  t.deepEqual([...(await cluster.scan(cache)).keys()], ['backfill', 'recent'])
})
