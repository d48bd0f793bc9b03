/** One run of a world with programs of others, and the promise that is theirs to check. */
import type { Fields } from '../../engine/base/values.js'
import { notConverged } from '../checkers/convergence.js'
import { finalRecords } from '../checkers/truth.js'
import type { Guests } from '../guests.js'
import type { Plan } from '../plan/plan.js'
import { stackOf, Violation } from '../violation.js'
import { World } from '../world/world.js'
import { Trace } from './trace.js'

const CHECK_EVERY_MS = 250

/** @returns the promise that was broken, in words; undefined when all held */
export async function runPrograms (
  plan: Plan,
  guestsOf: (world: World) => Guests,
  check: (records: ReadonlyMap<string, Fields>) => string | undefined
): Promise<string | undefined> {
  const world = new World(plan, new Trace(0), guestsOf)
  const { scheduler } = world
  const rejected = (reason: unknown): void =>
    world.fail('no promise is left to fail', stackOf(reason))
  process.on('unhandledRejection', rejected)
  try {
    await scheduler.run(() => scheduler.nowMs >= plan.safetyMs)
    world.heal()
    const deadlineMs = scheduler.nowMs + plan.settleMs
    for (;;) {
      const untilMs = scheduler.nowMs + CHECK_EVERY_MS
      await scheduler.run(() => scheduler.nowMs >= untilMs)
      const problem = problemOf(world, plan, check)
      if (problem === undefined || scheduler.nowMs >= deadlineMs) return problem
    }
  } catch (error) {
    if (error instanceof Violation) return error.message
    throw error
  } finally {
    process.off('unhandledRejection', rejected)
  }
}

function problemOf (
  world: World,
  { clusters }: Plan,
  check: (records: ReadonlyMap<string, Fields>) => string | undefined
): string | undefined {
  for (const { name, caches } of clusters) {
    for (const cache of Object.keys(caches)) {
      const nodes = world.nodesOf(name)
      const difference = notConverged(nodes, cache)
      if (difference !== null) return `the cluster does not come to rest: ${difference}`
      const records = finalRecords(world.model, `${name}/${cache}`, nodes, cache)
      try {
        const problem = check(records)
        if (problem !== undefined) return problem
      } catch (error) {
        return `the check threw ${stackOf(error)}`
      }
    }
  }
  return undefined
}
