/** Caches and indexes are created and dropped on a running cluster (SPEC R70). */
import test, { type ExecutionContext } from 'ava'
import { createMetrics, type Cache, type Where } from '../../../index.js'
import { CACHE, startCluster, type ClusterOptions } from '../../support/cluster.js'

const SMALL = { shards: 4 }
const KEYS = Array.from({ length: 100 }, (_, i) => `key-${i}`)

async function running (t: ExecutionContext, options: ClusterOptions = {}) {
  const cluster = await startCluster(t, ['a', 'b', 'c'], options)
  const client = await cluster.connect('operator')
  const wait = <T>(promise: Promise<T>) => cluster.time.wait(promise)
  const fill = (cache: Cache, keys = KEYS, value = 'first') =>
    wait(Promise.all(keys.map((key, n) => cache.put(key, { n, value }))))
  const keysIn = async (cache: Cache) => [...(await cluster.scan(cache)).keys()].sort()
  const find = async (cache: Cache, where: Where) =>
    (await wait(Array.fromAsync(cache.query(where)))).map(({ key }) => key).sort()
  const restart = async (...names: string[]) => {
    for (const name of names) if (cluster.nodes.has(name)) cluster.kill(name)
    await cluster.start(...names)
    for (const name of names) await wait(cluster.node(name).whenReady())
  }
  const cachesAt = (node: string) => Object.keys(cluster.node(node).status().caches).sort()
  return { cluster, client, wait, fill, keysIn, find, restart, cachesAt }
}

test('a created cache can be used at once, and survives a kill of all nodes', async t => {
  const { cluster, client, wait, fill, keysIn, restart } = await running(t)
  await wait(client.createCache('orders', SMALL))
  t.is(await wait(client.cache('orders').get('none', { timeoutMs: 10 })), undefined)
  await fill(client.cache('orders'))
  await restart('a', 'b', 'c')
  t.deepEqual(await keysIn(cluster.node('a').cache('orders')), KEYS.toSorted())
})

test('a node that was down, and a new one, run a cache that was created meanwhile', async t => {
  const { cluster, client, wait, fill, keysIn, restart, cachesAt } = await running(t)
  cluster.kill('c')
  await cluster.time.advance(5000)
  await wait(client.createCache('orders', { ...SMALL, replicas: 4 }))
  await fill(client.cache('orders'))
  await restart('c', 'd')
  t.deepEqual([cachesAt('c'), cachesAt('d')], [['orders', CACHE], ['orders', CACHE]])
  await cluster.time.advance(2000)
  for (const name of ['a', 'b', 'c']) cluster.kill(name)
  t.deepEqual(await keysIn(cluster.node('d').cache('orders')), KEYS.toSorted())
})

test('concurrent creations make one cache, and lose no write', async t => {
  const { cluster, client, wait, keysIn } = await running(t)
  const other = await cluster.connect('other')
  cluster.network.partition(['a', 'operator'], ['b', 'c', 'other'])
  await cluster.time.advance(5000)
  const left = client.createCache('orders', SMALL)
  await cluster.time.advance(1000)
  const right = other.createCache('orders', SMALL)
  await cluster.time.advance(1000)
  const writes = [client.cache('orders').put('left', { n: 1 }),
    other.cache('orders').put('right', { n: 1 })]
  cluster.network.heal()
  await wait(Promise.all([left, right, ...writes]))
  await cluster.time.advance(5000)
  t.deepEqual(cluster.eventsOf('cache-dropped'), [])
  t.deepEqual(await keysIn(client.cache('orders')), ['left', 'right'])
})

test('a drop deletes the stores, and closes the handles and consumers everywhere', async t => {
  const { cluster, client, wait, fill, cachesAt } = await running(t)
  await wait(client.createCache('orders', SMALL))
  const orders = (await cluster.connect('reader')).cache('orders')
  await fill(orders)
  const consuming = Array.fromAsync(orders.consume({ group: 'all' }))
  await cluster.time.advance(2000)
  await wait(client.dropCache('orders'))
  await wait(consuming)
  await t.throwsAsync(async () => await orders.get('key-1'), { code: 'CLOSED' })
  t.deepEqual(['a', 'b', 'c'].map(cachesAt), [[CACHE], [CACHE], [CACHE]])
  t.deepEqual([...cluster.disks.keys()].sort(), ['a', 'b', 'c'])
  await wait(client.dropCache('orders'))
})

