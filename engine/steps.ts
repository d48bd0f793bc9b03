/**
 * Steps. Work that grows with the size of a shard is written once, as a generator that yields
 * between steps. The caller either runs all steps at once, or spreads them over time slices (SPEC
 * B10).
 */
import type { Limits } from './limits.js'
import { timeSlicerOf, type SlicerPorts } from './turns.js'

export type Steps<T = void> = Generator<void, T, undefined>

/** Runs all remaining steps at once. */
export function finish<T> (steps: Steps<T>): T {
  for (;;) {
    const step = steps.next()
    if (step.done === true) return step.value
  }
}

/** @param weightOf how many items one item counts as. Default: 1 */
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

export function* inSequence (works: readonly Steps[]): Steps {
  for (const steps of works) yield* steps
}

export interface StepOptions {
  /** Checked before each step. If it returns false, the work is abandoned. */
  readonly isWanted?: () => boolean
  /** Whether the steps run with priority (`TimeSlicer.runWithPriority`). Default: false. */
  readonly hasPriority?: boolean
  /** Runs each step instead of `TimeSlicer.run`. If this is set, `hasPriority` is ignored. */
  readonly inTurn?: <T>(chunk: () => T) => Promise<T>
}

/**
 * Runs steps spread over time slices.
 * @returns undefined if the work was abandoned
 * @throws whatever a step throws
 */
export async function runInSlices<T> (
  steps: Steps<T | undefined>,
  { ports, limits }: { readonly ports: SlicerPorts, readonly limits: Limits },
  { isWanted, hasPriority = false, inTurn }: StepOptions = {}
): Promise<T | undefined> {
  const slicer = timeSlicerOf(ports)
  const next = () => isWanted?.() === false ? steps.return(undefined) : steps.next()
  for (let count = 1;; count++) {
    const step = await (inTurn?.(next) ?? (hasPriority ? slicer.runWithPriority(next) : slicer.run(next)))
    if (step.done === true) return step.value
    if (count % limits.maxStepsPerTurn === 0) await slicer.next()
  }
}
