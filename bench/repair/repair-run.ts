/** Each part of the repair benchmark is given this, and adds its results to it. */
import type { Target } from '../measure.js'

export interface RepairRun {
  /** Small sizes, which show that the part works. */
  readonly quick: boolean
  /** Those that have no bound. */
  readonly figures: Record<string, number>
  readonly targets: Target[]
}