for (const absence of ['killed', 'cut off'] as const) {
  test(`a node that was ${absence} brings no record into a later cache of the name`, async t => {
    const { cluster, client, wait, fill, keysIn, restart } = await running(t)
    const config = { ...SMALL, replicas: 3 }
    await wait(client.createCache('orders', config))
    await fill(client.cache('orders'))
    if (absence === 'killed') cluster.kill('c')
    else cluster.network.disconnect('c')
    await wait(client.dropCache('orders'))
    await wait(client.createCache('orders', config))
    await fill(client.cache('orders'), ['new'])
    if (absence === 'killed') {
      // Alone, it cannot know of the drop.
      cluster.network.partition(['a', 'b', 'operator'], ['c'])
      await cluster.start('c')
      await cluster.time.advance(5000)
      cluster.network.heal()
    } else cluster.network.reconnect('c')
    await cluster.time.advance(10_000)
    await restart('b')
    for (const node of ['a', 'b', 'c']) {
      t.deepEqual([...(await cluster.scan(client.cache('orders'), node)).keys()], ['new'], node)
    }
    t.deepEqual(await keysIn(cluster.node('c').cache('orders')), ['new'])
  })
}

test('a name can be used again with other settings, also in memory', async t => {
  const { client, wait, fill, keysIn } = await running(t, { inMemory: true })
  await wait(client.createCache('orders', SMALL))
  await fill(client.cache('orders'))
  await wait(client.dropCache('orders'))
  await wait(client.createCache('orders', { shards: 2 }))
  await fill(client.cache('orders'), ['new'])
  t.deepEqual(await keysIn(client.cache('orders')), ['new'])
})

test('an index is built under writes, while the other indexes keep answering', async t => {
  const { cluster, client, wait, fill, find, restart } = await running(t)
  await wait(client.createCache('orders', { ...SMALL, indexes: { value: 'equality' } }))
  const orders = client.cache('orders')
  await fill(orders)
  const adding = client.addIndex('orders', 'n', 'range')
  await wait(orders.put('key-50', { n: 1 }))
  t.is((await find(orders, { value: 'first' })).length, KEYS.length)
  await wait(adding)
  const low = ['key-0', 'key-1', 'key-50']
  t.deepEqual(await find(orders, { n: { lt: 2 } }), low)
  await restart('a', 'b', 'c')
  t.deepEqual(await find(cluster.node('a').cache('orders'), { n: { lt: 2 } }), low)
  await cluster.time.advance(2000)
  await wait(client.dropIndex('orders', 'n'))
  await t.throwsAsync(find(orders, { n: { lt: 2 } }), { message: /no index covers/ })
  t.is((await find(orders, { value: 'first' })).length, KEYS.length)
})

test('a cache of the settings gets an index, also on a node that was down', async t => {
  const { cluster, client, wait, fill, find, restart } = await running(t)
  await fill(client.cache(CACHE))
  cluster.kill('c')
  await wait(client.addIndex(CACHE, 'n', 'equality'))
  await fill(client.cache(CACHE), ['later'])
  await restart('c')
  t.deepEqual(cluster.node('c').status().caches[CACHE]?.indexes, { n: 'equality' })
  t.deepEqual(await find(cluster.cache('c'), { n: 0 }), ['key-0', 'later'])
})

test('a change that cannot work is refused with its reason', async t => {
  const { client, wait } = await running(t, { expectNodes: 3 })
  const refused = (change: Promise<void>, message: RegExp) =>
    t.throwsAsync(wait(change), { message })
  await wait(client.createCache('orders', { ...SMALL, indexes: { n: 'range' } }))
  await wait(client.createCache('orders', SMALL))
  await refused(client.createCache('orders'), /already exists, and was created with 4 shards/)
  await refused(client.createCache(CACHE), /already exists: it is in the settings of/)
  await refused(client.dropCache(CACHE), /cannot be dropped: it is in the settings of/)
  await refused(client.dropCache('order'), /there is no cache order/)
  await refused(client.addIndex('orders', 'n', 'equality'), /Drop it first/)
  await refused(client.addIndex('order', 'n', 'range'), /no node that runs cache "order"/)
  await refused(client.dropIndex('orders', 'm'), /has no index on "m"/)
  for (const name of ['../up', 'constructor', '']) {
    t.throws(() => client.createCache(name), { code: 'CONFIG_INVALID' })
  }
  t.throws(() => client.addIndex('orders', '__proto__', 'range'), { code: 'CONFIG_INVALID' })
})

