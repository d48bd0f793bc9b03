/** A Truth whose clock a test sets. */
import { Truth } from '../../../chaos/work/truth.js'

export class TimedTruth extends Truth {
  atMs = 0

  override get nowMs (): number {
    return this.atMs
  }
}
