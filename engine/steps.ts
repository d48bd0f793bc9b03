/**
 * Work that grows with a shard is written once, as a generator that yields between its steps. Its
 * caller does all steps at once, or spreads them over turns of the event loop (SPEC B10).
 */
import type { Limits } from './limits.js'
import { turnsOf, type TurnPorts } from './turns.js'

export type Steps<T = void> = Generator<void, T, undefined>

/** Does all steps that are left. */
export function finish<T> (steps: Steps<T>): T {
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
  }
}

/** @param weightOf for how many items one counts. Default: 1 */
export function* eachInSteps<T> (
  items: Iterable<T>,
  { maxItemsPerStep }: Limits,
  visit: (item: T) => unknown,
  weightOf?: (item: T) => number
): Steps {
  let done = 0
  for (const item of items) {
    done += weightOf?.(item) ?? 1
    visit(item)
    if (done < maxItemsPerStep) continue
    done = 0
    yield
  }
}

export function* oneAfterAnother (works: readonly Steps[]): Steps {
  for (const steps of works) yield* steps
}

export interface StepOptions {
  /** Is asked before each step. Default: always. */
  readonly isWanted?: () => boolean
  /** As Turns.runAhead. Default: false. */
  readonly goesAhead?: boolean
  /** Does each step, in the place of Turns.run. `goesAhead` does not count then. */
  readonly inTurn?: <T>(piece: () => T) => Promise<T>
}

/** @returns undefined where the work was wanted no longer. @throws what a step throws */
export async function inTurns<T> (
  steps: Steps<T | undefined>,
  { ports, limits }: { readonly ports: TurnPorts, readonly limits: Limits },
  { isWanted, goesAhead = false, inTurn }: StepOptions = {}
): Promise<T | undefined> {
  const turns = turnsOf(ports)
  const next = () => isWanted?.() === false ? steps.return(undefined) : steps.next()
  for (let count = 1;; count++) {
    const step = await (inTurn?.(next) ?? (goesAhead ? turns.runAhead(next) : turns.run(next)))
    if (step.done === true) return step.value
    if (count % limits.maxStepsPerTurn === 0) await turns.next()
  }
}
