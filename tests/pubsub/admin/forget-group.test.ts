/** A consumer group that is forgotten: at all replicas, for good, and no other of its name. */
import test from 'ava'
import type { Cache } from '../../../node/cache/cache.js'
import { CACHE, startCluster, type Cluster } from '../../support/cluster.js'

const RECORDS = 40

async function fill (cluster: Cluster, cache: Cache, n = 0): Promise<void> {
  const writes = Array.from(
    { length: RECORDS },
    (_, i) => cache.put(`k${i}`, { n }, { ack: 'all' })
  )
  await cluster.time.wait(Promise.all(writes), 'the records')
}

/** Consumes until nothing more comes, and commits. @returns how many records and resets it got */
async function consume (cluster: Cluster, cache: Cache, group = 'test'): Promise<[number, number]> {
  let [records, resets] = [0, 0]
  const reading = (async () => {
    for await (const batch of cache.consume({ group, stopWhenIdleMs: 500 })) {
      records += batch.changes.length
      resets += batch.resets.length
      await batch.commit()
    }
  })()
  await cluster.time.wait(reading, 'the consumer to end')
  return [records, resets]
}

const groupsAt = (cluster: Cluster, name: string): string[] =>
  cluster.node(name).status().caches[CACHE]?.consumerGroups.map(group => group.name) ?? []

test('a group is forgotten by every replica, and starts over (SPEC C14)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const client = await cluster.client('client')
  await fill(cluster, client)
  t.deepEqual(await consume(cluster, client), [RECORDS, 0])
  t.deepEqual(await consume(cluster, client, 'other'), [RECORDS, 0])
  t.true(await cluster.time.wait(client.forgetGroup('test')))
  t.false(await cluster.time.wait(client.forgetGroup('test')), 'there is none any more')
  await cluster.time.advance(100)
  for (const name of ['a', 'b']) t.deepEqual(groupsAt(cluster, name), ['other'])
  cluster.kill('a')
  cluster.kill('b')
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  for (const name of ['a', 'b']) t.deepEqual(groupsAt(cluster, name), ['other'])
  const [records, resets] = await consume(cluster, cluster.cache('b'))
  t.is(records, RECORDS)
  t.true(resets > 0, 'whoever has a copy from before may lack deletes')
  t.deepEqual(await consume(cluster, cluster.cache('a')), [0, 0])
})

test('a replica that was away brings no forgotten group back (SPEC C14)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'], { replicas: 3 })
  await fill(cluster, cluster.cache('a'))
  for (const group of ['gone', 'anew']) await consume(cluster, cluster.cache('a'), group)
  await cluster.time.advance(1000)
  cluster.kill('c')
  for (const group of ['gone', 'anew']) {
    t.true(await cluster.time.wait(cluster.cache('a').forgetGroup(group)))
  }
  await cluster.time.advance(100)
  t.deepEqual((await consume(cluster, cluster.cache('b'), 'anew'))[0], RECORDS)
  await cluster.start('c')
  await cluster.untilSettled()
  await cluster.time.advance(3000)
  for (const name of ['a', 'b', 'c']) t.deepEqual(groupsAt(cluster, name), ['anew'])
  t.deepEqual(await consume(cluster, cluster.cache('c'), 'anew'), [0, 0])
})

test('a group is forgotten again, whichever clock was used the first time (SPEC C14)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  cluster.time.setWrong('ahead', 50_000)
  const ahead = await cluster.client('ahead')
  await fill(cluster, cluster.cache('a'))
  for (const cache of [ahead, cluster.cache('a')]) {
    t.deepEqual((await consume(cluster, cluster.cache('a')))[0], RECORDS)
    t.true(await cluster.time.wait(cache.forgetGroup('test')))
    await cluster.time.advance(100)
    for (const name of ['a', 'b']) t.deepEqual(groupsAt(cluster, name), [])
  }
})

test('a group is neither forgotten nor reset while a consumer runs (SPEC C14, C28)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const client = await cluster.client('client')
  await fill(cluster, client)
  const abort = new AbortController()
  let records = 0
  const running = client.handle({ group: 'test', signal: abort.signal }, () => records++).ended
  await cluster.time.until(() => records === RECORDS, 'all records')
  const inUse = { code: 'GROUP_IN_USE' }
  await t.throwsAsync(cluster.time.wait(client.forgetGroup('test')), inUse)
  await t.throwsAsync(cluster.time.wait(client.resetGroup('test', 'earliest')), inUse)
  await cluster.time.advance(5000)
  t.is(records, RECORDS)
  abort.abort()
  await cluster.time.wait(running)
  t.deepEqual(await consume(cluster, cluster.cache('a')), [0, 0])
})

test('only in-sync replicas say that there is no such group (SPEC C14, R18)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const { time } = cluster
  await fill(cluster, cluster.cache('a'))
  await consume(cluster, cluster.cache('a'), 'early')
  await time.advance(1000)
  cluster.kill('a')
  await cluster.untilSettled()
  await consume(cluster, cluster.cache('b'), 'late')
  cluster.kill('b')
  await cluster.start('a')
  const cache = cluster.cache('a')
  const error = await t.throwsAsync(time.wait(cache.forgetGroup('late')), { message: /for b/ })
  t.like(error, { code: 'UNAVAILABLE', changed: 'no' })
  t.true(await time.wait(cache.forgetGroup('early')), 'a group that it knows needs no proof')
  const answers = ['late', 'never'].map(name => cache.forgetGroup(name, { timeoutMs: 30_000 }))
  await cluster.start('b')
  t.deepEqual(await time.wait(Promise.all(answers)), [true, false])
})

test('the silence of a replica does not say that there is such a group (SPEC C14)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2 })
  const client = await cluster.client('client')
  cluster.kill('a')
  t.false(await cluster.time.wait(client.forgetGroup('never', { timeoutMs: 30_000 })))
})

test('a silent replica leaves forgetGroup the time for the others (SPEC C14, K5)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], {
    replicas: 2,
    shards: 64,
    groups: 64,
    faults: { delayMs: [20, 20] }
  })
  const client = await cluster.client('client')
  await fill(cluster, client)
  await consume(cluster, client)
  cluster.network.partition('a', 'client')
  const answers = ['never', 'test'].map(name => client.forgetGroup(name, { timeoutMs: 1000 }))
  t.deepEqual(await cluster.time.wait(Promise.all(answers)), [false, true])
})
