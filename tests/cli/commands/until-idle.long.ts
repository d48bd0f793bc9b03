/** `millpond consume --until-idle` where the cluster cannot say whether something is new. */
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { Link } from '../../../verification/chaos/network-links.js'
import { connect, openNode } from '../../../index.js'
import { waitFor } from '../../../verification/testing/support.js'
import { startMillpond } from '../../support/millpond-process.js'
import { newServer } from '../settings/places.js'

async function nodeOf (t: ExecutionContext, expectNodes: number) {
  t.timeout(120_000)
  const server = await newServer(t, '')
  const node = await openNode(
    {
      cluster: 'millpond',
      nats: { servers: server.url },
      expectNodes,
      caches: { default: { shards: 2 } },
      timing: { heartbeatMs: 100, failureTimeoutMs: 1000 }
    },
    { onEvent () {} }
  )
  t.teardown(() => node.close())
  const consume = (...more: string[]) =>
    startMillpond(
      t,
      ['consume', '--commit', '--group', 'g', '--nats', server.url, '--log-level', 'silent',
        ...more],
      [],
      ['env', 'MILLPOND_TIMING_HEARTBEAT_MS=100', 'MILLPOND_TIMING_FAILURE_TIMEOUT_MS=1000']
    )
  return { server, node, consume }
}

/** The answers to its client pass the server after the answer to the commit. */
async function untilCommitted (t: ExecutionContext, servers: string): Promise<void> {
  const place = { cluster: 'millpond', nats: { servers }, connectTimeoutMs: 30_000 }
  const client = await connect(place, { onEvent () {} })
  t.teardown(() => client.close())
  const isCommitted = async (): Promise<boolean> =>
    (await client.cache('default').describeGroup('g'))?.lag.keys === 0
  await waitFor(isCommitted, 'the commit', 60_000)
}

const WAITS_AND_ENDS = /^millpond: waiting for the cluster: .+\nmillpond: gave up after .+\n$/

test('a consumer that no ready node answers says so, and ends with 1 (SPEC I4)', async t => {
  const { consume } = await nodeOf(t, 2)
  const all = [consume('--until-idle', '100'), consume('--until-idle', '100', '--member')]
  for (const consumer of all) {
    await waitFor(() => consumer.child.exitCode !== null, 'its end', 90_000)
    const { status, stderr } = await consumer.ended
    t.is(status, 1)
    t.regex(stderr, WAITS_AND_ENDS)
  }
})

test('a consumer that loses NATS while it waits names that (SPEC I4)', async t => {
  const { server, consume } = await nodeOf(t, 2)
  const consumer = consume('--until-idle', '100')
  await waitFor(() => consumer.stderr.includes('waiting'), 'the first line', 90_000)
  await server.kill()
  const { status, stderr } = await consumer.ended
  t.is(status, 1)
  t.regex(stderr, /gave up after .*not connected to NATS/)
})

test('to wait for its own rate is no outage (SPEC I4)', async t => {
  const { node, consume } = await nodeOf(t, 1)
  await node.whenReady()
  await node.cache('default').putMany([['a', { n: 1 }], ['b', { n: 1 }]])
  const consumer = consume('--until-idle', '100', '--rate', '0.09')
  await waitFor(() => consumer.stdout.split('\n').length > 2, 'both records', 60_000)
  t.like(await consumer.end(), { status: 0, stderr: '' })
})

test('a consumer that is cut off at its end has the status 1 (SPEC I4)', async t => {
  const { server, node, consume } = await nodeOf(t, 1)
  await node.whenReady()
  await node.cache('default').put('a', { n: 1 })
  const consumer = consume('--until-idle', '8000')
  await untilCommitted(t, server.url)
  await server.kill()
  const { status, stderr } = await consumer.ended
  t.is(status, 1)
  t.regex(stderr, /not connected to NATS\n$/)
})

for (const fault of ['breaks for a moment', 'falls silent', 'stalls']) {
  test(`a link that ${fault} hides no change behind the status 0 (SPEC I4)`, async t => {
    t.timeout(120_000)
    const server = await newServer(t, '')
    // No heartbeat reports the change before the idle time is over.
    const timing = { heartbeatMs: 5000, failureTimeoutMs: 30_000 }
    const caches = { default: { shards: 2, replicas: 1 } }
    const place = { cluster: 'millpond', nats: { servers: server.url }, caches, timing }
    const [link, node] = [await Link.to(t, server.port), await openNode(place, { onEvent () {} })]
    t.teardown(() => node.close())
    const cache = node.cache('default')
    await node.whenReady()
    await cache.put('a', { n: 1 })
    const flags = ['--group', 'g', '--nats', link.url, '--until-idle', '4000']
    const isCommitted = untilCommitted(t, link.url)
    const consumer = startMillpond(t, ['consume', '--commit', ...flags])
    await isCommitted
    if (fault === 'breaks for a moment') link.cut()
    else link.silence()
    await cache.put('late', { n: 1 })
    const hasNews = (): boolean => consumer.stderr !== '' || consumer.child.exitCode !== null
    // Longer than the idle time, and shorter than the wait for an answer behind that.
    await (fault === 'stalls' ? sleep(5000) : waitFor(hasNews, 'news', 60_000))
    link.mend()
    const { status, stdout } = await consumer.ended
    t.true(status === 1 || stdout.includes('late'), `status ${status}`)
  })
}
