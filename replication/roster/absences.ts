/**
 * How long stores have been away; Roster.age says what follows once their time is up. A store whose
 * node runs without its cache is not away, for the data is there (roster.ts).
 *
 * The absences of a node that crashes again and again add up, so that it is not waited for without
 * end. The time between them never counts. A store that served meanwhile begins anew: it may be the
 * only one with what it took then (SPEC R22).
 */
import type { Clock } from '../../engine/ports.js'
import { intervals, type Timing } from '../../engine/timing.js'
import type { NodeStore } from './node-stores.js'

interface Absence {
  /** On the monotonic clock; later by the times in which the store was there. */
  readonly sinceMs: number
  /** There again since then, and not ready so far. */
  backMs: number | undefined
}

export class Absences {
  readonly #clock: Clock
  readonly #timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>
  /** Of stores that are away, or were a while ago. */
  readonly #absences = new Map<string, Absence>()

  constructor (clock: Clock, timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>) {
    this.#clock = clock
    this.#timing = timing
  }

  /** Forgets the stores that are known no longer. */
  keep (known: { has(id: string): boolean }): void {
    for (const id of this.#absences.keys()) if (!known.has(id)) this.#absences.delete(id)
  }

  /** A store in view is ready for a placement group: its next absence is a new one. */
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

  /** For so long this node could hear nobody: that was no absence. */
  wasCutOff (forMs: number): void {
    const nowMs = this.#clock.monotonicMs()
    for (const [id, { sinceMs, backMs }] of this.#absences) {
      this.#absences.set(id, { sinceMs: Math.min(nowMs, sinceMs + forMs), backMs })
    }
  }

  /** How long a store that is away may still take to come back. */
  leftMs ({ id, durable }: NodeStore): number {
    const { diskLostAfterMs, memoryLostAfterMs } = this.#timing
    const nowMs = this.#clock.monotonicMs()
    return (this.#absences.get(id)?.sinceMs ?? nowMs) +
      (durable ? diskLostAfterMs : memoryLostAfterMs) -
      nowMs
  }
}
