/**
 * The events that wait for capacity. If events would overwrite each other, only the winner is kept.
 * That applies if they have the same key and the same field names in the same order, and either all
 * or none have an event time or a sequence number.
 *
 * Invariants:
 * - The events of a key leave in order of arrival.
 * - Keys take turns, so a key that never stops changing is still written.
 */
import { sizeOfRow } from '../../engine/row/row.js'
import type { CheckedEvent } from './sink-events.js'

export class WaitingEvents {
  size = 0
  bytes = 0
  /** By key, then by what its events must share to overwrite each other. */
  readonly #byKey = new Map<string, Map<unknown, CheckedEvent>>()

  /** @returns whether this event or an earlier one was coalesced away */
  add (event: CheckedEvent): boolean {
    let ofKey = this.#byKey.get(event.key)
    if (ofKey === undefined) this.#byKey.set(event.key, ofKey = new Map<unknown, CheckedEvent>())
    const { text } = event.row.shape
    const slot = event.other?.slot ?? (event.version === undefined ? text : `dated ${text}`)
    const earlier = ofKey.get(slot)
    if (earlier !== undefined) {
      if ((earlier.version ?? 0) > (event.version ?? 0)) return true
      ofKey.delete(slot)
      this.#count(earlier, -1)
    }
    ofKey.set(slot, event)
    this.#count(event, 1)
    return earlier !== undefined
  }

  /** Hands events to `takes` until that returns false. That event stays. */
  drain (takes: (event: CheckedEvent) => boolean): void {
    for (const [key, ofKey] of this.#byKey) {
      const { size } = ofKey
      for (const [slot, event] of ofKey) {
        if (!takes(event)) {
          if (ofKey.size < size && this.#byKey.delete(key)) this.#byKey.set(key, ofKey)
          return
        }
        ofKey.delete(slot)
        this.#count(event, -1)
      }
      this.#byKey.delete(key)
    }
  }

  #count ({ key, row }: CheckedEvent, more: number): void {
    this.size += more
    this.bytes += more * (key.length + sizeOfRow(row))
  }
}
