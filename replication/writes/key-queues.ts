/**
 * The writes of this process that are under way, in one queue for each key (SPEC T2).
 *
 * The first write of a queue is sent, and takes those behind it along in the same batch. Writes
 * that come meanwhile wait for its answer, and coalesce. A replica takes the writes of a key in
 * order, and skips the rest once it has refused one that may be tried again. So they take effect in
 * the order of their calls, whatever is retried or restamped.
 *
 *   invariants   a key has writes in at most one batch, apart from those whose callers gave up
 *                a write that has failed, and may stand, stays until all before it have ended
 */
import { hashOfKey } from '../../engine/base/hash.js'
import type { Limits } from '../../engine/limits.js'
import { intervals } from '../../engine/timing.js'
import { hasNoEventTime, isPut, type Write } from '../../engine/write/write.js'
import { isSameConcern } from '../deltas/write-concern.js'
import type { OutgoingWrite } from './outgoing-write.js'

/** A power of two. The write window bounds the keys at twice as many. */
const BUCKETS = 8192

export class KeyQueues {
  readonly #limits: Pick<Limits, 'maxCoalescedFeeds'>
  readonly #seed: number
  /**
   * A hash table of the last write of each key, chained through `sibling`. A Map takes several
   * times as long for keys that come and go, and would be a sixth of a writer's work.
   */
  readonly #buckets = new Array<OutgoingWrite | undefined>(BUCKETS).fill(undefined)
  #keys = 0

  /** @param seed random, so that nobody can choose keys that collide */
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

  /** Queues a write, unless it makes a waiting put pointless. @returns that put then */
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

  /** The waiting put that a new one makes pointless, if there is one nearby (SPEC K12). */
  #supersededBy (put: OutgoingWrite, last: OutgoingWrite): OutgoingWrite | undefined {
    const { shape } = put.write.row
    let other: OutgoingWrite | undefined = last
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
 * A call with a signal may end alone, and a traced one needs its own place. A put that was rejected
 * has used up restamps that a new call is owed.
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
