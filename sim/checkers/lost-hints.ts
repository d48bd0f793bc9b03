/**
 * A lost hint delays a change by at most five heartbeats (SPEC C6), even while its placement group
 * keeps changing.
 *
 * This is tested at the end of a run, when all other faults are over. From then on every hint is
 * dropped, and records are written more often than heartbeats are sent. Each record must reach
 * every consumer group in time. The commits of these groups may trigger a writer compaction (SPEC
 * E29), which makes them read records again. A group that is busy with those gets one more
 * heartbeat, for as long as it receives records in each interval.
 */
import type { SimNetwork } from '../network/network.js'
import type { Plan } from '../plan/plan.js'
import { subjectsOf } from '../../replication/messages/subjects.js'
import type { Coverage } from '../run/coverage.js'
import type { SimRandom } from '../random.js'
import type { Scheduler } from '../world/scheduler.js'
import type { Host, Environment } from '../world/surroundings.js'
import { Violation } from '../violation.js'
import type { ConsumerGroup } from '../workloads/consumer.js'
import { Writer } from '../workloads/writer.js'

const ROUNDS = 12
const MAX_HEARTBEATS = 5
/** Allows for the time from the write to all replicas, and from the answer to the consumer. */
const TRANSIT_MS = 60

export interface HintlessWorld extends Environment {
  readonly scheduler: Scheduler
  readonly network: SimNetwork
  readonly consumers: readonly ConsumerGroup[]
  readonly coverage: Coverage
  readonly heartbeatMs: number
  nodesOf(cluster: string): readonly Host[]
}

/** @returns the virtual time by which all checks have run; the caller runs the world until then */
export function loseHints (world: HintlessWorld, plan: Plan, random: SimRandom): number {
  const hints = plan.clusters.flatMap(({ name, caches }) =>
    Object.keys(caches).map(cache => subjectsOf(name).hints(cache, ''))
  )
  world.network.loses = subject => hints.some(start => subject.startsWith(start))
  const { scheduler, heartbeatMs } = world
  const before = world.coverage.takeovers
  for (let round = 0; round < ROUNDS; round++) {
    scheduler.after(round * heartbeatMs * 0.6, 'write without a hint', () => {
      for (const place of new Set(world.consumers.map(({ deliveries }) => deliveries.place))) {
        writeWithoutHint(world, plan, random, place, round, () => world.coverage.takeovers > before)
      }
    })
  }
  return scheduler.nowMs + heartbeatMs * (ROUNDS + MAX_HEARTBEATS + 1)
}

function writeWithoutHint (
  world: HintlessWorld,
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
      const checkAt = (atMs: number, given: readonly number[] = []): unknown =>
        world.scheduler.at(atMs, `${key} is known`, () => {
          const all = world.consumers.map(({ deliveries }) => deliveries)
          const late = all.filter(it =>
            it.place === place && it.missing(new Map([[key, { a: op.value }]])) !== null
          )
          const overdue = late.find(it => !hasCopies() || it.count === given[all.indexOf(it)])
          if (overdue !== undefined) {
            throw new Violation(
              'a lost hint delays a change by at most five heartbeats',
              `group ${overdue.group} has not heard of ${key}, written on ${host.name} at ${
                startMs.toFixed(1)
              }`
            )
          }
          if (late.length > 0) checkAt(atMs + world.heartbeatMs, all.map(({ count }) => count))
        })
      checkAt(startMs + world.heartbeatMs * MAX_HEARTBEATS + TRANSIT_MS)
    })
  })
}