test('a store that cannot be opened is reported, and tried again', async t => {
  const { cluster, client, wait } = await running(t)
  const { onStore } = cluster
  cluster.onStore = (store, node) => {
    if (node !== 'c') return store
    void store.close()
    throw new Error('the disk is full')
  }
  const reasons = new Set<string>()
  const creating = client.createCache('orders', SMALL, {
    onWait: now => now.forEach(reason => reasons.add(reason))
  })
  await cluster.time.advance(3000)
  t.regex([...reasons].join(), /c cannot apply the change to orders: .*the disk is full/)
  cluster.onStore = onStore
  await wait(creating)
  t.true('orders' in cluster.node('c').status().caches)
})

test('writes and commits for a dropped cache do not reach its successor', async t => {
  const { cluster, client, wait, fill, keysIn } = await running(t)
  await wait(client.createCache('orders', SMALL))
  const old = (await cluster.connect('late')).cache('orders')
  await fill(old)
  const consumer = old.consume({ group: 'all' })
  const { value: batch } = await wait(consumer.next())
  cluster.network.partition('late', ['a', 'b', 'c'])
  const late = Promise.allSettled([old.put('old', { n: 1 }), batch?.commit()])
  await wait(client.dropCache('orders'))
  await wait(client.createCache('orders', SMALL))
  // It can send again, but does not hear of the drop.
  cluster.network.heal()
  cluster.network.partition(['a', 'b', 'c'], 'late', 'one-way')
  await cluster.time.advance(2000)
  cluster.network.heal()
  t.deepEqual((await wait(late)).map(({ status }) => status), ['rejected', 'rejected'])
  t.deepEqual(await keysIn(client.cache('orders')), [])
  t.deepEqual(cluster.node('a').status().caches['orders']?.consumerGroups, [])
})

test('documents work in a created cache, and in its successor', async t => {
  const { client, wait } = await running(t)
  for (const text of ['first', 'second']) {
    await wait(client.createCache('orders', SMALL))
    const orders = client.cache('orders')
    await wait(orders.edit('key', 'note', doc => doc.getText('text').insert(0, text)))
    t.is((await wait(orders.getDocument('key', 'note')))?.doc.getText('text').toJSON(), text)
    await wait(client.dropCache('orders'))
  }
})

test('a node may not have a cache in its settings that was dropped and created again', async t => {
  const { cluster, client, wait } = await running(t)
  await wait(client.createCache('orders', SMALL))
  await wait(client.dropCache('orders'))
  await wait(client.createCache('orders', SMALL))
  await t.throwsAsync(cluster.startNode('d', { caches: { orders: SMALL } }), {
    message: /Remove it from the settings/
  })
})

test('a new cache that has to wait leaves the nodes ready', async t => {
  const { cluster, client, wait } = await running(t, { expectNodes: 3 })
  cluster.kill('c')
  const creating = client.createCache('orders', SMALL)
  await cluster.time.advance(15_000)
  t.regex(cluster.node('a').status().caches['orders']?.waitsFor ?? '', /1 more node/)
  t.is(cluster.node('a').waitsFor, undefined)
  await cluster.start('c')
  await wait(creating)
})

test('a silent node with the dropped cache does not hold up its successor', async t => {
  const { cluster, client, wait } = await running(t)
  await wait(client.createCache('orders', SMALL))
  cluster.network.partition('c', ['a', 'b', 'operator'])
  await cluster.time.advance(5000)
  await wait(client.dropCache('orders'))
  await t.notThrowsAsync(wait(client.createCache('orders', SMALL)))
})

test('the metrics of a dropped cache go with it', async t => {
  const { cluster, client, wait, restart } = await running(t)
  const metrics = createMetrics({ processMetrics: false, lagEveryMs: 0 })
  cluster.metrics.set('a', metrics)
  await restart('a')
  await wait(client.createCache('orders', SMALL))
  t.regex(await wait(metrics.text()), /cache="orders"/)
  await wait(client.dropCache('orders'))
  t.notRegex(await wait(metrics.text()), /cache="orders"/)
})
