/**
 * Counts the records that wait above a cursor, a page at a time (SPEC C27). A record counts at one
 * of its entries, so pages need no memory of each other.
 */
import type { StateVector } from '../base/state-vector.js'
import type { Round } from '../cursor.js'
import { bringsNothing } from '../cursor-rounds.js'
import type { Entry } from '../record/entry.js'
import { isDeleted } from '../record/reading.js'
import type { Shard } from '../shard.js'

export interface LagPage {
  readonly keys: number
  /** Those of them that are deleted. */
  readonly deletes: number
  /** Of the live entries that were counted; Infinity for none. */
  readonly oldestStamp: number
  readonly entries: number
  /** Where the next page begins. */
  readonly passed: StateVector
}

export interface LagWalk {
  /** Those of the cursor. */
  readonly seen: StateVector
  readonly round?: Round | undefined
  /** Where this page begins: at `seen`, or above. */
  readonly from: StateVector
}

/** @param until as in changesSince */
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
      if (round === undefined || !bringsNothing(head, entry, seen, round, given)) return entry
    }
    return null
  }
  /** A record may have thousands of entries, each of which is met. */
  const firsts = new Map<Entry, Entry | null>()
  const firstOf = (head: Entry): Entry | null => {
    if (head.next === null || head.first !== null) return firstAbove(head)
    if (!firsts.has(head)) firsts.set(head, firstAbove(head))
    return firsts.get(head) ?? null
  }
  for (const [life, end] of until) {
    const clock = from.get(life) ?? 0
    if (clock >= end) continue
    page.passed.set(life, end)
    log.eachLive(life, clock, entry => {
      if (entry.clock >= end) return false
      if (page.entries >= most) {
        page.passed.set(life, entry.clock)
        return false
      }
      const head = index.headOf(entry)
      const first = firstOf(head)
      if (first?.incarnation === life && first.clock === entry.clock) {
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
