/**
 * Programs with a node inside go on calling while the only nats-server is away. Each node then
 * takes the others for gone, and is the owner of records that it never had. The records were
 * deleted once: an operation on a replica without that delete would go with its ended epoch.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { CHAOS_CACHE, Cluster } from '../../verification/chaos/cluster.js'
import type { Cache } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { unrefused, type Outcome } from './support/outcome.js'
import { EVERYWHERE, keysOf, PATIENT, patientClient } from './support/patient.js'
import { settled, startPrograms, type Program } from './support/programs.js'

const KEYS = keysOf(100)
const AWAY_MS = 5000
const PRICE = 100
const MOMENTS = ['at once', 'alone', 'late', 'back'] as const
const DURABLE = { ack: 'durable', timeoutMs: 1000 } as const

/** The outcomes of one program at one moment, in the order of the keys. */
interface Round {
  readonly tag: string
  readonly reads: readonly Outcome[]
  readonly increments: readonly Outcome[]
  readonly removals: readonly Outcome[]
  readonly updates: readonly Outcome[]
}

async function fill (cache: Cache, key: string, tags: readonly string[]): Promise<void> {
  await cache.put(key, { price: PRICE }, EVERYWHERE)
  await cache.increment(key, 'n', 1, { ...EVERYWHERE, id: crypto.randomUUID() })
  await cache.addToSet(key, 'tags', ['stays', ...tags], EVERYWHERE)
}

async function round (program: Program, moment: typeof MOMENTS[number]): Promise<Round> {
  const tag = `${program.name} ${moment}`
  const [reads, increments, removals, updates] = await Promise.all([
    program.ask('get', KEYS, DURABLE.timeoutMs),
    program.ask('increment', KEYS, DURABLE),
    program.ask('remove', KEYS, tag, DURABLE),
    program.ask('raisePrice', KEYS, DURABLE)
  ])
  return { tag, reads, increments, removals, updates }
}

const isDone = (outcome?: Outcome): boolean => outcome?.code === 'done'
const mayStand = (outcome?: Outcome): boolean => outcome?.changed !== 'no'

/** The ways in which the i-th record contradicts the outcomes of its calls. */
function mistakesOf (record: unknown, i: number, rounds: readonly Round[]): string[] {
  const { n = 0, price = 0, tags = [] } = (record ?? {}) as {
    n?: number,
    price?: number,
    tags?: string[]
  }
  const increments = rounds.map(each => each.increments[i])
  const [least, most] = [increments.filter(isDone).length, increments.filter(mayStand).length]
  const leastPrice = rounds.some(({ updates }) => isDone(updates[i])) ? PRICE + 1 : PRICE
  return [
    ...n - 1 < least || n - 1 > most ? [`${n - 1} increments, not ${least} to ${most}`] : [],
    ...price < leastPrice ? [`the price is ${price}`] : [],
    ...tags.includes('stays') ? [] : ['an element is lost'],
    ...rounds.filter(({ tag, removals }) =>
      tags.includes(tag) ? isDone(removals[i]) : !mayStand(removals[i])
    ).map(({ tag }) => `the removal of "${tag}" did not end as it was told`)
  ].map(mistake => `${KEYS[i]}: ${mistake}`)
}

for (const replicas of [1, 2]) {
  const title = `calls on nodes without their server miss and lose nothing, R = ${replicas}`
  test.serial(`${title} (SPEC R18, R20)`, async t => {
    const cluster = await Cluster.start(t, { nodes: [], clients: [] })
    const names = ['a', 'b', 'c'].slice(0, replicas + 1)
    // With periods that differ, the nodes take each other for gone one by one.
    const timing = (n: number) => ({ heartbeatMs: 500 - 30 * n })
    const programs = await startPrograms(t, cluster, names, { replicas, timing })
    const cache = (await patientClient(t, cluster)).cache(CHAOS_CACHE)
    const tags = names.flatMap(name => MOMENTS.map(moment => `${name} ${moment}`))
    await Promise.all(KEYS.map(key => fill(cache, key, tags)))
    await settled(programs)
    await Promise.all(KEYS.map(key => cache.delete(key, EVERYWHERE)))
    await settled(programs)
    await Promise.all(KEYS.map(key => fill(cache, key, tags)))
    await settled(programs)

    const rounds: Round[] = []
    const callAll = async (moment: typeof MOMENTS[number]): Promise<void> => {
      rounds.push(...await Promise.all(programs.map(program => round(program, moment))))
    }
    await cluster.killServer(0)
    const away = sleep(AWAY_MS)
    await callAll('at once')
    for (const { ask, name } of programs) {
      const isAlone = async () => (await ask('status')).members.length === 1
      await waitFor(isAlone, `${name} to be alone`, PATIENT.timeoutMs)
    }
    await callAll('alone')
    await away
    await callAll('late')
    const cutOff = [...rounds]
    await cluster.startServer(0)
    await callAll('back')
    await settled(programs)

    const answered = unrefused(rounds.flatMap(({ reads }) => reads))
    t.deepEqual(answered.filter(({ value }) => value === undefined), [], 'not found')
    const records = await cache.getMany(KEYS, PATIENT)
    t.deepEqual(records.flatMap((record, i) => mistakesOf(record, i, rounds)), [])
    for (const kind of ['reads', 'increments', 'removals', 'updates'] as const) {
      const outcomes = cutOff.flatMap(each => each[kind])
      t.true(outcomes.some(isDone), `${kind} are done where the record is`)
      t.false(outcomes.every(mayStand), `${kind} are refused where it is not`)
    }
  })
}
