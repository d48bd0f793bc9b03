/**
 * Runs one world with users' programs until the programs and the records are at rest. An invariant
 * that holds right after the faults may still be broken by later work.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Fields } from '../../engine/base/values.js'
import { watchMemberHeartbeats } from '../checkers/member-heartbeats.js'
import { notConverged } from '../checkers/convergence.js'
import { heldShards } from '../checkers/shard-contents.js'
import { finalRecords } from '../checkers/truth.js'
import type { CustomPrograms, ProgramWatch } from '../guests.js'
import type { Plan } from '../plan/plan.js'
import { CACHE, CLUSTER } from '../plan/programs.js'
import { stackOf, Violation } from '../violation.js'
import { giveUpDestroyed, OPERATOR_MS } from '../world/operator.js'
import { World } from '../world/world.js'
import { Trace } from './trace.js'

/** The world is at rest if the programs do nothing and the records stay the same for this long. */
const QUIET_MS = 5000
/** While records expire, the replicas are equal only for moments, so they are checked often. */
const CHECK_EVERY_MS = 10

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
  watch: ProgramWatch,
  programsOf: (world: World) => CustomPrograms
): Promise<ProgramsEnd> {
  const world = new World(plan, new Trace(0), programsOf)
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
    let activity = watch.take()
    while (scheduler.nowMs < deadlineMs) {
      const before = end
      if (scheduler.nowMs >= plan.safetyMs + OPERATOR_MS) giveUpDestroyed(world.nodesOf(CLUSTER))
      end = await endAfter(QUIET_MS)
      activity = watch.take()
      const isIdle = (activity.unrest ?? activity.work) === undefined
      if (isIdle && 'records' in end && isDeepStrictEqual(end, before)) return end
    }
    const late = `${plan.settleMs} ms after the faults (settleMs)`
    if (activity.unrest !== undefined) return { problem: `${late} ${activity.unrest}` }
    const lastMs = scheduler.nowMs + QUIET_MS
    while ('problem' in end && scheduler.nowMs < lastMs) end = await endAfter(CHECK_EVERY_MS)
    if ('problem' in end) return { problem: `${late}, replicas still differ: ${end.problem}` }
    return { ...end, unfinished: `${late}, ${activity.work ?? 'records still change'}` }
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
