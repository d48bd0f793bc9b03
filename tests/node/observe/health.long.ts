/** Faults that leave a process running and connected, as its health reports them. */
import test from 'ava'
import { connect, health, openNode, StoreError } from '../../../index.js'
import { waitFor } from '../../../verification/testing/support.js'
import { Cluster } from '../../support/cluster.js'
import { startNatsServer } from '../../support/nats-server.js'

const WELL = { isHealthy: true, isReady: true, reason: undefined }

test('a node whose store fails is healthy, and not ready until it stores (SPEC H2)', async t => {
  const cluster = new Cluster(t, { expect: ['store-commit-failed'] })
  let isFull = false
  cluster.onStore = store => {
    const commit = store.commit.bind(store)
    store.commit = batch => isFull ? Promise.reject(new StoreError('disk full')) : commit(batch)
    return store
  }
  const [node, { time }] = [await cluster.startNode('a'), cluster]
  await time.wait(node.whenReady())
  isFull = true
  await t.throwsAsync(time.wait(cluster.cache('a').put('k', { n: 1 })), { code: 'STORE' })
  await time.advance(1000)
  t.like(health(node), { isHealthy: true, isReady: false })
  t.regex(health(node).reason ?? '', /^a cannot write its store of prices/)
  isFull = false
  await time.advance(10_000)
  t.deepEqual(health(node), WELL)
})

test('a subscription that is withdrawn is named until it is allowed again (SPEC H2)', async t => {
  const denying = (...subjects: string[]): string =>
    'authorization { users = [{ user: u, password: p, permissions: ' +
    `{ subscribe: { deny: ${JSON.stringify(['none', ...subjects])} } } }] }`
  const server = await startNatsServer({ config: denying() })
  t.teardown(() => server.kill())
  const place = { cluster: 'c', nats: { servers: server.url, user: 'u', pass: 'p' } }
  const timing = { settleMs: 10, joinWaitMs: 10 }
  const node = await openNode(
    { ...place, name: 'a', caches: { x: { shards: 1, replicas: 1 } }, timing },
    { onEvent () {} }
  )
  t.teardown(() => node.close())
  await node.whenReady()
  const denied: string[] = []
  const client = await connect(
    { ...place, name: 'far', connectTimeoutMs: 30_000 },
    {
      onEvent: event => {
        if (event.type === 'connection-problem') denied.push(String(event.error))
      }
    }
  )
  t.teardown(() => client.close())
  await node.cache('x').put('k', { n: 1 })
  await client.cache('x').consume({ group: 'g' }).next()

  await server.configure(denying('mp.c.w.a', 'mp.c.x.n.*'))
  await waitFor(() => !health(node).isReady && denied.length > 0, 'the denials', 20_000)
  t.false(health(node).isHealthy)
  t.regex(health(node).reason ?? '', /^NATS refuses the subscription to mp\.c\.w\.a\. /)
  t.deepEqual(health(client), WELL, 'a consumer without hints is only slow')

  await server.configure(denying('_INBOX_mp.c.far.>'))
  await waitFor(() => health(node).isReady && !health(client).isHealthy, 'the change', 30_000)
  t.regex(health(client).reason ?? '', /subscription to _INBOX_mp\.c\.far\./)
})
