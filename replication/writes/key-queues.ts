/**
 * The writes of this process that are under way, in one queue for each key (SPEC T2).
 *
 * The first write of a queue is sent, and takes those behind it along in the same batch. Writes
 * that come meanwhile wait for its answer, and coalesce. A replica takes the writes of a key in
 * order, and skips the rest once it has refused one. So they take effect in the order of their
 * calls, whatever is retried or restamped.
 *
 *   invariants   a key has writes in at most one batch, apart from those whose callers gave up
 *                a write that has failed, and may stand, stays until all before it have ended
 */
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { hasNoEventTime, isPut, type Write } from '../../engine/write/write.js'
import { isSameConcern } from '../deltas/write-concern.js'
import type { OutgoingWrite } from './outgoing-write.js'

export class KeyQueues {
  readonly #limits: Pick<Limits, 'maxCoalescedFeeds'>
  readonly #last = new Map<string, OutgoingWrite>()

  constructor (limits: Pick<Limits, 'maxCoalescedFeeds'>) {
    this.#limits = limits
  }

  lastOf (key: string): OutgoingWrite | undefined {
    return this.#last.size === 0 ? undefined : this.#last.get(key)
  }

  /** @param last as `lastOf` has just given it */
  add (outgoing: OutgoingWrite, last: OutgoingWrite | undefined): void {
    outgoing.previous = last
    if (last !== undefined) last.next = outgoing
    this.#last.set(outgoing.write.key, outgoing)
  }

  /** The waiting put that a new one makes pointless, if there is one nearby (SPEC K12). */
  supersededBy (put: OutgoingWrite, last: OutgoingWrite | undefined): OutgoingWrite | undefined {
    const { shape } = put.write.row
    let other = last
    for (let left = this.#limits.maxCoalescedFeeds; left > 0; left--, other = other.previous) {
      if (other === undefined || !mayCoalesce(other) || !mayCoalesce(put)) return undefined
      if (other.write.row.shape.meets(shape)) return supersedes(put, other) ? other : undefined
    }
    return undefined
  }

  /** Takes out a write that has ended. @returns the write that has become the first, if any */
  remove (ended: OutgoingWrite): OutgoingWrite | undefined {
    if (ended.isRemoved) return undefined
    if (ended.previous !== undefined) {
      if (!ended.mayStand && !ended.isAsked && ended.error !== undefined) this.#unlink(ended)
      return undefined
    }
    let first: OutgoingWrite | undefined = ended
    while (first?.isSettled === true) first = this.#unlink(first)
    return first
  }

  /** @returns the next one */
  #unlink (outgoing: OutgoingWrite): OutgoingWrite | undefined {
    const { previous, next, write: { key } } = outgoing
    if (previous !== undefined) previous.next = next
    if (next !== undefined) next.previous = previous
    else if (previous !== undefined) this.#last.set(key, previous)
    else this.#last.delete(key)
    outgoing.previous = outgoing.next = undefined
    outgoing.isRemoved = true
    return next
  }

  *all (): Generator<OutgoingWrite, void> {
    for (const last of this.#last.values()) {
      for (let each: OutgoingWrite | undefined = last; each; each = each.previous) yield each
    }
  }
}

/** A call with a signal may end alone, and a traced one needs its own place. */
function mayCoalesce (outgoing: OutgoingWrite): boolean {
  const { write, isAsked, mayStand, isSettled, stopListening } = outgoing
  return isPut(write) && !isAsked && !mayStand && !isSettled && stopListening === undefined &&
    write.traceparent === undefined
}

function supersedes (later: OutgoingWrite, earlier: OutgoingWrite): boolean {
  return leavesNothingOf(later.write, earlier.write) && later.timeoutMs === earlier.timeoutMs &&
    later.deadlineMs - earlier.deadlineMs < intervals.writeWaitStepMs &&
    isSameConcern(later.concern, earlier.concern)
}

function leavesNothingOf (later: Write, earlier: Write): boolean {
  return later.row.shape === earlier.row.shape && later.version >= earlier.version &&
    later.stamp > earlier.stamp && hasNoEventTime(later) === hasNoEventTime(earlier) &&
    later.takesForgotten === earlier.takesForgotten
}
