/** Reads after a cursor, and queries with a deadline. */
import test from 'ava'
import { startCold } from '../../storage/spilling/cold-cluster.js'
import { CACHE, Cluster, startCluster } from '../../support/cluster.js'
import { fill } from '../cursors/reading.js'

test('a read after a cursor waits for a replica that has the write (SPEC C32)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [a, b, { time }] = [cluster.cache('a'), cluster.cache('b'), cluster]
  const keys = await fill(cluster, a, 'k', 50)
  cluster.network.partition('a', 'b')
  await time.wait(a.putMany(keys.map(key => [key, { n: 2 }]), { ack: 'buffered' }))
  const cursor = await time.wait(a.cursorOf(keys))
  t.deepEqual(await time.wait(b.get('k1')), { n: 1 })
  await t.throwsAsync(time.wait(b.getAfter(cursor, ['k1'], { timeoutMs: 500 })), {
    message: /behind the cursor/
  })
  const waiting = b.getAfter(cursor, [...keys, 'none'], { timeoutMs: 20_000 })
  await time.advance(100)
  cluster.network.heal()
  t.deepEqual(await time.wait(waiting), [...keys.map(() => ({ n: 2 })), undefined])
  await t.throwsAsync(time.wait(b.getAfter(cursor.slice(0, -2), keys)), { code: 'CURSOR_INVALID' })
})

test('the cursor of a write to a cold shard has that write (SPEC C32)', async t => {
  const { cache, time } = await startCold(t, 1000)
  const before = await time.wait(cache.cursorOf(['new']))
  await time.wait(cache.put('new', { n: 1 }, { ack: 'buffered' }))
  const cursor = await time.wait(cache.cursorOf(['new']))
  t.not(cursor, before)
  t.deepEqual(await time.wait(cache.getAfter(cursor, ['new'])), [{ n: 1 }])
})

test('a query with a deadline names the shards that did not answer (SPEC C33)', async t => {
  const cluster = new Cluster(t)
  const caches = {
    [CACHE]: { shards: 128, groups: 64, replicas: 1, indexes: { n: 'range' } }
  } as const
  for (const name of ['a', 'b']) await cluster.startNode(name, { caches })
  await cluster.time.advance(5000)
  const [cache, { time }] = [await cluster.client('w'), cluster]
  const keys = await fill(cluster, cache, 'k', 500)
  const query = (options = {}) => time.wait(cache.queryWithin({ n: 1 }, options))
  const whole = await query()
  t.deepEqual([whole.records.map(({ key }) => key).sort(), whole.isPartial], [keys, false])
  t.is((await query({ limit: 7 })).records.length, 7)
  cluster.network.partition('a', 'w')
  const { nowMs } = time
  const part = await query({ timeoutMs: 100 })
  t.true(part.isPartial && part.records.length > 0 && time.nowMs - nowMs <= 100)
  t.deepEqual(
    part.records.map(({ key }) => key).sort(),
    keys.filter(key => !part.missedShards.includes(cache.shardOf(key)))
  )
  await t.throwsAsync(time.wait(cache.queryWithin({ other: 1 })), { code: 'NOT_INDEXED' })
})

test('a cursor is given while a replica is dead (SPEC C32)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [cache, { time }] = [await cluster.client('w'), cluster]
  const keys = await fill(cluster, cache, 'k', 50)
  cluster.kill('a')
  const cursor = await time.wait(cache.cursorOf(keys))
  t.deepEqual(await time.wait(cache.getAfter(cursor, keys)), keys.map(() => ({ n: 1 })))
})

test('no other replica stands in for the silent one that took a write (SPEC C32)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [cache, { time }] = [await cluster.client('w'), cluster]
  cluster.network.partition('a', 'b')
  await time.wait(cache.put('k', { n: 1 }, { ack: 'buffered' }))
  const taker = await time.wait(cluster.cache('a').has('k')) ? 'a' : 'b'
  cluster.network.partition(taker, 'w')
  await t.throwsAsync(time.wait(cache.cursorOf(['k'])), { code: 'TIMEOUT' })
})
