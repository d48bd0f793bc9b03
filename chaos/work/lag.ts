/**
 * Tracks the oldest state of a record that a read may return (SPEC R27). A read may miss a write
 * only on a replica that has not confirmed it, and only for the allowed lag. A write is "due" once
 * every read must show it:
 *
 * - If all replicas confirmed it, it is due once the lag has passed, unless nodes are partitioned.
 * - Otherwise it is due once the replicas have been in contact for the lag. They count as in
 *   contact while no fault is active, and all of them confirm some write in each heartbeat
 *   interval. This excuses a busy machine.
 *
 * A write that was due once stays due.
 */
import type { FaultStep } from '../fault-step.js'

/**
 * Connected replicas have everything within this time, which allows for reconnects and heartbeats.
 */
export const LAG_MS = 2000
export const CONFIRMED_EVERY_MS = 500

export interface Acknowledgement {
  readonly state: number
  readonly atMs: number
  /** Whether every replica has confirmed the write. */
  readonly isByAll: boolean
}

export class StalenessBound {
  /** The last write of each record that is due. */
  readonly #due = new Map<string, Acknowledgement>()
  /** The acknowledged writes of each record that are not due yet. */
  readonly #acknowledged = new Map<string, Acknowledgement[]>()
  /** Since when replicas are in contact; Infinity under a fault. */
  #contactSinceMs = 0
  #confirmedMs = 0
  /** Writes that were acknowledged until then have reached every replica. */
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
   * @param isPartitioned whether nodes are partitioned, or were a moment ago
   * @returns the last write that a read starting now must not miss
   */
  due (key: string, nowMs: number, isPartitioned: boolean): Acknowledgement | undefined {
    const ofKey = this.#acknowledged.get(key) ?? []
    const last = ofKey.findLastIndex(({ atMs, isByAll }) =>
      atMs <= this.#spreadUntilMs || (isByAll && !isPartitioned && atMs <= nowMs - LAG_MS)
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
