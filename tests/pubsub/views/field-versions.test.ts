/** The version of each field of a record. */
import test from 'ava'
import { startCluster } from '../../support/cluster.js'
import { startCold } from '../../storage/spilling/cold-cluster.js'

test('each field has the version of the write that stands, and its kind (SPEC I8)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  const [cache, { time }] = [cluster.cache('a'), cluster]
  await time.wait(cache.put('k', { price: 1, stock: 1, gone: 1 }, { at: 1000 }))
  await time.wait(cache.put('k', { price: 2 }, { at: 3000 }))
  await time.wait(cache.put('k', { price: 9 }, { at: 2000 }))
  await time.wait(cache.unset('k', ['gone']))
  await time.advance(1) // in the millisecond of the unset, the event would be raised above it
  const at = Math.floor(time.wallMs())
  await time.wait(cache.put('k', { sale: true }, { at, ttlMs: 5000 }))
  await time.wait(cache.increment('k', 'views', 2))
  await time.wait(cache.addToSet('k', 'tags', ['x']))
  const first = await time.wait(cache.versionsOf('k')) ?? {}
  t.deepEqual(first['price'], { value: 2, kind: 'register', version: 3_000_000 })
  t.deepEqual(first['stock'], { value: 1, kind: 'register', version: 1_000_000 })
  t.like(first['sale'], { version: at * 1000, expires: (at + 5000) * 1000 })
  t.like(first, { views: { value: 2, kind: 'counter' }, tags: { value: ['x'], kind: 'set' } })
  t.deepEqual(Object.keys(first).sort(), ['price', 'sale', 'stock', 'tags', 'views'])

  await time.advance(5001)
  await time.wait(cluster.cache('b').increment('k', 'views', 3, { ack: 'all' }))
  const later = await time.wait(cache.versionsOf('k')) ?? {}
  t.deepEqual(Object.keys(later).sort(), ['price', 'stock', 'tags', 'views'])
  t.like(later, { views: { value: 5 }, tags: first['tags'] })
  t.true(Number(later['views']?.version) > Number(first['views']?.version) + 5_000_000)

  await time.wait(cache.delete('k'))
  for (const key of ['k', 'never']) t.is(await time.wait(cache.versionsOf(key)), undefined)
})

test('a write to a cold shard has its version (SPEC I8)', async t => {
  const { cache, time } = await startCold(t, 1000)
  await time.wait(cache.put('new', { n: 1 }, { at: 7 }))
  t.deepEqual(await time.wait(cache.versionsOf('new')), {
    n: { value: 1, kind: 'register', version: 7000 }
  })
})
