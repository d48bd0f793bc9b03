/**
 * Worlds in which one node is out of touch for longer than the failure timeout, and all other nodes
 * die around the moment of its return. It has missed records that two stores have, and must not say
 * "not found" of them (SPEC R19). These are no mix: beside a cut, which most seeds draw, a side may
 * say just that.
 */
import { SimRandom } from '../random.js'
import type { Fault, Plan } from './plan.js'
import { planFor } from './scenario.js'

const AWAY = 'n1'

export function outagePlanOf (seed: number): Plan {
  const random = new SimRandom(seed).fork('outage')
  const others = ['n2', 'n3', 'n4'].slice(0, random.int(2, 3))
  const atMs = random.between(1500, 2000)
  const forMs = random.between(900, 1800)
  // Before it is back, between their first heartbeat and the exchange, or during the exchange.
  const deathsMs = atMs + forMs +
    random.pick([random.between(-300, 0), random.between(0, 30), random.between(0, 200)])
  const spreadMs = random.pick([0, 20, 200])
  const spares = random.chance(0.3) ? ['s1'] : []
  const joins = spares.map((machine): Fault => ({ kind: 'join', atMs, forMs: 5500, machine }))
  const deaths = [...others, ...spares].flatMap(machine =>
    deathOf(random, machine, deathsMs + random.between(0, spreadMs))
  )
  return planFor({
    seed,
    nodes: [AWAY, ...others],
    spares,
    clients: ['c1'],
    shape: { shards: 8, groups: 4, replicas: random.pick([2, 3]) },
    writes: [{ kind: 'stored', host: 'c1' }],
    losesHints: false,
    faults: [...outageOf(random, atMs, forMs), ...joins, ...deaths]
  })
}

/** The connection breaks, or the process stands still, or both: then it wakes to old heartbeats. */
function outageOf (random: SimRandom, atMs: number, forMs: number): Fault[] {
  const machine = AWAY
  const pause: Fault = { kind: 'pause', atMs, forMs, machine, isSuspension: random.chance(0.3) }
  const silentMs = random.pick([0, random.between(0, forMs - 20)])
  const heardMs = random.between(0, 400)
  return random.pick<Fault[]>([
    [{ kind: 'break', atMs, silentMs, forMs: forMs - silentMs, machine }],
    [pause],
    [pause, {
      kind: 'break',
      atMs: atMs + heardMs,
      silentMs: forMs - heardMs + 20,
      forMs: 10,
      machine,
      keepsArrived: true
    }]
  ])
}

/** It is killed, perhaps not for the first time, or it is closed. */
function deathOf (random: SimRandom, machine: string, atMs: number): Fault[] {
  const forMs = random.between(100, 3000)
  const crash: Fault = { kind: 'crash', atMs, forMs, machine, disk: 'kept' }
  const before: Fault = { ...crash, atMs: atMs - random.between(200, 500), forMs: 10 }
  return random.pick<Fault[]>([[crash], [crash], [before, crash], [{
    kind: 'leave',
    atMs,
    forMs,
    machine
  }]])
}
