/**
 * Caches are added, removed and put back by rolling restarts: half of the nodes run the cache for a
 * while, and the others have its data on disk, or nothing.
 */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import type { Cache } from '../../../node/cache/cache.js'
import { CACHE, Cluster } from '../../support/cluster.js'

type Config = NonNullable<Parameters<Cluster['startNode']>[1]>

const SHAPE = { shards: 8, groups: 4, replicas: 2 }
const WITHOUT: Config = { caches: { orders: SHAPE } }
const WITH: Config = { caches: { orders: SHAPE, [CACHE]: SHAPE } }
const NAMES = ['a', 'b', 'c']
const KEYS = Array.from({ length: 20 }, (_, i) => `k${i}`)

/** As a supervisor does it: the next node follows once this one is ready. */
async function restart (cluster: Cluster, name: string, config: Config): Promise<void> {
  await cluster.close(name)
  await cluster.startNode(name, config)
  await cluster.time.wait(cluster.node(name).whenReady(), `${name} to be ready`)
}

/** How many of the records a node finds, misses, and refuses to tell of. */
async function reads (cluster: Cluster, cache: Cache) {
  const found = await cluster.time.wait(
    Promise.allSettled(KEYS.map(key => cache.get(key, { timeoutMs: 100 })))
  )
  const values = found.flatMap(each => each.status === 'fulfilled' ? [each.value] : [])
  const missing = values.filter(value => value === undefined).length
  return { found: values.length - missing, missing, refused: KEYS.length - values.length }
}
const ALL = { found: KEYS.length, missing: 0, refused: 0 }
const REFUSED = { found: 0, missing: 0, refused: KEYS.length }

test('a cache that was removed and is put back has all its data (SPEC R22, R24)', async t => {
  const cluster = new Cluster(t, {
    timing: { diskLostAfterMs: 10_000, tombstoneMinAgeMs: 500, collectIntervalMs: 500 }
  })
  const { time } = cluster
  for (const name of NAMES) await cluster.startNode(name, WITH)
  const far = await cluster.client('far')
  const put = (n: number) => Promise.all(KEYS.map(key => far.put(key, { n }, { ack: 'durable' })))
  const count = () => Promise.all(KEYS.map(key => far.increment(key, 'count')))
  await time.wait(far.put('gone', { n: 1 }, { ack: 'all' }))
  for (const [n, name] of NAMES.entries()) {
    await time.wait(Promise.all([put(n), count()]))
    await restart(cluster, name, WITHOUT)
    if (name === 'a') await time.wait(far.delete('gone', { ack: 'all' }))
  }
  for (const name of ['a', 'b']) {
    await restart(cluster, name, WITH)
    await time.advance(12_000)
    t.deepEqual(await reads(cluster, cluster.cache(name)), REFUSED, 'c had the last writes')
    t.regex(
      cluster.node(name).status().caches[CACHE]?.waitsFor ?? '',
      /is waiting for (b, )?c, .* on disk.* Restart each such node with the cache/
    )
    t.is(cluster.node(name).waitsFor, undefined, 'the next one may be restarted')
  }
  await t.throwsAsync(time.wait(far.put('new', { n: 1 })), { code: 'WRITE_CONCERN' })
  await restart(cluster, 'c', WITH)
  for (const name of NAMES) t.deepEqual(await reads(cluster, cluster.cache(name)), ALL)
  t.deepEqual(await time.wait(far.getMany(['k0', 'k19', 'new', 'gone'])), [
    { n: 2, count: 3 },
    { n: 2, count: 3 },
    { n: 1 },
    undefined
  ])
  t.deepEqual(cluster.eventsOf('data-lost'), [])
})

test('a node that waits for one that is down is not ready (SPEC R24)', async t => {
  const cluster = new Cluster(t)
  for (const name of NAMES) await cluster.startNode(name, WITH)
  await cluster.time.wait(Promise.all(NAMES.map(name => cluster.node(name).whenReady())))
  await cluster.time.advance(1000) // the rosters are written down
  for (const name of NAMES) cluster.kill(name)
  await cluster.startNode('b', WITHOUT)
  await cluster.startNode('a', WITH)
  await cluster.time.advance(10_000)
  t.regex(cluster.node('a').waitsFor ?? '', /a is waiting for c, .* Start each missing node again/)
  await cluster.startNode('c', WITHOUT)
  await cluster.time.wait(cluster.node('a').whenReady())
  t.regex(cluster.node('a').status().caches[CACHE]?.waitsFor ?? '', /a is waiting for b, c/)
})

test('a cache that is added begins with expectNodes nodes, one by one (SPEC R22, R24)', async t => {
  const cluster = new Cluster(t, { expectNodes: 3 })
  const { time } = cluster
  await Promise.all(NAMES.map(name => cluster.startNode(name, WITHOUT)))
  for (const [i, name] of NAMES.entries()) {
    await restart(cluster, name, WITH)
    const cache = cluster.cache(name)
    const put = time.wait(cache.put(KEYS[i] as string, { i }))
    if (i === 2) {
      await put
      break
    }
    await t.throwsAsync(put, { code: 'WRITE_CONCERN' })
    t.is((await reads(cluster, cache)).missing, 0)
    t.regex(
      cluster.node(name).status().caches[CACHE]?.waitsFor ?? '',
      /is waiting for [12] more nodes? before it creates the cache prices \(expectNodes 3\)/
    )
  }
  t.is((await cluster.scan(cluster.cache('a'))).size, 3)
})

test('a new node does not recreate a cache that others have on disk (SPEC R22)', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-caches-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const cluster = new Cluster(t, { inMemory: true })
  const on = (name: string, config: Config): Config => ({
    ...config,
    dataDir: join(directory, name)
  })
  for (const name of ['a', 'b']) await cluster.startNode(name, on(name, WITH))
  const puts = KEYS.map(key => cluster.cache('a').put(key, { n: 1 }, { ack: 'all' }))
  await cluster.time.wait(Promise.all(puts))
  for (const name of ['a', 'b']) await restart(cluster, name, on(name, WITHOUT))
  await restart(cluster, 'new', on('new', WITH))
  t.deepEqual(await reads(cluster, cluster.cache('new')), REFUSED)
  for (const name of ['a', 'b']) await restart(cluster, name, on(name, WITH))
  t.deepEqual(await reads(cluster, cluster.cache('new')), ALL)
})

test('a store that is in use, or has nothing, is not waited for (SPEC R22)', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-caches-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const cluster = new Cluster(t, { inMemory: true })
  const { time } = cluster
  const only = (cache: string, dataDir: string): Config => ({
    caches: { [cache]: SHAPE },
    dataDir: join(directory, dataDir)
  })
  await cluster.startNode('a', only(CACHE, 'shared'))
  await cluster.startNode('b', only('orders', 'shared'))
  await cluster.startNode('c', only(CACHE, 'own'))
  await time.wait(Promise.all(KEYS.map(key => cluster.cache('a').put(key, { n: 1 }, { ack: 2 }))))
  t.deepEqual(await reads(cluster, cluster.cache('a')), ALL)
  await cluster.close('c') // a has all of it
  for (const name of ['b', 'a']) await cluster.close(name)
  await cluster.startNode('renamed', only('orders', 'own'))
  await cluster.startNode('b', only('orders', 'shared'))
  await cluster.startNode('a', only(CACHE, 'shared'))
  await time.wait(cluster.node('a').whenReady())
  t.deepEqual(await reads(cluster, cluster.cache('a')), ALL)
})
