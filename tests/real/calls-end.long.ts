/**
 * Calls end when their connection or their replica is gone, when their time is up, and with their
 * signal. No duration is measured: every other time is longer than a test may take, so a call that
 * does not keep its bound hangs.
 */
import test from 'ava'
import { CHAOS_CACHE, Cluster } from '../../verification/chaos/cluster.js'
import { Link } from '../../verification/chaos/network-links.js'
import { intervals } from '../../engine/timing.js'
import type { Cache, CallOptions } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { codesOf, outcomeOf } from './support/outcome.js'
import { EVERYWHERE, keysOf, NEVER_GONE, outlookOf, PATIENT,
  patientClient } from './support/patient.js'

const ENDLESS = { timeoutMs: intervals.maxCallTimeoutMs } as const
const NO_TIMEOUT = { requestTimeoutMs: intervals.maxCallTimeoutMs } as const
const ONLY_OWN_BOUNDS = { ...NO_TIMEOUT, ...NEVER_GONE } as const

test.serial('calls in flight go on when the connection drops (SPEC K2, R11)', async t => {
  const cluster = await Cluster.start(t, { nodes: ['a'], clients: [] })
  const link = await Link.to(t, cluster.nats.ports[0] as number)
  const config = { nats: { servers: link.url }, timing: ONLY_OWN_BOUNDS }
  const cache = (await patientClient(t, cluster, config)).cache(CHAOS_CACHE)
  const readDependency = (await patientClient(t, cluster)).cache(CHAOS_CACHE)
  await cache.put('read', { price: 1 }, PATIENT)

  link.silence(['back'])
  const read = cache.get('read', ENDLESS)
  const repeated = Promise.all([cache.put('put', { price: 2 }, ENDLESS),
    cache.increment('with id', 'n', 1, { ...ENDLESS, id: 'once' }),
    cache.increment('without', 'n', 1, ENDLESS)])
  const written = () => readDependency.getMany(['put', 'with id', 'without'], PATIENT)
  await waitFor(async () => !(await written()).includes(undefined), 'the writes', PATIENT.timeoutMs)
  link.cut()
  link.mend()
  t.deepEqual(await read, { price: 1 })
  await repeated
  t.deepEqual(await written(), [{ price: 2 }, { n: 1 }, { n: 1 }])
})

test.serial('calls in flight go to another replica when theirs is gone (SPEC K2)', async t => {
  const cluster = await Cluster.start(t, { nodes: ['a', 'b'], clients: [] })
  const client = await patientClient(t, cluster, { timing: NO_TIMEOUT })
  const cache = client.cache(CHAOS_CACHE)
  const keys = keysOf(60) // each node is asked first for some
  await Promise.all(keys.map(key => cache.put(key, { price: 1 }, EVERYWHERE)))
  await outlookOf(['a', 'b'], node => client.statusOf(node, PATIENT)).settled()

  // A killed node would be told by the server at once, as one that does not listen.
  cluster.signal('a', 'SIGSTOP')
  const reads = Promise.all(keys.map(key => cache.get(key, ENDLESS)))
  await Promise.all(keys.map(key => cache.put(`new ${key}`, { price: 2 }, ENDLESS)))
  t.deepEqual(await reads, keys.map(() => ({ price: 1 })))
  t.deepEqual(
    await cache.getMany(keys.map(key => `new ${key}`), ENDLESS),
    keys.map(() => ({ price: 2 }))
  )
})

test.serial('an increment that reached nobody says that nothing changed (SPEC K1, K3)', async t => {
  const cluster = await Cluster.start(t, { nodes: ['a'], clients: [] })
  let isConnected = true
  const client = await patientClient(t, cluster, { timing: ONLY_OWN_BOUNDS }, event => {
    if (event.type === 'connection') isConnected = event.connected
  })
  const cache = client.cache(CHAOS_CACHE)
  await cluster.killServer(0)
  await waitFor(() => !isConnected, 'the client to miss its server')
  const outcome = await outcomeOf(cache.increment('k', 'n', 1, { timeoutMs: 300 }))
  t.like(outcome, { code: 'TIMEOUT', changed: 'no' })
  await cluster.startServer(0)
  await cache.increment('k', 'n', 10, { ...PATIENT, id: 'later' })
  t.deepEqual(await cache.get('k', PATIENT), { n: 10 })
})

function readsOf (cache: Cache, options: CallOptions): Array<Promise<unknown>> {
  return [cache.get('k', options), cache.getMany(keysOf(60), options), cache.has('k', options),
    cache.scan(options).next(), cache.update('k', () => undefined, options)]
}

test.serial('calls to a silent node end with timeoutMs, and with signal (SPEC K1, K5)', async t => {
  const cluster = await Cluster.start(t, { nodes: ['a'], clients: [] })
  const cache = (await patientClient(t, cluster, { timing: ONLY_OWN_BOUNDS })).cache(CHAOS_CACHE)
  cluster.signal('a', 'SIGSTOP')
  const callsWith = (options: CallOptions) =>
    Promise.all([...readsOf(cache, options), cache.put('k', { price: 1 }, options)].map(outcomeOf))
  const stop = new AbortController()
  const endless = callsWith({ ...ENDLESS, signal: stop.signal })
  t.deepEqual(codesOf(await callsWith({ timeoutMs: 300 })), ['TIMEOUT'])
  stop.abort()
  t.deepEqual(codesOf(await endless), ['ABORTED'])
  cluster.signal('a', 'SIGCONT')
})
