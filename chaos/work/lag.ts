/**
 * The oldest state of a record that a read may show (SPEC R27). A read may miss a write only at a
 * holder that has not confirmed it, and only for the lag. So a write is due at every holder
 *
 * - where all holders confirmed it: once the lag has passed, unless nodes are cut off;
 * - else: once the lag has passed in contact. Holders count as in contact while nothing is done to
 *   the cluster, and all of them confirm a write in each heartbeat. A busy machine is excused so.
 *
 * A write that was due once stays due, whatever comes later.
 */
import type { FaultStep } from '../fault-step.js'

/** Holders that hear each other have everything by then (servers connect again, heartbeats). */
export const LAG_MS = 2000
export const CONFIRMED_EVERY_MS = 500

export interface Acknowledgement {
  readonly state: number
  readonly atMs: number
  /** Whether every holder has confirmed the write. */
  readonly isByAll: boolean
}

export class Lag {
  /** Of each record the last write that is due ... */
  readonly #due = new Map<string, Acknowledgement>()
  /** ... and those after it. */
  readonly #acknowledged = new Map<string, Acknowledgement[]>()
  /** Since when holders are in contact; Infinity under a fault. */
  #contactSinceMs = 0
  #confirmedMs = 0
  /** Writes that were acknowledged until then have reached every holder. */
  #spreadUntilMs = -Infinity

  step (step: FaultStep, atMs: number): void {
    this.#contactSinceMs = step === 'mend' ? atMs : Infinity
  }

  acknowledge (key: string, acknowledgement: Acknowledgement): void {
    const ofKey = this.#acknowledged.get(key) ?? []
    this.#acknowledged.set(key, ofKey)
    ofKey.push(acknowledgement)
    if (acknowledgement.isByAll) this.#confirmed(acknowledgement.atMs)
  }

  /**
   * @param isApart whether nodes are cut off from each other, or were a moment ago
   * @returns the last write that a read which begins now may not miss
   */
  due (key: string, nowMs: number, isApart: boolean): Acknowledgement | undefined {
    const ofKey = this.#acknowledged.get(key) ?? []
    const last = ofKey.findLastIndex(({ atMs, isByAll }) =>
      atMs <= this.#spreadUntilMs || (isByAll && !isApart && atMs <= nowMs - LAG_MS)
    )
    const due = ofKey[last]
    if (due !== undefined) this.#due.set(key, due)
    ofKey.splice(0, last + 1)
    return this.#due.get(key)
  }

  #confirmed (atMs: number): void {
    if (atMs - this.#confirmedMs > CONFIRMED_EVERY_MS) {
      this.#contactSinceMs = Math.max(this.#contactSinceMs, atMs)
    }
    this.#confirmedMs = atMs
    if (this.#contactSinceMs <= atMs - LAG_MS) this.#spreadUntilMs = atMs - LAG_MS
  }
}
