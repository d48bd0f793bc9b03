/** Limits the scrub rate of a cache, for its own rounds and the requests of peers together. */
import { pause } from '../../engine/base/pause.js'
import { ClosedError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Entry } from '../../engine/record/entry.js'
import { bytesOfEntry } from '../../engine/record/entry-size.js'
import { intervals } from '../../engine/timing.js'
import { timeSlicerOf, type SlicerPorts } from '../../engine/turns.js'

/** The fixed cost of an entry, expressed in bytes. */
const ENTRY_BYTES = 128

export class ScrubThrottle {
  isClosed = false
  #owedMs = 0
  #pause: Promise<void> | undefined

  constructor (readonly ports: SlicerPorts, readonly limits: Limits) {}

  count (entry: Entry): void {
    this.countBytes(ENTRY_BYTES + bytesOfEntry(entry))
  }

  countBytes (bytes: number): void {
    this.#owedMs += bytes / this.limits.maxScrubBytesPerMs
  }

  /**
   * Runs a step behind all other work, after any pause that the rate requires. @throws ClosedError
   */
  readonly inTurn = async <T>(step: () => T): Promise<T> => {
    if (this.#owedMs >= intervals.scrubRestMs && !this.isClosed) {
      const pauseMs = Math.ceil(this.#owedMs)
      await (this.#pause ??= pause(this.ports.timers, pauseMs).then(() => {
        this.#owedMs -= pauseMs
        this.#pause = undefined
      }))
    }
    return await timeSlicerOf(this.ports).run(() => {
      if (this.isClosed) throw new ClosedError('node')
      return step()
    })
  }
}
