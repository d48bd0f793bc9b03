/**
 * The live entries of a shard that expire, and which of them are due. They lie in slots of a second
 * each, in order of time: a question looks at the entries of the slots that have begun, and at no
 * other. No answer holds more entries than one sweep may write.
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { OrderedMap } from '../base/ordered-map.js'
import type { Entry } from '../record/entry.js'
import type { Limits } from '../limits.js'

/** Finer slots cost memory where entries expire one by one, coarser ones a longer look. */
const SLOT_UNITS = 1000 * VERSION_UNITS_PER_MS

export class Expiries {
  readonly #slots = new OrderedMap<Set<Entry>>()
  readonly #maxDue: number

  constructor ({ maxExpiredPerSweep }: Limits) {
    this.#maxDue = maxExpiredPerSweep
  }

  add (entry: Entry): void {
    const slot = slotOf(entry)
    if (slot === undefined) return
    const entries = this.#slots.get(slot)
    if (entries === undefined) this.#slots.set(slot, new Set([entry]))
    else entries.add(entry)
  }

  delete (entry: Entry): void {
    const slot = slotOf(entry)
    const entries = slot === undefined ? undefined : this.#slots.get(slot)
    if (slot === undefined || entries?.delete(entry) !== true) return
    if (entries.size === 0) this.#slots.delete(slot)
  }

  /**
   * Entries that have expired by the version-time `now`, at most limits.maxExpiredPerSweep. An
   * entry is due until it is deleted: the log may refuse the write that unsets it.
   */
  due (now: number): Entry[] {
    const due: Entry[] = []
    const emptied: Entry[] = []
    for (const [slot, entries] of this.#slots) {
      if (Number(slot) * SLOT_UNITS > now || due.length >= this.#maxDue) break
      for (const entry of entries) {
        // An entry may have lost all its values, and live on because it hides others. It has
        // nothing to unset, and must not take the turn of another entry.
        if (entry.shape.set === 0) emptied.push(entry)
        else if ((entry.extra?.expires ?? 0) <= now) due.push(entry)
        if (due.length >= this.#maxDue) break
      }
    }
    for (const entry of emptied) this.delete(entry)
    return due
  }
}

function slotOf ({ extra }: Entry): number | undefined {
  return extra === null || extra.expires === 0 ? undefined : Math.floor(extra.expires / SLOT_UNITS)
}
