/**
 * A node joins, and cannot finish its fetch: the only replica stalls, NATS is away, or the
 * fetch is held (support/fetch-gate.ts). Meanwhile the node is not ready, answers no read, takes no
 * operation, and keeps no majority waiting.
 */
import { extname } from 'node:path'
import { setTimeout as sleep } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import { CHAOS_CACHE, Cluster } from '../../verification/chaos/cluster.js'
import { nodeArgs } from '../../verification/chaos/cluster-nodes.js'
import type { WriteOptions } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { startMillpond } from '../support/millpond-process.js'
import { freePort } from '../support/nats-server.js'
import { outcomeOf, unrefused } from './support/outcome.js'
import { keysOf, outlookOf, PATIENT, patientClient, patientStatus } from './support/patient.js'

const KEYS = keysOf(300)
const GATE = new URL(`support/fetch-gate${extname(import.meta.filename)}`, import.meta.url).href
/** Longer than a node asks whether it is the only one (timing.settleMs), with its next step. */
const TEMPTED_MS = 2500
const BRIEF = { timeoutMs: 500 } as const

/** Replicas of counters that were deleted once and are 1, and a joiner with a part of them. */
async function midFetch (t: ExecutionContext, nodes: readonly string[] = ['a']) {
  const cluster = await Cluster.start(t, { nodes, clients: [] })
  const client = await patientClient(t, cluster)
  const cache = client.cache(CHAOS_CACHE)
  const count = (id: string, options: WriteOptions = PATIENT): Promise<unknown> =>
    Promise.all(KEYS.map(key => cache.increment(key, 'n', 1, { ...options, id })))
  const atReplicas = { ...PATIENT, ack: nodes.length }
  await count('ended', atReplicas)
  await Promise.all(KEYS.map(key => cache.delete(key, atReplicas)))
  await count('first', atReplicas)

  const port = await freePort()
  const settings = { name: 'joiner', cache: CHAOS_CACHE, servers: cluster.nats.urls, replicas: 2 }
  const args = nodeArgs({ ...settings, data: cluster.dataOf('joiner') })
  const joiner = startMillpond(t, ['node', ...args, '--metrics-port', String(port)], [GATE])
  const probe = (path: string): Promise<number | undefined> =>
    // A connection that is kept may be closed as idle just when it is used again.
    fetch(`http://127.0.0.1:${port}/${path}`, { headers: { connection: 'close' } }).then(
      ({ status }) => status,
      () => undefined
    )
  const until = (condition: () => boolean | Promise<boolean>, what: string): Promise<void> =>
    waitFor(condition, what, PATIENT.timeoutMs)
  const saysReady = (): boolean => /^ready /m.test(joiner.stdout)
  await until(() => joiner.stdout.includes('held'), 'the middle of the fetch')
  await until(async () => await probe('healthz') === 200, 'the joiner to be healthy')
  await until(() => client.nodes.includes('joiner'), 'the client to hear the joiner')
  const records = (await patientStatus(client, 'joiner')).caches[CHAOS_CACHE]?.records ?? 0
  t.true(records > 0 && records < KEYS.length, `the joiner has a part: ${records}`)

  return {
    cluster,
    client,
    cache,
    count,
    probe,
    until,
    goOn: () => joiner.child.stdin.write('\n'),
    isNotReady: async (): Promise<void> => {
      t.is(await probe('readyz'), 503)
      t.false(saysReady())
    },
    /** The joiner becomes ready, all replicas are the same, and every counter is `n`. */
    endsWith: async (n: number): Promise<void> => {
      await until(saysReady, 'the line ready')
      await until(async () => await probe('readyz') === 200, '/readyz to be 200')
      await outlookOf([...nodes, 'joiner'], node => client.statusOf(node)).settled()
      t.deepEqual(await cache.getMany(KEYS, PATIENT), KEYS.map(() => ({ n })))
    }
  }
}

test.serial('a joiner refuses while its only replica stalls (SPEC R18, R20, R24)', async t => {
  const { cluster, client, cache, count, until, goOn, isNotReady, endsWith } = await midFetch(t)
  await isNotReady()
  cluster.signal('a', 'SIGSTOP')
  goOn()
  await until(async () => {
    const { members } = await patientStatus(client, 'joiner')
    return !members.includes('a') && !client.nodes.includes('a')
  }, 'the holder to be taken for gone')
  // Only the joiner can be asked now. These go on asking until the replica is back.
  const counted = count('meanwhile')
  await sleep(TEMPTED_MS)
  const { held = [] } = (await patientStatus(client, 'joiner')).caches[CHAOS_CACHE] ?? {}
  t.true(held.filter(({ phase }) => phase === 'syncing').length > held.length / 2)
  // A group of the first chunk may be in sync, and answer.
  const reads = await Promise.all(KEYS.map(key => outcomeOf(cache.get(key, BRIEF))))
  t.deepEqual(unrefused(reads).filter(({ value }) => value === undefined), [], 'not found')
  // Copies of the increments that are under way: they count once.
  const copy = (key: string) =>
    outcomeOf(cache.increment(key, 'n', 1, { ...BRIEF, id: 'meanwhile' }))
  await Promise.all(KEYS.map(copy))
  // An attempt that ends with one call leaves all calls of its batch in doubt. So one at a time.
  let tries = 0
  await until(async () => {
    const { changed, message = '' } = await copy(KEYS[tries++ % KEYS.length] as string)
    return changed === 'no' && message.includes('needs an in-sync replica')
  }, 'the joiner to refuse an increment')
  await isNotReady()
  cluster.signal('a', 'SIGCONT')
  await counted
  await endsWith(2)
})

test.serial('a joiner that loses NATS during its fetch is not ready (SPEC R20, R24)', async t => {
  const { cluster, client, cache, count, probe, until, goOn, isNotReady, endsWith } =
    await midFetch(t)
  // The replica stays away for longer than the server: the joiner is healthy, and lacks the rest.
  cluster.signal('a', 'SIGSTOP')
  goOn()
  await cluster.killServer(0)
  await until(async () => await probe('healthz') === 503, 'the joiner to miss its server')
  await sleep(client.timing.failureTimeoutMs + TEMPTED_MS) // the replica is taken for gone first
  await isNotReady()
  const reads = Promise.all(KEYS.map(key => cache.get(key, PATIENT)))
  const counted = count('meanwhile')
  await cluster.startServer(0)
  await until(async () => await probe('healthz') === 200, 'the joiner to have its server')
  await sleep(TEMPTED_MS)
  await isNotReady()
  cluster.signal('a', 'SIGCONT')
  t.false((await reads).includes(undefined), 'not found')
  await counted
  await endsWith(2)
})

test.serial('no majority waits for a joiner that cannot finish its fetch (SPEC R21)', async t => {
  const { count, goOn, isNotReady, endsWith } = await midFetch(t, ['a', 'b'])
  await t.notThrowsAsync(count('meanwhile', { ...PATIENT, ack: 'majority' }))
  await isNotReady()
  goOn()
  await endsWith(2)
})
