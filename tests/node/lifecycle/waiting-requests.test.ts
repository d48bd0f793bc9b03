/** Requests whose answers wait for a store, as polls and imports do. */
import test from 'ava'
import { limitsWith } from '../../../engine/limits.js'
import { startCluster } from '../../support/cluster.js'

test('requests count against their bound until they are answered (SPEC B1)', async t => {
  const limits = limitsWith({ maxWaitingRequests: 2 })
  const cluster = await startCluster(t, ['a'], { seed: 1, shards: 1, groups: 1, limits })
  const { time } = cluster
  const cache = await cluster.client('r')
  const batches = Promise.all(['g', 'h'].map(group => cache.consume({ group }).next()))
  await time.advance(2000)
  cluster.commitMs = 1000 // both polls wait for the store to have the write
  await time.wait(cluster.cache('a').put('k', { n: 1 }, { ack: 'buffered' }))
  await time.advance(100)
  await t.throwsAsync(time.wait(cache.get('k', { timeoutMs: 200 })), { code: 'TOO_BUSY' })
  await time.wait(batches)
  t.deepEqual(await time.wait(cache.get('k')), { n: 1 })
})
