/** Nodes without a store that outlives them. */
import test from 'ava'
import { openNode } from '../../../index.js'
import { fill, keysOf, read } from '../../pubsub/cursors/reading.js'
import { startCluster } from '../../support/cluster.js'

for (const inMemory of [true, false]) {
  const does = inMemory ? 'in memory commits nothing' : 'with a store commits'
  test(`a node ${does}, and hands records and cursors over (SPEC S25)`, async t => {
    const cluster = await startCluster(t, ['a'], { inMemory, replicas: 1 })
    const cache = await cluster.client('w')
    const keys = await fill(cluster, cache, 'k', 3000)
    await cluster.time.wait(cache.put('k0', { n: 2 }))
    t.deepEqual(keysOf(await read(cluster, cache, {})), keys)
    await cluster.start('b')
    await cluster.close('a')
    t.deepEqual(keysOf(await read(cluster, cache, {})), [])
    t.deepEqual(keysOf(await read(cluster, cache, { group: 'h' })), keys)
    t.is(cluster.eventsOf('store-committed').length === 0, inMemory)
  })
}

for (const ack of ['buffered', 'in-sync', 1, 'all'] as const) {
  test.serial(`a loop with ${JSON.stringify(ack)} in memory lets timers run (SPEC B6)`, async t => {
    const node = await openNode({ cluster: 'c', caches: { c: { shards: 4, replicas: 1 } } })
    t.teardown(() => node.close())
    const timer = { hasRun: false }
    await node.cache('c').put('k', { n: 0 })
    setTimeout(() => timer.hasRun = true, 20)
    for (let n = 0; n < 500_000 && !timer.hasRun; n++) {
      await node.cache('c').put('k', { n }, { ack })
    }
    t.true(timer.hasRun)
  })
}
