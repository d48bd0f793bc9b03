/**
 * Consumer lag: counts the records that wait above a cursor, a page at a time (SPEC C27). Each
 * record is counted at exactly one of its entries, so pages share no state.
 */
import type { StateVector } from '../base/state-vector.js'
import type { Round } from '../cursor.js'
import { isAlreadyDelivered } from '../cursor-rounds.js'
import type { Entry } from '../record/entry.js'
import { isDeleted } from '../record/reading.js'
import type { Shard } from '../shard.js'

export interface LagPage {
  readonly keys: number
  /** How many of those records are deleted. */
  readonly deletes: number
  /** The oldest write time among the counted entries, or Infinity if there are none. */
  readonly oldestStamp: number
  readonly entries: number
  /** Where the next page begins. */
  readonly passed: StateVector
}

export interface LagWalk {
  /** `seen` and `round` are those of the cursor. */
  readonly seen: StateVector
  readonly round?: Round | undefined
  /** Where this page begins: at `seen`, or above. */
  readonly from: StateVector
}

/** @param until how far a partial shard has all entries. Default: to the end */
export function countLag (
  { log, index, stateVector }: Shard,
  { seen, from, round }: LagWalk,
  most: number,
  until = stateVector
): LagPage {
  const page = { keys: 0, deletes: 0, oldestStamp: Infinity, entries: 0, passed: new Map(from) }
  const given = new Map<string, boolean>()
  const firstAbove = (head: Entry): Entry | null => {
    for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
      if (entry.clock < (seen.get(entry.incarnation) ?? 0)) continue
      if (round === undefined || !isAlreadyDelivered(head, entry, seen, round, given)) return entry
    }
    return null
  }
  /** A cache, because a record may have thousands of entries and each is visited. */
  const firsts = new Map<Entry, Entry | null>()
  const firstOf = (head: Entry): Entry | null => {
    if (head.next === null || head.first !== null) return firstAbove(head)
    if (!firsts.has(head)) firsts.set(head, firstAbove(head))
    return firsts.get(head) ?? null
  }
  for (const [incarnation, end] of until) {
    const clock = from.get(incarnation) ?? 0
    if (clock >= end) continue
    page.passed.set(incarnation, end)
    log.eachLive(incarnation, clock, entry => {
      if (entry.clock >= end) return false
      if (page.entries >= most) {
        page.passed.set(incarnation, entry.clock)
        return false
      }
      const head = index.headOf(entry)
      const first = firstOf(head)
      if (first?.incarnation === incarnation && first.clock === entry.clock) {
        page.keys++
        if (isDeleted(head)) page.deletes++
      }
      if (first !== null) page.oldestStamp = Math.min(page.oldestStamp, entry.writtenAt)
      page.entries++
      return true
    })
  }
  return page
}
