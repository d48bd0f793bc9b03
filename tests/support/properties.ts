/**
 * Random tests. Each logs its seed, and stops drawing cases when its time budget is spent, so that
 * a slow machine checks fewer cases instead of taking longer. MILLPOND_SEED repeats a run, and
 * MILLPOND_PATH leads straight to the shrunk counterexample of a property.
 */
import type { ExecutionContext } from 'ava'
import * as fc from 'fast-check'
import { describeSeed, pickSeed } from './ports.js'
import { IS_THOROUGH } from './thorough.js'

/** A repeated run has time to reach the case that failed, and to shrink it. */
const BUDGET_MS = IS_THOROUGH || process.env['MILLPOND_SEED'] !== undefined ? 90_000 : 1500

function logSeed (t: ExecutionContext): number {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  return seed
}

/** Up to `most` consecutive seeds, as many as fit into the budget, and at least one. */
export function* seedsWithinBudget (t: ExecutionContext, most: number): Generator<number> {
  const first = logSeed(t)
  const endMs = performance.now() + BUDGET_MS
  for (let i = 0; i < most && (i === 0 || performance.now() < endMs); i++) yield (first + i) >>> 0
}

/** The parameters of fast-check for up to `numRuns` cases, as many as fit into the budget. */
export function runsWithinBudget (t: ExecutionContext, numRuns: number) {
  // fast-check's seeds have a sign.
  return { seed: logSeed(t) | 0, numRuns, plugins: [fc.interruptAfterTimeLimit(BUDGET_MS)] }
}

/**
 * Fails the test when the property has a counterexample. `file` is the test's own, relative to the
 * repository.
 */
export async function assertProperty<T> (
  t: ExecutionContext,
  file: string,
  property: fc.Property<T>,
  numRuns: number
): Promise<void> {
  const path = process.env['MILLPOND_PATH'] ?? ''
  const runs = runsWithinBudget(t, numRuns)
  await t.notThrowsAsync(
    fc.assert(property, { ...runs, ...path !== '' && { path } }),
    `to repeat it: MILLPOND_SEED=${runs.seed >>> 0} MILLPOND_PATH=<the path below> ` +
      `npm run test:only -- ${file} --match '${t.title}'`
  )
}
