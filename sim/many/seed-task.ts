/** The messages between the pool and its processes, and the work that a process does for each. */
import { mutantNamed } from '../mutants/mutants.js'
import { planOf } from '../plan/swarm.js'
import { runPlan } from '../run/run-seed.js'

export interface SeedTask {
  readonly seed: number
  readonly safetyMs: number
  /** The name of the planted bug to run it with. */
  readonly mutant?: string
}

export interface SeedOutcome {
  readonly events: number
  readonly virtualMs: number
  readonly writes: number
  readonly hash: string
  /** How often each path was taken (see Coverage). */
  readonly paths: ReadonlyArray<readonly [path: string, count: number]>
  readonly violation: { readonly invariant: string, readonly detail: string } | null
}

/** A mutant patches classes for the whole process until the run has ended. */
export async function runTask ({ seed, safetyMs, mutant }: SeedTask): Promise<SeedOutcome> {
  const undo = mutant === undefined ? undefined : mutantNamed(mutant).plant()
  try {
    const { events, virtualMs, writes, hash, coverage, violation } = await runPlan(
      planOf(seed, safetyMs)
    )
    return {
      events,
      virtualMs,
      writes,
      hash,
      paths: [...coverage.counts],
      violation: violation === undefined
        ? null
        : { invariant: violation.invariant, detail: violation.detail }
    }
  } finally {
    undo?.()
  }
}
