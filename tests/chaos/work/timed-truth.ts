/** A Truth whose clock a test sets. */
import { LoadOracle } from '../../../verification/chaos/oracle.js'

export class TimedTruth extends LoadOracle {
  atMs = 0

  override get nowMs (): number {
    return this.atMs
  }
}
