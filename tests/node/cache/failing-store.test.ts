/** Writes that enter at a node whose store fails, and what their callers are told. */
import test, { type ExecutionContext } from 'ava'
import { OutcomeUnknownError, StoreError } from '../../../engine/errors.js'
import { ClientRequests, LOST } from '../../support/client-requests.js'
import { Cluster, startCluster } from '../../support/cluster.js'

/** All nodes are replicas, and the store of node a fails with this error. */
async function open (t: ExecutionContext, nodes: readonly string[], error = new Error('full')) {
  const cluster = new Cluster(t, {
    seed: 1,
    shards: 1,
    groups: 1,
    replicas: nodes.length,
    expect: ['store-commit-failed']
  })
  let isFailing = false
  cluster.onStore = (store, node) => {
    const commit = store.commit.bind(store)
    store.commit = batch => isFailing && node === 'a' ? Promise.reject(error) : commit(batch)
    return store
  }
  await cluster.start(...nodes)
  await cluster.untilSettled()
  await cluster.time.advance(1000)
  isFailing = true
  t.teardown(() => cluster.kill('a'))
  const requests = new ClientRequests(cluster, 'a')
  return {
    cluster,
    time: cluster.time,
    cache: cluster.cache('a'),
    forwardedTo: () => [...new Set(requests.of('write').map(({ receiver }) => receiver))]
  }
}

test('a durable write goes to another replica when the store here fails (SPEC K4)', async t => {
  const { cluster, time, cache, forwardedTo } = await open(t, ['a', 'b'])
  const options = { ack: 'durable' } as const
  await time.wait(
    Promise.all([cache.put('k', { n: 1 }, options), cache.increment('l', 'n', 1, options)])
  )
  t.deepEqual(forwardedTo(), ['b'])
  t.deepEqual(await time.wait(cluster.cache('b').getMany(['k', 'l'])), [{ n: 1 }, { n: 1 }])
})

test('a write that needs the failed store is tried at another replica too (SPEC K4)', async t => {
  const { time, cache, forwardedTo } = await open(t, ['a', 'b'])
  await t.throwsAsync(time.wait(cache.put('k', { n: 1 }, { ack: 'majority', timeoutMs: 1000 })))
  t.deepEqual(forwardedTo(), ['b'])
})

test('a default write succeeds on the store of another replica (SPEC K4)', async t => {
  const { cluster, time, cache } = await open(t, ['a', 'b'])
  await time.wait(cache.put('k', { n: 1 }))
  t.deepEqual(await time.wait(cluster.cache('b').get('k')), { n: 1 })
})

test('a durable write goes elsewhere when the store here has ended for good (SPEC K4)', async t => {
  const ended = new StoreError('its thread has ended', undefined, { retryable: false })
  const { time, cache, forwardedTo } = await open(t, ['a', 'b'], ended)
  await time.wait(cache.put('k', { n: 1 }, { ack: 'durable' }))
  t.deepEqual(forwardedTo(), ['b'])
})

test('a removal from a set that the store here failed goes to no other (SPEC K4)', async t => {
  const { cluster, time, cache, forwardedTo } = await open(t, ['a', 'b'])
  await time.wait(cache.addToSet('k', 's', 1, { ack: 'buffered' }))
  await t.throwsAsync(cluster.time.wait(cache.removeFromSet('k', 's', 1, { ack: 'durable' })))
  t.deepEqual(forwardedTo(), [])
})

test('a durable write that was aborted goes to no other replica (SPEC K4, K5)', async t => {
  const { time, cache, forwardedTo } = await open(t, ['a', 'b'])
  const abort = new AbortController()
  const put = cache.put('k', { n: 1 }, { ack: 'durable', signal: abort.signal })
  abort.abort()
  await t.throwsAsync(time.wait(put), { code: 'ABORTED' })
  await time.advance(1000)
  t.deepEqual(forwardedTo(), [])
})

test('no caller is told to retry an increment that its store has failed (SPEC R11)', async t => {
  const { cluster, time, cache } = await open(t, ['a'])
  const options = { ack: 'durable' } as const
  const unknown = await t.throwsAsync(time.wait(cache.increment('k', 'n', 1, options)), {
    instanceOf: OutcomeUnknownError
  })
  t.like(unknown.cause, { code: 'STORE' })
  await t.throwsAsync(time.wait(cache.raiseTo('k', 'm', 1, options)), { code: 'STORE' })
  await t.throwsAsync(time.wait(cache.put('k', { x: 1 }, options)), { code: 'STORE' })
  t.like(cluster.eventsOf('write-failed')[0], { error: unknown })
})

test('no caller is told to retry an increment that got no answer (SPEC R11)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const { time } = cluster
  const cache = await cluster.client('writer')
  await time.wait(cache.put('k', { x: 1 }))
  await t.throwsAsync(time.wait(cache.increment('k', 'x')), { code: 'FIELD_KIND' })
  new ClientRequests(cluster, 'writer').fateOf = () => LOST
  const options = { timeoutMs: 500 }
  const unknown = await t.throwsAsync(time.wait(cache.increment('k', 'n', 1, options)), {
    instanceOf: OutcomeUnknownError
  })
  t.like(unknown.cause, { code: 'TIMEOUT' })
  await t.throwsAsync(time.wait(cache.raiseTo('k', 'm', 1, options)), { code: 'TIMEOUT' })
  await t.throwsAsync(time.wait(cache.put('k', { x: 2 }, options)), { code: 'TIMEOUT' })
})

test('an increment that misses its write concern says so (SPEC R11)', async t => {
  const cluster = await startCluster(t, ['a', 'b'])
  cluster.network.partition('a', 'b')
  const counting = cluster.cache('a').increment('k', 'n', 1, { ack: 'all', timeoutMs: 500 })
  await t.throwsAsync(cluster.time.wait(counting), { code: 'WRITE_CONCERN' })
})
