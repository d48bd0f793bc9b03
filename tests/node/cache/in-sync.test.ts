/** The default write concern: every in-sync replica has stored a write, and at least one has. */
import test, { type ExecutionContext } from 'ava'
import { Readable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { Sink } from '../../../connectors/index.js'
import { StoreError } from '../../../engine/errors.js'
import type { Cache } from '../../../node/cache/cache.js'
import { Cluster, startCluster, type ClusterOptions } from '../../support/cluster.js'

const FAILURE_MS = 3000
const keys = (prefix: string, count = 40) => Array.from({ length: count }, (_, i) => prefix + i)

/** Two replicas of every record, on disks that the test can fill or slow down. */
async function twoNodes (t: ExecutionContext, options: ClusterOptions = {}) {
  const cluster = new Cluster(t, { expect: ['store-commit-failed'], ...options })
  const [full, slow] = [new Set<string>(), new Set<string>()]
  cluster.onStore = (store, node) => {
    const commit = store.commit.bind(store)
    const { timers } = cluster.time.ports(`disk of ${node}`)
    store.commit = async batch => {
      if (slow.has(node)) await new Promise<void>(resolve => timers.after(5000, resolve))
      if (full.has(node)) throw new StoreError('the disk is full')
      await commit(batch)
    }
    return store
  }
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  await cluster.time.advance(1000)
  return { cluster, full, slow }
}

/** Awaits one put after the other. @returns the virtual milliseconds that all took */
async function putEach (cluster: Cluster, cache: Cache, some: string[]): Promise<number> {
  const fromMs = cluster.time.nowMs
  for (const key of some) await cluster.time.wait(cache.put(key, { n: 1 }))
  return cluster.time.nowMs - fromMs
}

/** Cuts the power at all nodes, destroys all disks but one, and reads what is left. */
async function keysOnDisk (cluster: Cluster, kept: string): Promise<string[]> {
  const lost = [...cluster.nodes.keys()].filter(name => name !== kept)
  for (const name of [kept, ...lost]) cluster.kill(name)
  for (const name of lost) cluster.disks.delete(name)
  await cluster.start('a', 'b')
  for (const name of lost) await cluster.forget(name)
  await cluster.untilSettled()
  return [...(await cluster.scan(cluster.cache(kept))).keys()].sort()
}

for (const writer of ['client', 'a']) {
  for (const kept of ['a', 'b']) {
    test(`what ${writer} has flushed outlives a power cut with only disk ${kept} left`, async t => {
      const { cluster } = await twoNodes(t)
      const cache = writer === 'a' ? cluster.cache('a') : await cluster.client(writer)
      cluster.commitMs = 50
      for (const key of keys('k', 300)) void cache.put(key, { n: 1 })
      void cache.increment('counter', 'n')
      await cluster.time.wait(cache.flush())
      t.deepEqual(await keysOnDisk(cluster, kept), ['counter', ...keys('k', 300)].sort())
    })
  }
}

test('a default Sink has its events on every disk when it finishes', async t => {
  const { cluster } = await twoNodes(t)
  cluster.commitMs = 50
  const events = Readable.from(keys('k').map(key => ({ key, fields: { n: 1 } })))
  await cluster.time.wait(pipeline(events, new Sink(await cluster.client('client'))))
  t.deepEqual(await keysOnDisk(cluster, 'b'), keys('k').sort())
})

for (const failureTimeoutMs of [FAILURE_MS, 20_000]) {
  test(`no put fails for a killed node, at a failure timeout of ${failureTimeoutMs}`, async t => {
    const cluster = await startCluster(t, ['a', 'b', 'c'], { timing: { failureTimeoutMs } })
    const cache = await cluster.client('client')
    const puts = keys('k').map(key => cache.put(key, { n: 1 }))
    cluster.kill('b')
    await cluster.time.wait(Promise.all(puts))
    await cluster.untilSettled()
    t.is((await cluster.scan(cache)).size, puts.length)
  })
}

test('both sides of a partition go on with the default, and a majority waits', async t => {
  const { cluster } = await twoNodes(t)
  cluster.network.partition('a', 'b')
  for (const side of ['a', 'b']) {
    t.true(await putEach(cluster, cluster.cache(side), keys(side)) < 2 * FAILURE_MS)
  }
  await t.throwsAsync(
    cluster.time.wait(cluster.cache('a').put('a0', { n: 2 }, { ack: 'majority' })),
    { code: 'WRITE_CONCERN' }
  )
  cluster.network.heal()
  await cluster.untilSettled()
  t.is((await cluster.scan(cluster.cache('b'))).size, 80)
})

for (const fault of ['full', 'slow'] as const) {
  for (const node of ['a', 'b']) {
    const whose = node === 'a' ? 'own' : "a peer's"
    test(`${whose} ${fault} disk is waited for once, and again after it has caught up`, async t => {
      const { cluster, ...disks } = await twoNodes(t)
      const cache = cluster.cache('a')
      disks[fault].add(node)
      t.true(await putEach(cluster, cache, keys('during')) < FAILURE_MS + 1000)
      await cluster.time.wait(cache.increment('counter', 'n'))
      disks[fault].clear()
      await cluster.time.advance(15_000)
      await putEach(cluster, cache, ['first'])
      cluster.commitMs = 50
      await putEach(cluster, cache, keys('after'))
      const all = ['counter', 'first', ...keys('during'), ...keys('after')]
      t.deepEqual(await keysOnDisk(cluster, node), all.sort())
    })
  }
}

test('a write that no disk can store fails', async t => {
  const { cluster, full } = await twoNodes(t)
  full.add('a').add('b')
  await t.throwsAsync(putEach(cluster, cluster.cache('a'), ['k']), { code: 'STORE' })
  full.clear()
})

test("'majority' is on the disks of a majority", async t => {
  const { cluster } = await twoNodes(t)
  cluster.commitMs = 50
  await cluster.time.wait(cluster.cache('a').put('k', { n: 1 }, { ack: 'majority' }))
  t.deepEqual(await keysOnDisk(cluster, 'b'), ['k'])
})

test('nodes in memory take the default on every replica, and refuse to promise a disk', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { inMemory: true })
  const client = await cluster.client('client')
  await cluster.time.advance(1000)
  for (const cache of [cluster.cache('a'), client]) {
    for (const ack of ['durable', { durable: 2 }] as const) {
      await t.throwsAsync(cluster.time.wait(cache.put('refused', { n: 1 }, { ack })), {
        code: 'CONFIG_INVALID',
        message: /needs a disk/
      })
    }
  }
  await putEach(cluster, cluster.cache('a'), keys('k'))
  cluster.kill('a')
  t.deepEqual([...(await cluster.scan(cluster.cache('b'))).keys()].sort(), keys('k').sort())
})

test('no write of a client fails in a rolling restart', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'])
  const cache = await cluster.client('client')
  cluster.commitMs = 20
  let [isRolling, count] = [true, 0]
  const writing = Promise.all(
    keys('counter', 8).map(async key => {
      for (; isRolling; count++) await cache.increment(key, 'n')
    })
  )
  for (const name of ['a', 'b', 'c']) {
    await cluster.close(name)
    await cluster.time.wait((await cluster.startNode(name)).whenReady())
  }
  isRolling = false
  await cluster.time.wait(writing)
  const counters = [...(await cluster.scan(cache)).values()]
  t.is(counters.reduce((sum, { n }) => sum + Number(n), 0), count)
})

test('a default put goes to another replica if the first does not hear it (SPEC K1)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const client = await cluster.client('far')
  const all = keys('k')
  await cluster.time.wait(client.put('first', { n: 0 }))
  cluster.network.partition('far', 'a', 'one-way')
  await cluster.time.wait(Promise.all(all.map(key => client.put(key, { n: 1 }))))
  for (const name of ['a', 'b']) {
    const found = await cluster.time.wait(cluster.cache(name).getMany(all))
    t.deepEqual(found, all.map(() => ({ n: 1 })))
  }
})
