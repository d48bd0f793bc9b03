/** Records in a Y.Map (SPEC E35). */
import test, { type ExecutionContext } from 'ava'
import * as Y from 'yjs'
import { Mirror, type MirrorOptions } from '../../../connectors/yjs/index.js'
import type { Fields } from '../../../engine/base/values.js'
import { Cluster } from '../../support/cluster.js'

async function start (t: ExecutionContext, options: MirrorOptions) {
  const timing = { tombstoneMinAgeMs: 1000, collectIntervalMs: 500 }
  const cluster = new Cluster(t, { shards: 4, groups: 2, timing })
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  const [{ time }, cache] = [cluster, cluster.cache('a')]
  await time.wait(cache.putMany([1, 2, 3].map(price => [`k${price}`, { price, stock: 9 }])))
  await time.advance(5000)
  const map = new Y.Doc().getMap<Fields>('items')
  map.set('left over', {})
  const mirror = new Mirror(await cluster.client('m'), map, options)
  await time.wait(mirror.whenSynced)
  const shown = async () => {
    await time.wait(cache.flush())
    await time.advance(5000)
    return map.toJSON()
  }
  return { cluster, time, cache, map, mirror, shown }
}

test('a mirror of a filter gains and loses records as they change', async t => {
  const { cache, map, mirror, shown } = await start(t, {
    where: { price: { lt: 3 } },
    fields: ['price']
  })
  t.deepEqual(map.toJSON(), { k1: { price: 1 }, k2: { price: 2 } })
  void cache.delete('k1')
  void cache.put('k2', { price: 5 })
  void cache.put('k3', { price: 0 })
  t.deepEqual(await shown(), { k3: { price: 0 } })
  map.observe(() => t.fail('a record that shows the same is set again'))
  void cache.put('k3', { stock: 1 })
  await shown()
  mirror.destroy()
  void cache.delete('k3')
  t.deepEqual(await shown(), { k3: { price: 0 } })
})

test('a mirror of keys has those alone, also one that is written later', async t => {
  const { cache, map, shown } = await start(t, { keys: ['k1', 'k2', 'k'], fields: ['price'] })
  t.deepEqual(map.toJSON(), { k1: { price: 1 }, k2: { price: 2 } })
  void cache.delete('k1')
  void cache.putMany([['k', { price: 7 }], ['k3', { price: 8 }]])
  t.deepEqual(await shown(), { k2: { price: 2 }, k: { price: 7 } })
})

for (const options of [{ prefix: 'k' }, { keys: ['k1', 'k2', 'k3'] }]) {
  test(`a mirror by ${Object.keys(options)} drops a record whose delete it missed`, async t => {
    const { cluster, time, cache, mirror, shown } = await start(t, options)
    cluster.network.partition('m', ['a', 'b'])
    await time.wait(cache.delete('k1'))
    await time.advance(30_000) // the tombstone is purged
    cluster.network.heal()
    t.deepEqual(Object.keys(await shown()).sort(), ['k2', 'k3'])
    t.true(mirror.synced)
  })
}

test('a mirror leaves out a field that Yjs cannot hold, and goes on', async t => {
  const { cache, shown } = await start(t, { prefix: 'c' })
  void cache.put('car', { price: 1, constructor: 'Ferrari' })
  t.deepEqual(await shown(), { car: { price: 1 } })
})

test('a mirror refuses a map without a document, and keys beside a filter', async t => {
  const { cache, map } = await start(t, {})
  t.throws(() => new Mirror(cache, new Y.Map()), { message: /part of a Y\.Doc/ })
  t.throws(() => new Mirror(cache, map, { keys: ['k'], prefix: 'k' }), { code: 'CONFIG_INVALID' })
  t.throws(() => new Mirror(cache, map, { keys: [1 as never] }), { code: 'CONFIG_INVALID' })
})
