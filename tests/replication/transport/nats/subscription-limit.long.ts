/** A server with `max_subscriptions`: at a start, and while nodes and clients run. */
import test from 'ava'
import { connect, health, openNode } from '../../../../index.js'
import { natsAccessOf, type NatsAccess } from '../../../../replication/nats/nats-transport.js'
import type { Transport } from '../../../../replication/transport/transport.js'
import { waitFor } from '../../../../verification/testing/support.js'
import { connectFor, LONG_MS, serverFor } from './servers.js'

const REASON = /maximum subscriptions exceeded.*max_subscriptions/
const NODE = {
  cluster: 'c',
  name: 'a',
  expectNodes: 1,
  caches: { x: { shards: 1 } },
  timing: { settleMs: 10, joinWaitMs: 10 }
}
const quiet = { onEvent () {} }

test('exactly the subscriptions over the limit are refused, until there is capacity', async t => {
  const { url } = await serverFor(t, { config: 'max_subscriptions: 3' })
  const allowed: string[] = []
  const { transport, problems, changes } = await connectFor(t, url, {
    onAllowed: subject => allowed.push(subject)
  })
  const received: string[] = []
  const [a, b] = ['a', 'b', 'c', 'd', 'e'].map(pattern =>
    transport.subscribe(pattern, ({ subject }) => received.push(subject))
  )
  await transport.flush()
  t.deepEqual(transport.refusedPatterns, ['d', 'e'])
  t.regex(transport.subscriptionProblem ?? '', REASON)

  a?.close()
  b?.close()
  await waitFor(() => allowed.length === 2, 'the retry', LONG_MS)
  t.deepEqual([transport.refusedPatterns, transport.subscriptionProblem], [[], undefined])
  for (const subject of ['c', 'd', 'e']) transport.publish(subject, new Uint8Array(1))
  await transport.flush()
  t.deepEqual([received, problems.length, changes], [['c', 'd', 'e'], 2, []])
})

test('subscriptions of the API give way to others, and its requests need only one', async t => {
  const { url } = await serverFor(t, { config: 'max_subscriptions: 3' })
  const { transport } = await connectFor(t, url)
  const nats = natsAccessOf(transport) as NatsAccess
  nats.listen('millpond.echo', 'q', ({ reply = '', data }) => nats.send(reply, data))
  nats.listen('$SRV.PING', undefined, () => {})
  let received = 0
  transport.subscribe('own', () => received++)
  await waitFor(() => nats.isApiRefused, 'the API to give way', LONG_MS)
  transport.publish('own', new Uint8Array(1))
  const replies = await Promise.all(
    [1, 2, 3].map(n => nats.request('millpond.echo', Uint8Array.of(n), LONG_MS))
  )
  t.deepEqual(replies.map(({ data }) => data[0]), [1, 2, 3])
  t.deepEqual([received, transport.refusedPatterns], [1, []])
  await t.throwsAsync(nats.request('$SRV.PING', new Uint8Array(1), LONG_MS), {
    message: /no node listens/
  })
})

test('a node and a client do not start with refused subscriptions', async t => {
  const { url } = await serverFor(t, { config: 'max_subscriptions: 1' })
  const refused = { code: 'PERMISSION_DENIED', message: REASON }
  await t.throwsAsync(openNode({ ...NODE, nats: { servers: url } }, quiet), refused)
  await t.throwsAsync(connect({ cluster: 'c', nats: { servers: url } }, quiet), refused)
})

test('a node is not healthy if only its last subscription is refused', async t => {
  const problemAt = async (limit: number): Promise<string | undefined> => {
    const { url } = await serverFor(t, { config: `max_subscriptions: ${limit}` })
    let transport: Transport | undefined
    const node = await openNode(
      { ...NODE, nats: { servers: url } },
      { ...quiet, onInside: ({ messenger }) => void (transport = messenger.transport) }
    ).catch((error: unknown) => error as Error)
    if (node instanceof Error) return node.message
    await transport?.flush()
    const { isHealthy, reason } = health(node)
    t.is(isHealthy, transport?.refusedPatterns?.length === 0)
    await node.close()
    return isHealthy ? undefined : reason
  }
  let [tooFew, enough] = [1, 257]
  while (enough - tooFew > 1) {
    const limit = (tooFew + enough) >> 1
    const problem = await problemAt(limit)
    if (problem === undefined) enough = limit
    else {
      t.regex(problem, REASON)
      tooFew = limit
    }
  }
  t.true(tooFew >= 3 && enough < 257, `the node needs ${enough}`)
})

test('health gives the reason of the server, and recovers without the limit', async t => {
  let server = await serverFor(t)
  const { port, url: servers } = server
  const node = await openNode({ ...NODE, nats: { servers } }, quiet)
  t.teardown(() => node.close())
  await node.whenReady({ timeoutMs: LONG_MS })
  const client = await connect(
    { cluster: 'c', nats: { servers }, connectTimeoutMs: LONG_MS },
    quiet
  )
  t.teardown(() => client.close())
  const both = () => [health(node), health(client)]

  await server.kill()
  server = await serverFor(t, { port, config: 'max_subscriptions: 1' })
  await waitFor(() => both().every(it => REASON.test(it.reason ?? '')), 'the reason', LONG_MS)
  for (const it of both()) t.like(it, { isHealthy: false, isReady: false })

  await server.kill()
  await serverFor(t, { port })
  await waitFor(() => both().every(({ isReady }) => isReady), 'the recovery', LONG_MS)
  await client.cache('x').put('k', { n: 1 })
  t.deepEqual(await node.cache('x').get('k'), { n: 1 })
})
