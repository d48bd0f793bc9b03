/**
 * More nodes are killed at once than there are replicas. Records without a replica are refused
 * until their loss is declared, the loss is told, and every placement group becomes ready again.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { CHAOS_CACHE, Cluster } from '../../verification/chaos/cluster.js'
import type { Cache } from '../../index.js'
import { defaultSettings } from '../../node/config.js'
import type { CacheStatus } from '../../pubsub/protocol/status.js'
import { waitFor } from '../../verification/testing/support.js'
import { outcomeOf, unrefused } from './support/outcome.js'
import { EVERYWHERE, keysOf, PATIENT, patientClient, patientStatus } from './support/patient.js'
import { settled, startPrograms, type Program } from './support/programs.js'

const KEYS = keysOf(300)
const RECORD = { price: 1 }
/**
 * A node that is only slow must not be taken for gone: placement groups would get more replicas.
 */
const FORGIVING = { failureTimeoutMs: 8000 } as const
const READ_MS = 500
/** Of reads: twice as long as a node asks whether others are there (timing.settleMs). */
const ROUNDS = 6

async function statusAt ({ ask }: Program): Promise<CacheStatus> {
  return (await ask('status')).caches[CHAOS_CACHE] as CacheStatus
}

/** Sets are compared in their order, and a loss may be told in several events. */
const byNumber = (a: number, b: number): number => a - b

/** The placement groups of which these have told a loss: in their status, and by events. */
async function lossesAt (programs: readonly Program[]): Promise<Array<Set<number>>> {
  const statuses = await Promise.all(programs.map(statusAt))
  const events = (await Promise.all(programs.map(({ ask }) => ask('events')))).flat()
  return [new Set(statuses.flatMap(({ lostGroups }) => lostGroups)),
    new Set(events.flatMap(event => event.type === 'data-lost' ? event.groups : []).sort(byNumber))]
}

/** Fills the cache. @returns the keys that those which stay have, and the groups that none has */
async function filled (cache: Cache, all: readonly Program[], staying: readonly Program[]) {
  await Promise.all(KEYS.map(key => cache.put(key, RECORD, EVERYWHERE)))
  await settled(all)
  const kept = new Set<string>()
  const unheld = new Set(Array(defaultSettings.shards).keys())
  for (const program of staying) {
    for await (const { key } of cache.scan({ ...PATIENT, node: program.name })) kept.add(key)
    for (const { group } of (await statusAt(program)).held) unheld.delete(group)
  }
  return { kept, unheld }
}

test.serial('after 3 of 5 die, reads are refused until a loss is told (SPEC R22)', async t => {
  const cluster = await Cluster.start(t, { nodes: [], clients: [] })
  const programs = await startPrograms(t, cluster, ['a', 'b', 'c', 'd', 'e'], {
    replicas: 2,
    timing: () => FORGIVING
  })
  const [left, killed] = [programs.slice(0, 2), programs.slice(2)]
  const client = await patientClient(t, cluster)
  const cache = client.cache(CHAOS_CACHE)
  const { kept, unheld } = await filled(cache, programs, left)
  const orphans = KEYS.filter(key => !kept.has(key))
  t.true(orphans.length > 0 && kept.size > 0)

  await Promise.all(killed.map(program => program.kill()))
  const areRefused = async (): Promise<void> => {
    const reads = await Promise.all([
      Promise.all(orphans.map(key => outcomeOf(cache.get(key, { timeoutMs: READ_MS })))),
      ...left.map(({ ask }) => ask('get', orphans, READ_MS))
    ])
    t.deepEqual(unrefused(reads.flat()), [])
  }
  await waitFor(
    async () => {
      await areRefused()
      const statuses = await Promise.all(left.map(({ ask }) => ask('status')))
      return statuses.every(({ members }) => members.length === left.length)
    },
    'the killed nodes to be taken for gone',
    PATIENT.timeoutMs
  )
  for (let round = 0; round < ROUNDS; round++) await areRefused()
  t.deepEqual(await cache.getMany([...kept], PATIENT), [...kept].map(() => RECORD))
  for (const program of left) t.not((await statusAt(program)).waitsFor, undefined)
  t.deepEqual(await lossesAt(left), [new Set(), new Set()])

  for (const { name } of killed) await client.forget(name, PATIENT)
  await settled(left)
  t.deepEqual(await lossesAt(left), [unheld, unheld])
  t.deepEqual(
    await cache.getMany(KEYS, PATIENT),
    KEYS.map(key => kept.has(key) ? RECORD : undefined)
  )
})

// No heartbeat comes after that sweep, so nothing from outside causes another step.
test.serial('no group stays syncing after all peers expire at once (SPEC R20, R22)', async t => {
  const cluster = await Cluster.start(t, { nodes: [], clients: [] })
  const timing = { ...FORGIVING, memoryLostAfterMs: 2000 }
  const programs = await startPrograms(t, cluster, ['a', 'b', 'c'], {
    replicas: 2,
    inMemory: true,
    timing: () => timing
  })
  const [a, ...peers] = programs
  const client = await patientClient(t, cluster)
  const cache = client.cache(CHAOS_CACHE)
  const { kept } = await filled(cache, programs, [a])
  t.true(kept.size < KEYS.length)

  await Promise.all(peers.map(peer => peer.kill()))
  await patientStatus(client, 'a') // it has read their last heartbeats
  a.signal('SIGSTOP')
  await sleep(timing.failureTimeoutMs + 500) // both are overdue at its next sweep
  a.signal('SIGCONT')
  await settled([a])

  const phases = (await statusAt(a)).held.map(({ phase }) => phase)
  t.deepEqual(phases, Array(defaultSettings.shards).fill('ready'))
  // While it stalled they may have taken writes of any group, also of those it holds (R19).
  const all = new Set(phases.keys())
  t.deepEqual(await lossesAt([a]), [all, all])
  t.deepEqual(
    await a.ask('get', KEYS, PATIENT.timeoutMs),
    KEYS.map(key => ({ code: 'done', value: kept.has(key) ? RECORD : undefined }))
  )
})
