/**
 * A lost hint delays a change by at most five heartbeats (SPEC C6), also while its placement group
 * keeps changing. This is tried at the end of a run, when no other fault lasts: from then on no
 * hint arrives, and records are written faster than heartbeats come. Each record has to reach every
 * consumer group in time. The commits of these may let a takeover begin (SPEC E29). A group that is
 * busy with its copies has a heartbeat more, for as long as it is given records in each.
 */
import type { SimNetwork } from '../network/network.js'
import type { Plan } from '../plan/plan.js'
import { subjectsOf } from '../../replication/messages/subjects.js'
import type { Coverage } from '../run/coverage.js'
import type { SimRandom } from '../random.js'
import type { Scheduler } from '../world/scheduler.js'
import type { Host, Surroundings } from '../world/surroundings.js'
import { Violation } from '../violation.js'
import type { ConsumerGroup } from '../workloads/consumer.js'
import { Writer } from '../workloads/writer.js'

const ROUNDS = 12
const HEARTBEATS = 5
/** From the write to all replicas, and from the answer to the consumer. */
const ON_ITS_WAY_MS = 60

export interface Deaf extends Surroundings {
  readonly scheduler: Scheduler
  readonly network: SimNetwork
  readonly consumers: readonly ConsumerGroup[]
  readonly coverage: Coverage
  readonly heartbeatMs: number
  nodesOf(cluster: string): readonly Host[]
}

/** @returns the time by which all of it is decided; the caller lets time pass until then */
export function loseHints (world: Deaf, plan: Plan, random: SimRandom): number {
  const hints = plan.clusters.flatMap(({ name, caches }) =>
    Object.keys(caches).map(cache => subjectsOf(name).hints(cache, ''))
  )
  world.network.loses = subject => hints.some(start => subject.startsWith(start))
  const { scheduler, heartbeatMs } = world
  const before = world.coverage.takeovers
  for (let round = 0; round < ROUNDS; round++) {
    scheduler.after(round * heartbeatMs * 0.6, 'write without a hint', () => {
      for (const place of new Set(world.consumers.map(({ deliveries }) => deliveries.place))) {
        write(world, plan, random, place, round, () => world.coverage.takeovers > before)
      }
    })
  }
  return scheduler.nowMs + heartbeatMs * (ROUNDS + HEARTBEATS + 1)
}

function write (
  world: Deaf,
  plan: Plan,
  random: SimRandom,
  place: string,
  round: number,
  hasCopies: () => boolean
): void {
  const [cluster = '', cache = ''] = place.split('/')
  const replicas = plan.clusters.find(({ name }) => name === cluster)?.caches[cache]?.replicas ?? 1
  const host = random.pick(world.nodesOf(cluster))
  const writer = new Writer(world, host, random, {
    cache,
    replicas,
    concerns: ['buffered'],
    timeoutMs: 1000
  })
  const key = `${cluster}.${cache}.hintless.${round}`
  const startMs = world.scheduler.nowMs
  host.process?.enter(() => {
    void writer.write({ key, fields: ['a'], order: 0 }).then(op => {
      if (op?.outcome !== 'acked') return
      const lookAt = (atMs: number, given: readonly number[] = []): unknown =>
        world.scheduler.at(atMs, `${key} is known`, () => {
          const all = world.consumers.map(({ deliveries }) => deliveries)
          const late = all.filter(it =>
            it.place === place && it.missing(new Map([[key, { a: op.value }]])) !== null
          )
          const deaf = late.find(it => !hasCopies() || it.count === given[all.indexOf(it)])
          if (deaf !== undefined) {
            throw new Violation(
              'a lost hint delays a change by at most five heartbeats',
              `group ${deaf.group} has not heard of ${key}, written on ${host.name} at ${
                startMs.toFixed(1)
              }`
            )
          }
          if (late.length > 0) lookAt(atMs + world.heartbeatMs, all.map(({ count }) => count))
        })
      lookAt(startMs + world.heartbeatMs * HEARTBEATS + ON_ITS_WAY_MS)
    })
  })
}
