/** A difference that was found stands, whatever fails or goes away afterwards. */
import test from 'ava'
import { StoreError } from '../../../engine/errors.js'
import { limitsWith } from '../../../engine/limits.js'
import type { Store } from '../../../storage/store.js'
import { CACHE } from '../../support/cluster.js'
import { flipping, Scrubbed, THREE } from './scrubbed.js'

/** Starts a node again, to get hold of its store. */
async function storeOf (cluster: Scrubbed, name: string): Promise<Store> {
  const opened = new Promise<Store>(resolve => {
    cluster.onStore = store => {
      resolve(store)
      return store
    }
  })
  await cluster.close(name)
  await cluster.start(name)
  await cluster.untilSettled()
  await cluster.round()
  return await opened
}

test('a difference counts also where the store cannot be read after it (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'])
  const cold = (await storeOf(cluster, 'a')).cold ?? t.fail()
  cold.tail = () => Promise.reject(new StoreError('the disk cannot be read'))
  await cluster.damage('a', flipping('k7'))
  await cluster.round()
  t.like(cluster.eventsOf('upkeep-failed')[0], { work: 'scrub' })
  t.like(cluster.scrubOf('a'), { differing: [0] })
})

for (const names of [['a', 'b'], THREE]) {
  const title = `a difference stands while its other side is away, of ${names.length} (SPEC R38)`
  test(title, async t => {
    const cluster = await Scrubbed.open(t, names, { replicas: 2 })
    const [damaged = '', right = ''] = cluster.replicas(0)
    await cluster.damage(damaged, flipping('k7'), true)
    await cluster.round()
    cluster.kill(right)
    await cluster.untilSettled()
    await cluster.round()
    for (const name of cluster.nodes.keys()) t.like(cluster.scrubOf(name), { differing: [0] })
    cluster.disks.delete(right)
    await cluster.start(right)
    await cluster.untilSettled()
    await cluster.round()
    for (const name of names) t.like(cluster.scrubOf(name), { differingShards: 0 })
  })
}

for (const names of [['a', 'b'], THREE]) {
  test(`the status reports that one of ${names.length} replicas is away (SPEC R37)`, async t => {
    const cluster = await Scrubbed.open(t, names)
    cluster.kill('b')
    await cluster.untilSettled()
    await cluster.round()
    t.like(cluster.scrubOf('a'), { uncomparedShards: 1, differingShards: 0 })
  })
}

test('a copy of damaged memory does not get the right store overwritten (SPEC R39)', async t => {
  const cluster = await Scrubbed.open(t, THREE, { replicas: 2 })
  const [damaged = '', right = ''] = cluster.replicas(0)
  await cluster.damage(damaged, flipping('k7'))
  await cluster.round()
  cluster.kill(right)
  await cluster.untilSettled()
  await cluster.round()
  t.deepEqual(cluster.eventsOf('scrub-repaired'), [])
})

for (const [wrongAt, rightAt] of [[0, 1], [1, 0]] as const) {
  const title = `no takeover spreads known damage while owner ${rightAt} is away (SPEC R38)`
  test(title, async t => {
    const limits = limitsWith({ maxEndedIncarnations: 2 })
    const timing = { collectIntervalMs: 500 }
    const cluster = await Scrubbed.open(t, THREE, { replicas: 2, records: 0, limits, timing })
    const [replica = ''] = cluster.replicas(0)
    const owners = cluster.insides.get(replica)?.replicas.get(CACHE)?.replicator.held.owners(0)
    const [damaged = '', right = ''] = [owners?.[wrongAt], owners?.[rightAt]]
    for (let incarnation = 0; incarnation < 3; incarnation++) {
      await cluster.time.wait(
        cluster.cache(right).put(`k${incarnation}`, { n: 14 }, { ack: 'all' })
      )
      if (incarnation === 2) await cluster.damage(damaged, flipping('k0'), true)
      await cluster.round()
      cluster.kill(right)
      if (incarnation === 2) await cluster.time.advance(20_000)
      t.deepEqual(cluster.eventsOf('entries-taken-over'), [])
      await cluster.start(right)
      await cluster.untilSettled()
    }
    await cluster.round()
    t.deepEqual(await cluster.recordAt(right, 'k0'), { n: 14 })
  })
}

