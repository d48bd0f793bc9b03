/** Bounds how fast a cache is scrubbed, for its own rounds and the questions of peers together. */
import { pause } from '../../engine/base/pause.js'
import { ClosedError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Entry } from '../../engine/record/entry.js'
import { bytesOfEntry } from '../../engine/record/entry-size.js'
import { intervals } from '../../engine/timing.js'
import { turnsOf, type TurnPorts } from '../../engine/turns.js'

/** An entry takes as long as so many of its bytes. */
const ENTRY_BYTES = 128

export class ScrubPace {
  isClosed = false
  #owedMs = 0
  #rest: Promise<void> | undefined

  constructor (readonly ports: TurnPorts, readonly limits: Limits) {}

  count (entry: Entry): void {
    this.countBytes(ENTRY_BYTES + bytesOfEntry(entry))
  }

  countBytes (bytes: number): void {
    this.#owedMs += bytes / this.limits.maxScrubBytesPerMs
  }

  /** Does a piece behind all other work, after the rest that is owed. @throws ClosedError */
  readonly inTurn = async <T>(piece: () => T): Promise<T> => {
    if (this.#owedMs >= intervals.scrubRestMs && !this.isClosed) {
      const restMs = Math.ceil(this.#owedMs)
      await (this.#rest ??= pause(this.ports.timers, restMs).then(() => {
        this.#owedMs -= restMs
        this.#rest = undefined
      }))
    }
    return await turnsOf(this.ports).run(() => {
      if (this.isClosed) throw new ClosedError('node')
      return piece()
    })
  }
}
