/** A Truth whose clock a test sets. */
import { LoadOracle } from '../../../chaos/work/truth.js'

export class TimedTruth extends LoadOracle {
  atMs = 0

  override get nowMs (): number {
    return this.atMs
  }
}
