/**
 * One run of a world with programs of others. They get all the time to settle that the plan has: a
 * promise that holds right after the faults may be broken by work that is still to come.
 */
import { isDeepStrictEqual } from 'node:util'
import type { Fields } from '../../engine/base/values.js'
import { notConverged } from '../checkers/convergence.js'
import { heldShards } from '../checkers/shard-contents.js'
import { finalRecords } from '../checkers/truth.js'
import type { Guests } from '../guests.js'
import type { Plan } from '../plan/plan.js'
import { CACHE, CLUSTER } from '../plan/programs.js'
import { stackOf, Violation } from '../violation.js'
import { World } from '../world/world.js'
import { Trace } from './trace.js'

/** Records that are the same after so long are at rest. */
const QUIET_MS = 5000
/** Records may expire late: so many times as long is waited for a rest. */
const MOST_LOOKS = 4

export type ProgramsEnd =
  | { readonly problem: string }
  | { readonly records: ReadonlyMap<string, Fields>, readonly wasWritten: boolean }

/** @returns the final records, or what went wrong before there were any */
export async function runPrograms (
  plan: Plan,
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
    world.fail('no promise is left to fail', stackOf(reason))
  process.on('unhandledRejection', rejected)
  try {
    await scheduler.run(() => scheduler.nowMs >= plan.safetyMs)
    world.heal()
    let before = await endAfter(plan.settleMs - QUIET_MS)
    for (let look = 0; look < MOST_LOOKS; look++) {
      const now = await endAfter(QUIET_MS)
      if ('records' in now && isDeepStrictEqual(now, before)) return now
      before = now
    }
    const why = 'problem' in before ? before.problem : 'records still change'
    return { problem: `the cluster does not come to rest: ${why}; writers have to heed isOver()` }
  } catch (error) {
    if (error instanceof Violation) return { problem: error.message }
    throw error
  } finally {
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
