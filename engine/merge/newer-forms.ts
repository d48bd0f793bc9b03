/**
 * Tracks the entry of a newer release that blocks a shard, and throttles the reports about it. A
 * busy shard may refuse such an entry hundreds of times a second. So it is reported at once and
 * then once a minute, with the number of updates refused since.
 *
 * The shard is blocked until its log gets past the entry, because the node was upgraded or the
 * entry arrives as superseded. It also stops counting as blocked if the entry is not seen again for
 * two minutes, since a peer is asked for the shard every minute.
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import type { NewerForm, NewerReleaseError } from '../errors.js'
import type { EngineEvent } from '../events.js'
import type { Limits } from '../limits.js'
import { intervals, blockedMemoryMs } from '../timing.js'
import { LazyMap } from '../lazy-collections.js'

interface ReportState {
  at: number
  updates: number
}

export class NewerReleaseTracker {
  readonly #maxCodes: number
  readonly #reported = new LazyMap<number, ReportState>()
  #last: NewerForm | null = null
  /** When the entry was last refused, in version units. */
  #refusedAt = -Infinity

  constructor ({ maxUnknownCodes }: Limits) {
    this.#maxCodes = maxUnknownCodes
  }

  /**
   * Records a refusal.
   * @param now the time in version units
   * @returns the event, if a report is due
   */
  note (shard: number, error: NewerReleaseError, now: number): EngineEvent | null {
    const { form } = error
    this.#last = form
    this.#refusedAt = now
    const reported = this.#reportOf(form.code ?? -1)
    reported.updates++
    if (now < reported.at + intervals.newerReleaseToldMs * VERSION_UNITS_PER_MS) return null
    const { updates } = reported
    reported.at = now
    reported.updates = 0
    return { type: 'newer-release', shard, ...form, detail: error.message, updates }
  }

  #reportOf (code: number): ReportState {
    const known = this.#reported.get(code)
    if (known !== undefined) return known
    const reported = this.#reported.size < this.#maxCodes
      ? { at: -Infinity, updates: 0 }
      : [...this.#reported.values()][0] as ReportState
    if (this.#reported.size < this.#maxCodes) this.#reported.set(code, reported)
    return reported
  }

  /**
   * The last unreadable entry, if it still blocks the shard.
   * @param end gives the next clock of an incarnation
   * @param now the time in version units
   */
  standing (end: (incarnation: number) => number, now: number): NewerForm | null {
    if (this.#last === null) return null
    const isPast = end(this.#last.incarnation) > this.#last.clock
    const isOld = now > this.#refusedAt + blockedMemoryMs() * VERSION_UNITS_PER_MS
    if (isPast || isOld) this.#last = null
    return this.#last
  }
}