test('a repair on a full disk is reported once it is stored (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, THREE, { expect: ['store-commit-failed'] })
  const store = await storeOf(cluster, 'c')
  await cluster.damage('c', flipping('k7'), true)
  const commit = store.commit.bind(store)
  store.commit = () => Promise.reject(new StoreError('the disk is full'))
  await cluster.round()
  await cluster.round()
  t.deepEqual(await cluster.recordAt('c', 'k7'), { n: 14 })
  t.deepEqual(cluster.eventsOf('scrub-repaired'), [])
  store.commit = commit
  await cluster.time.until(() => cluster.eventsOf('store-recovered').length > 0, 'room')
  await cluster.round()
  t.like(cluster.eventsOf('scrub-repaired'), [{ records: 1, isDeliveredAgain: true }])
})

test('the scrub goes on beside a transfer into a damaged shard (SPEC R37)', async t => {
  const cluster = await Scrubbed.open(t, THREE)
  cluster.shards('c').journals.append(0, new Uint8Array(1))
  await cluster.damage('c', flipping('k7'))
  await cluster.round()
  t.deepEqual(cluster.eventsOf('scrub-repaired'), [])
  cluster.shards('c').journals.end(0)
  await cluster.round()
  t.like(cluster.eventsOf('scrub-repaired'), [{ records: 1 }])
  t.deepEqual(await cluster.recordAt('c', 'k7'), { n: 14 })
})

test('a difference ends where a store that was replaced is given up (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'])
  await cluster.damage('b', flipping('k7'), true)
  await cluster.round()
  await cluster.close('b')
  await cluster.start('c')
  const away = () => cluster.node('a').status().caches[CACHE]?.away ?? []
  await cluster.time.until(() => away().length === 0, 'the store to be replaced')
  await cluster.round()
  t.like(cluster.scrubOf('a'), { differing: [0] })
  const operator = await cluster.connect('operator')
  t.like(await cluster.time.wait(operator.forget('b')), [{ node: 'b' }])
  await cluster.round()
  for (const name of ['a', 'c']) t.like(cluster.scrubOf(name), { differingShards: 0 })
  t.deepEqual(cluster.eventsOf('data-lost'), [])
})

test('a store without its cache, once given up, keeps no replica a copy (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, THREE)
  await cluster.close('c')
  const without = await cluster.startNode('c', { caches: { other: { shards: 1, groups: 1 } } })
  cluster.nodes.delete('c') // it makes no rounds
  await cluster.start('d')
  const away = () => cluster.node('a').status().caches[CACHE]?.away ?? []
  await cluster.time.wait(cluster.node('d').whenReady())
  await cluster.time.until(() => away().length === 0, 'the store to be replaced')
  await cluster.round()
  const operator = await cluster.connect('operator')
  t.like(await cluster.time.wait(operator.forget('c')), [{ cache: CACHE, node: 'c' }])
  for (const name of ['a', 'b']) {
    await cluster.round()
    await cluster.damage(name, flipping('k7'), true)
    await cluster.round()
    t.deepEqual(await cluster.recordAt(name, 'k7'), { n: 14 })
  }
  cluster.nodes.set('c', without)
})

test('a difference outlasts the time for which a store is waited for (SPEC R38)', async t => {
  const cluster = await Scrubbed.open(t, THREE, {
    replicas: 2,
    timing: { diskLostAfterMs: 30_000 }
  })
  const [damaged = '', right = ''] = cluster.replicas(0)
  await cluster.damage(damaged, flipping('k7'), true)
  await cluster.round()
  cluster.kill(right)
  await cluster.time.advance(40_000)
  await cluster.round()
  for (const name of cluster.nodes.keys()) t.like(cluster.scrubOf(name), { differing: [0] })
  const operator = await cluster.connect('operator')
  t.like(await cluster.time.wait(operator.forget(right)), [{ node: right }])
  await cluster.round()
  for (const name of cluster.nodes.keys()) t.like(cluster.scrubOf(name), { differingShards: 0 })
})
