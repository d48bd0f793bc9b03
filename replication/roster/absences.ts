/**
 * Tracks how long stores have been absent. Roster.age acts when their time is up. An offline store,
 * whose node runs without the cache, is not absent, because its data is still there.
 *
 * The absences of a node that keeps crashing add up, so that it is not waited for forever. The time
 * between them does not count. If a store has served in between, its absence starts from zero,
 * because it may be the only one with the writes that it accepted then (SPEC R22).
 */
import type { Clock } from '../../engine/ports.js'
import { intervals, type Timing } from '../../engine/timing.js'
import type { NodeStore } from './node-stores.js'

interface Absence {
  /**
   * The start of the absence on the monotonic clock, moved forward by the time that the store was
   * present.
   */
  readonly sinceMs: number
  /** When the store returned, if it is present but not ready yet. */
  backMs: number | undefined
}

export class Absences {
  readonly #clock: Clock
  readonly #timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>
  /** By store id, for stores that are absent or were recently. */
  readonly #absences = new Map<string, Absence>()

  constructor (clock: Clock, timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>) {
    this.#clock = clock
    this.#timing = timing
  }

  /** Forgets the stores that are no longer known. */
  keep (known: { has(id: string): boolean }): void {
    for (const id of this.#absences.keys()) if (!known.has(id)) this.#absences.delete(id)
  }

  /**
   * Call this when a store in view is ready for a placement group. Its next absence starts from
   * zero.
   */
  serves (id: string): void {
    this.#absences.delete(id)
  }

  isThere (id: string): void {
    const absence = this.#absences.get(id)
    if (absence !== undefined) absence.backMs ??= this.#clock.monotonicMs()
  }

  isAway (id: string): void {
    const nowMs = this.#clock.monotonicMs()
    const { sinceMs = nowMs, backMs = nowMs } = this.#absences.get(id) ?? {}
    const thereMs = nowMs - backMs
    this.#absences.set(id, {
      sinceMs: thereMs > intervals.backForGoodMs ? nowMs : Math.min(nowMs, sinceMs + thereMs),
      backMs: undefined
    })
  }

  /** Discounts a period in which this node itself was cut off. */
  wasCutOff (forMs: number): void {
    const nowMs = this.#clock.monotonicMs()
    for (const [id, { sinceMs, backMs }] of this.#absences) {
      this.#absences.set(id, { sinceMs: Math.min(nowMs, sinceMs + forMs), backMs })
    }
  }

  /** The time that an absent store has left to return. */
  leftMs ({ id, durable }: NodeStore): number {
    const { diskLostAfterMs, memoryLostAfterMs } = this.#timing
    const nowMs = this.#clock.monotonicMs()
    return (this.#absences.get(id)?.sinceMs ?? nowMs) +
      (durable ? diskLostAfterMs : memoryLostAfterMs) -
      nowMs
  }
}
