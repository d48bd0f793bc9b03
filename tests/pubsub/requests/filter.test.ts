/** Consumers that want some changes only, or small batches. */
import test, { type ExecutionContext } from 'ava'
import type { Filter } from '../../../pubsub/protocol/filter.js'
import { startCluster } from '../../support/cluster.js'
import { fill, keysOf, read } from '../cursors/reading.js'

async function started (t: ExecutionContext) {
  const cluster = await startCluster(t, ['a'], { shards: 2, groups: 2, replicas: 1 })
  return { cluster, cache: await cluster.client('w'), time: cluster.time }
}

test('a filter gives the same at a node and at a client (SPEC C26)', async t => {
  const { cluster, cache, time } = await started(t)
  await time.wait(
    cache.putMany([['eu/1', { price: 1, name: 'x' }], ['eu/2', { price: 5 }], ['us/1', {
      price: 1
    }]])
  )
  await time.wait(cache.delete('eu/3'))
  const where = { price: { lt: 2 } }
  const cases: Array<[Filter, string[]]> = [
    [{ prefix: 'us/' }, ['us/1 {"price":1} price']],
    [{ prefix: 'eu/', where, unmatched: 'skip' }, ['eu/1 {"price":1,"name":"x"} price,name',
      'eu/3 deleted']],
    [{ prefix: 'eu/2', where }, ['eu/2 deleted']],
    [{ prefix: 'eu/', fields: ['name'] }, ['eu/1 {"name":"x"} name', 'eu/2 {} ', 'eu/3 deleted']]
  ]
  for (const [filter, wanted] of cases) {
    for (const reader of [cache, cluster.cache('a')]) {
      const batches = await read(cluster, reader, { filter, commits: false })
      const shown = batches.flatMap(({ changes }) => changes).map((
        { key, deleted, fields, changed }
      ) => `${key} ${deleted ? 'deleted' : `${JSON.stringify(fields)} ${changed.join()}`}`)
      t.deepEqual(shown.sort(), wanted)
    }
  }
})

test('a sample has its share of the keys, and all of a smaller one (SPEC C26)', async t => {
  const { cluster, cache } = await started(t)
  await fill(cluster, cache, 'k', 2000)
  const sampled = async (sample: number) =>
    keysOf(await read(cluster, cache, { filter: { sample }, commits: false }))
  const [tenth, half] = [await sampled(0.1), await sampled(0.5)]
  t.true(Math.abs(tenth.length - 200) < 50 && Math.abs(half.length - 1000) < 100)
  t.true(tenth.every(key => half.includes(key)))
})

test('a group whose filter lets nothing through still comes to the end (SPEC C26)', async t => {
  const { cluster, cache, time } = await started(t)
  await fill(cluster, cache, 'k', 100)
  const batches = await read(cluster, cache, { filter: { prefix: 'none' }, batchSize: 5 })
  t.deepEqual([keysOf(batches), batches.length], [[], 2])
  t.like(await time.wait(cache.describeGroup('g')), { lag: { keys: 0 } })
})

test('a batch ends at about `batchBytes`', async t => {
  const { cluster, cache, time } = await started(t)
  const text = 'x'.repeat(1000)
  await time.wait(cache.putMany(Array.from({ length: 20 }, (_, i) => [`k${i}`, { text }])))
  for (const reader of [cache, cluster.cache('a')]) {
    const batches = await read(cluster, reader, { batchBytes: 3000, commits: false })
    t.deepEqual(
      [Math.max(...batches.map(it => it.changes.length)), keysOf(batches).length],
      [3, 20]
    )
  }
})

test('a filter that cannot work is refused at once', async t => {
  const { cache } = await started(t)
  for (
    const [filter, message] of [['eu/', /an object/], [{ sample: 10 }, /at most 1, got number 10/],
      [{
        fields: 'price'
      }, /list of names/], [{ where: { price: { below: 1 } } }, /below/], [{ key: 'k' },
      /key/]] as const
  ) t.throws(() => cache.consume({ group: 'g', filter: filter as never }), { message })
})
