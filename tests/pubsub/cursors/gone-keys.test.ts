/** The option knownKeys: deletes for the keys that a shard which is read again does not show. */
import test, { type ExecutionContext } from 'ava'
import { startCluster } from '../../support/cluster.js'
import { fill, read } from './reading.js'

/** The program has 20 keys of the cache, and three that the cache knows nothing of. */
async function afterReset (t: ExecutionContext) {
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2, shards: 1, groups: 1 })
  const cache = await cluster.client('own')
  const keys = await fill(cluster, cache, 'k', 20)
  await read(cluster, cache, {})
  await cluster.time.wait(cache.resetGroup('g', 'earliest'))
  return { cluster, cache, keys, copy: new Set([...keys, 'gone1', 'gone2', 'gone3']) }
}

test('known keys that are gone come as deletes with the reset, once (SPEC C35)', async t => {
  const { cluster, cache, copy } = await afterReset(t)
  const knownKeys = () => [...copy, ...copy]
  const batches = await read(cluster, cache, { knownKeys, batchSize: 5 })
  const deletes = batches.map(({ changes }) => changes.filter(it => it.deleted).map(it => it.key))
  t.deepEqual(deletes, [['gone1', 'gone2', 'gone3'], [], [], []])
})

test('a consumer that ends before its commit leaves them to the next (SPEC C35)', async t => {
  const { cluster, cache, copy } = await afterReset(t)
  const error = new Error('the database is down')
  await t.throwsAsync(read(cluster, cache, { knownKeys: () => Promise.reject(error) }), {
    is: error
  })
  for (const commits of [false, true]) {
    const [batch] = await read(cluster, cache, { knownKeys: () => copy, commits, mostBatches: 1 })
    t.is(batch?.changes.filter(({ deleted }) => deleted).length, 3)
  }
})

for (const [cutMs, outcome] of [[4000, 8], [60_000, 'failed'], [4000, 'aborted']] as const) {
  test(`a lookup that is cut off for ${cutMs} ms ends as ${outcome} (SPEC C35)`, async t => {
    const { cluster: { time, network }, cache, copy } = await afterReset(t)
    const knownKeys = (): Set<string> => {
      network.setFaults({ loss: 1 })
      return copy
    }
    const ending = new AbortController()
    const batches = cache.consume({ group: 'g', knownKeys, batchSize: 5, signal: ending.signal })
    const first = batches.next().then(it => it.value?.changes.length ?? 'aborted', () => 'failed')
    await time.advance(cutMs)
    if (outcome === 'aborted') ending.abort()
    network.setFaults({ loss: 0 })
    t.is(await time.wait(first), outcome)
    ending.abort()
  })
}

test('a handler is called with them (SPEC C35)', async t => {
  const { cluster, cache, copy, keys } = await afterReset(t)
  const options = { group: 'g', knownKeys: () => copy, stopWhenIdleMs: 1000 }
  const handling = cache.handle(options, ({ key, deleted }) => deleted && copy.delete(key))
  await cluster.time.wait(handling.ended)
  t.deepEqual([...copy], keys)
})

test('knownKeys that gives no keys is a TypeError', async t => {
  const { cluster, cache } = await afterReset(t)
  t.throws(() => cache.consume({ group: 'g', knownKeys: [] as never }), { instanceOf: TypeError })
  for (const given of ['k1', undefined, [{ key: 'k1' }]]) {
    await t.throwsAsync(read(cluster, cache, { knownKeys: () => given as never }), {
      instanceOf: TypeError,
      message: /^knownKeys must/
    })
  }
})
