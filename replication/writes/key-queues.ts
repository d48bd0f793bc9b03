/**
 * The pending writes of this process, in one queue per key (SPEC T2).
 *
 * The first write of a queue is sent together with those behind it, in one batch. Writes that
 * arrive meanwhile wait for its reply, and coalesce. A replica applies the writes of a key in
 * order, and skips the rest once it has rejected one that may be retried. So writes take effect in
 * call order, despite retries and restamps.
 *
 * Invariants:
 * - A key has writes in at most one batch, apart from writes whose callers gave up.
 * - A failed write that may have been applied stays in its queue until all writes before it have
 *   ended.
 */
import { hashOfKey } from '../../engine/base/hash.js'
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { hasNoEventTime, isPut, type Write } from '../../engine/write/write.js'
import { isSameConcern } from '../deltas/write-concern.js'
import type { OutgoingWrite } from './outgoing-write.js'

/** A power of two. The write window limits the number of keys to twice this. */
const BUCKETS = 8192

export class KeyQueues {
  readonly #limits: Pick<Limits, 'maxCoalescedFeeds'>
  readonly #seed: number
  /**
   * A hash table of the last write of each key, chained through `sibling`. A Map is several times
   * slower for keys that come and go, and would account for a sixth of a writer's work.
   */
  readonly #buckets = new Array<OutgoingWrite | undefined>(BUCKETS).fill(undefined)
  #keys = 0

  /** @param seed random, so that an attacker cannot choose keys that collide */
  constructor (limits: Pick<Limits, 'maxCoalescedFeeds'>, seed: number) {
    this.#limits = limits
    this.#seed = seed
  }

  lastOf (key: string): OutgoingWrite | undefined {
    return this.#keys === 0 ? undefined : this.#find(key, hashOfKey(key, this.#seed))
  }

  #find (key: string, hash: number): OutgoingWrite | undefined {
    let last = this.#buckets[hash & BUCKETS - 1]
    while (last !== undefined && (last.hash !== hash || last.write.key !== key)) last = last.sibling
    return last
  }

  /** Queues a write, unless it supersedes a waiting put. @returns that put, if there is one */
  add (outgoing: OutgoingWrite): OutgoingWrite | undefined {
    const { key } = outgoing.write
    const last = this.#find(key, outgoing.hash = hashOfKey(key, this.#seed))
    const superseded = last && this.#supersededBy(outgoing, last)
    if (superseded !== undefined) return superseded
    outgoing.previous = last
    if (last !== undefined) {
      last.next = outgoing
      outgoing.progress = last.progress ??= { atMs: -Infinity }
    }
    this.#replaceLast(outgoing.hash, last, outgoing)
    return undefined
  }

  #replaceLast (hash: number, old?: OutgoingWrite, last?: OutgoingWrite): void {
    const bucket = hash & BUCKETS - 1
    if (old !== undefined) {
      let before = this.#buckets[bucket] as OutgoingWrite
      while (before !== old && before.sibling !== old) before = before.sibling as OutgoingWrite
      if (before === old) this.#buckets[bucket] = old.sibling
      else before.sibling = old.sibling
      old.sibling = undefined
      this.#keys--
    }
    if (last === undefined) return
    last.sibling = this.#buckets[bucket]
    this.#buckets[bucket] = last
    this.#keys++
  }

  /** Searches the end of the queue for a waiting put that the new one supersedes (SPEC K12). */
  #supersededBy (put: OutgoingWrite, last: OutgoingWrite): OutgoingWrite | undefined {
    const { shape } = put.write.row
    let other: OutgoingWrite | undefined = last
    for (let left = this.#limits.maxCoalescedFeeds; left > 0; left--, other = other.previous) {
      if (other === undefined || !mayCoalesce(other) || !mayCoalesce(put)) return undefined
      if (other.write.row.shape.meets(shape)) return supersedes(put, other) ? other : undefined
    }
    return undefined
  }

  /** Removes a write that has ended. @returns the write that has become the first, if any */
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
    const { previous, next, hash } = outgoing
    if (previous !== undefined) previous.next = next
    if (next !== undefined) next.previous = previous
    else this.#replaceLast(hash, outgoing, previous)
    outgoing.previous = outgoing.next = undefined
    outgoing.isRemoved = true
    return next
  }

  *all (): Generator<OutgoingWrite, void> {
    for (let last of this.#buckets) {
      for (; last !== undefined; last = last.sibling) {
        for (let each: OutgoingWrite | undefined = last; each; each = each.previous) yield each
      }
    }
  }
}

/**
 * A call with a signal may be aborted on its own, and a traced call needs its own write. A put that
 * was rejected has used up restamps that a new call is entitled to.
 */
function mayCoalesce (outgoing: OutgoingWrite): boolean {
  const { write, isAsked, mayStand, isSettled, stopListening } = outgoing
  return isPut(write) && !isAsked && !mayStand && !isSettled && stopListening === undefined &&
    write.traceparent === undefined && outgoing.timesRestamped === 0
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
