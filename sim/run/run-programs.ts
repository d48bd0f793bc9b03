/**
 * One run of a world with programs of others. It goes on until programs and records are at rest: a
 * promise that holds right after the faults may be broken by work that is still to come.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Fields } from '../../engine/base/values.js'
import { watchMemberHeartbeats } from '../checkers/member-heartbeats.js'
import { notConverged } from '../checkers/convergence.js'
import { heldShards } from '../checkers/shard-contents.js'
import { finalRecords } from '../checkers/truth.js'
import type { Guests, GuestWatch } from '../guests.js'
import type { Plan } from '../plan/plan.js'
import { CACHE, CLUSTER } from '../plan/programs.js'
import { stackOf, Violation } from '../violation.js'
import { giveUpDestroyed, OPERATOR_MS } from '../world/operator.js'
import { World } from '../world/world.js'
import { Trace } from './trace.js'

/** Programs that do nothing for so long, beside records that stay the same, are at rest. */
const QUIET_MS = 5000
/** While records expire, replicas are the same only now and then. */
const LOOK_MS = 10

export type ProgramsEnd =
  | { readonly problem: string }
  | {
    readonly records: ReadonlyMap<string, Fields>,
    readonly wasWritten: boolean,
    readonly unfinished?: string
  }

/** @returns the final records, or what went wrong before there were any */
export async function runPrograms (
  plan: Plan,
  leastSettleMs: number,
  watch: GuestWatch,
  guestsOf: (world: World) => Guests
): Promise<ProgramsEnd> {
  const world = new World(plan, new Trace(0), guestsOf)
  const { scheduler } = world
  const endAfter = async (forMs: number): Promise<ProgramsEnd> => {
    const untilMs = scheduler.nowMs + forMs
    await scheduler.run(() => scheduler.nowMs >= untilMs)
    return endOf(world)
  }
  const rejected = (reason: unknown): void =>
    world.fail('no promise may reject unhandled', stackOf(reason))
  process.on('unhandledRejection', rejected)
  const stopCounting = watchMemberHeartbeats()
  try {
    await scheduler.run(() => scheduler.nowMs >= plan.safetyMs)
    world.heal()
    const deadlineMs = scheduler.nowMs + plan.settleMs
    let end = await endAfter(leastSettleMs - QUIET_MS)
    let doings = watch.take()
    while (scheduler.nowMs < deadlineMs) {
      const before = end
      if (scheduler.nowMs >= plan.safetyMs + OPERATOR_MS) giveUpDestroyed(world.nodesOf(CLUSTER))
      end = await endAfter(QUIET_MS)
      doings = watch.take()
      const isIdle = (doings.unrest ?? doings.work) === undefined
      if (isIdle && 'records' in end && isDeepStrictEqual(end, before)) return end
    }
    const late = `${plan.settleMs} ms after the faults (settleMs)`
    if (doings.unrest !== undefined) return { problem: `${late} ${doings.unrest}` }
    const lastMs = scheduler.nowMs + QUIET_MS
    while ('problem' in end && scheduler.nowMs < lastMs) end = await endAfter(LOOK_MS)
    if ('problem' in end) return { problem: `${late}, replicas still differ: ${end.problem}` }
    return { ...end, unfinished: `${late}, ${doings.work ?? 'records still change'}` }
  } catch (error) {
    return { problem: error instanceof Violation ? error.message : stackOf(error) }
  } finally {
    stopCounting()
    process.off('unhandledRejection', rejected)
  }
}

function endOf (world: World): ProgramsEnd {
  const nodes = world.nodesOf(CLUSTER)
  const problem = notConverged(nodes, CACHE)
  if (problem !== null) return { problem }
  const shards = nodes.flatMap((
    { inside }
  ) => [...heldShards(inside?.replicas.get(CACHE)?.replicator.shards)])
  return {
    records: finalRecords(world.model, `${CLUSTER}/${CACHE}`, nodes, CACHE),
    wasWritten: shards.some(({ known }) => known.size > 0)
  }
}
