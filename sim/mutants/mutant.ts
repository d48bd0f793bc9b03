/**
 * A mutant is a bug that the product could have, planted for the duration of a run. A simulation
 * that misses the planted bug would miss the real one too.
 *
 * Mutants replace public methods of product classes, or the answers of ports. The product has no
 * switches for them.
 */

import type { Undo } from '../patch.js'

export interface Mutant {
  readonly name: string
  /** What the product does wrong with this mutant, in a few words. */
  readonly breaks: string
  /** The simulation must find the mutant within this many seeds. */
  readonly seeds: number
  /**
   * The first seed to try, which is the one that last found the mutant. A change in the order of
   * messages changes which seeds find it, so the following seeds are tried as well. Default: 1.
   */
  readonly from?: number
  /** Plants the bug. A mutant that keeps state starts with empty state each time. */
  readonly plant: () => Undo
}

export function undoAll (...undos: readonly Undo[]): Undo {
  return () => {
    for (const undo of undos) undo()
  }
}
