/**
 * Forwards writes to other processes, and reports their outcomes to the callers. Each write waits
 * in the queue of its key until it is sent (write-sender.ts), and ends at its deadline whatever the
 * replicas do (SPEC K1).
 *
 * Pending writes are bounded by the write window and by their memory. The caller holds further
 * writes back while `isFull` is true.
 */
import { Deadlines } from '../../engine/async/timers.js'
import { fingerprintOf, hashOfKey } from '../../engine/base/hash.js'
import type { HybridClock } from '../../engine/base/hlc.js'
import { BusyError, ClosedError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { hasNoEventTime, isPut, type Write } from '../../engine/write/write.js'
import type { CacheAccess } from '../contexts.js'
import { isSameConcern, type WriteConcern } from '../deltas/write-concern.js'
import type { Router } from '../membership/router.js'
import { OutgoingWrite, type WriteCaller } from './outgoing-write.js'
import { RecentReplicas, WriteSender, WriteWindow, WRITE_WAIT_STEP_MS } from './write-sender.js'
import { RecordClock, Restamping } from './write-versions.js'

/*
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

/** A power of two. The write window limits the number of keys to twice this. */
const BUCKETS = 8192

class KeyQueues {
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
    later.deadlineMs - earlier.deadlineMs < WRITE_WAIT_STEP_MS &&
    isSameConcern(later.concern, earlier.concern)
}

function leavesNothingOf (later: Write, earlier: Write): boolean {
  return later.row.shape === earlier.row.shape && later.version >= earlier.version &&
    later.stamp > earlier.stamp && hasNoEventTime(later) === hasNoEventTime(earlier) &&
    later.takesForgotten === earlier.takesForgotten
}

/** The approximate memory of a waiting call, apart from its key and values. */
export const CALL_BYTES = 512

export interface SubmitOptions {
  /** The error of an earlier attempt on this node, which may have applied the write. */
  readonly triedHere?: Error
  /** Aborts the call and any further attempts. */
  readonly signal?: AbortSignal | undefined
}

export interface ForwardOptions extends SubmitOptions {
  readonly concern: WriteConcern
  readonly timeoutMs: number
  /** False if the caller gave no timeout. Default: true. */
  readonly hasOwnTimeout?: boolean
}

export class WriteForwarder {
  /** Assigns versions to the writes of this cache, at their call and at each restamp. */
  readonly recordClock: RecordClock
  readonly restamping: Restamping
  readonly #context: CacheAccess
  readonly #router: Router
  readonly #queues: KeyQueues
  readonly #sender: WriteSender
  readonly #deadlines: Deadlines
  readonly #window: WriteWindow
  readonly #followed = new RecentReplicas()
  #ended: OutgoingWrite[] = []
  #calls = 0
  #bytes = 0
  readonly #idle: Array<() => void> = []
  #closed = false

  /**
   * @param clock gives versions to the writes of this process
   * @param writer the incarnation of this process
   */
  constructor (context: CacheAccess, router: Router, clock: HybridClock, writer: number) {
    this.#context = context
    this.#router = router
    this.#queues = new KeyQueues(context.limits, writer)
    this.#window = new WriteWindow(context.limits)
    this.#deadlines = new Deadlines(context.ports)
    this.recordClock = new RecordClock(clock, context.limits)
    this.restamping = new Restamping(this.recordClock, context.limits)
    this.#sender = new WriteSender(context, {
      router,
      writer,
      restamping: this.restamping,
      followed: this.#followed,
      window: this.#window,
      renew: outgoing => outgoing.renew?.(outgoing)
    })
  }

  /**
   * Forwards a write. The promise rejects with the replica's error or a WriteConcernError, or with
   * an UnavailableError or TimeoutError if no replica replied in time.
   * @param shard undefined if no node that runs the cache is known yet. The write then waits for
   *   one
   * @throws synchronously: BusyError at maxWritesInFlight or maxWriteBytesInFlight, and ClosedError
   *   after close. If `triedHere` is given, it is thrown instead of these
   */
  submit (
    shard: number | undefined,
    write: Write,
    concern: WriteConcern,
    timeoutMs: number,
    options: SubmitOptions = {}
  ): Promise<void> {
    let caller: WriteCaller | undefined
    const done = new Promise<void>((settled, reject) => {
      caller = { settled, failed: (_, error) => reject(error) }
    })
    this.forward(shard, write, { concern, timeoutMs, ...options }, caller as WriteCaller)
    return done
  }

  /** Like `submit`, with callbacks instead of a promise. */
  forward (
    shard: number | undefined,
    write: Write,
    terms: ForwardOptions,
    caller: WriteCaller
  ): void {
    const { concern, timeoutMs, triedHere, signal } = terms
    // Prefer the local error: these two do not say that an attempt on this node may have applied.
    if (this.#closed) throw triedHere ?? new ClosedError('connection')
    if (this.#exceeds(this.#context.limits.maxWritesInFlight)) throw triedHere ?? this.#busy()
    const outgoing = new OutgoingWrite({
      group: shard === undefined ? undefined : this.#router.topology.groupOf(shard),
      write,
      concern,
      timeoutMs,
      deadlineMs: this.#context.ports.clock.monotonicMs() + timeoutMs,
      onEnded: this.#onEnded,
      renew: terms.hasOwnTimeout === false ? this.#renew : undefined
    })
    if (triedHere !== undefined) outgoing.triedHere(triedHere, this.#router.here)
    // This comes first, because a custom signal may throw, and nothing must have started then.
    if (signal !== undefined) outgoing.abandonOn(signal)
    const superseded = this.#queues.add(outgoing)
    this.#calls++
    this.#bytes += outgoing.bytes - (superseded?.bytes ?? 0)
    if (superseded !== undefined) return superseded.coalesce(write, caller)
    outgoing.caller = caller
    outgoing.deadline = this.#deadlines.watch(timeoutMs, outgoing)
    this.#sender.schedule(outgoing)
  }

  #busy (): BusyError {
    return new BusyError(
      `${this.#window.used} writes are already in flight, including any that their callers no ` +
        `longer wait for, and all that are under way take ${this.#bytes} bytes. Write again when ` +
        'some have finished'
    )
  }

  /** A default timeout does not count the time behind earlier writes that succeed (SPEC K14). */
  readonly #renew = (outgoing: OutgoingWrite): boolean => {
    const { progress, deadlineMs, timeoutMs, attempts, isAsked } = outgoing
    const hasWaited = progress !== undefined && progress.atMs > deadlineMs - timeoutMs
    if (!hasWaited || attempts > 0 || isAsked) return false
    const [nowMs, stepMs] = [this.#context.ports.clock.monotonicMs(), WRITE_WAIT_STEP_MS]
    // Rounded, because only writes with the same time left share a timer.
    const leftMs = Math.ceil((progress.atMs + timeoutMs - nowMs) / stepMs) * stepMs
    if (leftMs <= 0) return false
    outgoing.deadline?.cancel()
    outgoing.deadlineMs = nowMs + leftMs
    outgoing.deadline = this.#deadlines.watch(leftMs, outgoing)
    return true
  }

  /** Deferred, so that the other outcomes of the batch are handled first. */
  readonly #onEnded = (outgoing: OutgoingWrite): void => {
    if (this.#ended.push(outgoing) === 1) void Promise.resolve().then(() => this.#reportEnded())
  }

  #reportEnded (): void {
    const [ended, nowMs] = [this.#ended, this.#context.ports.clock.monotonicMs()]
    this.#ended = []
    for (const outgoing of ended) {
      outgoing.deadline?.cancel()
      outgoing.stopListening?.()
      if (!outgoing.isAsked) this.#window.leave(outgoing)
      if (outgoing.progress !== undefined && outgoing.error === undefined) {
        outgoing.progress.atMs = nowMs
        outgoing.progress.error = undefined
      }
      this.#calls -= outgoing.calls
      this.#bytes -= outgoing.bytes
      const next = this.#queues.remove(outgoing)
      if (next === undefined) continue
      next.follow(outgoing)
      this.#sender.schedule(next)
    }
    if (this.#calls === 0) { for (const wake of this.#idle.splice(0)) wake() }
    for (const outgoing of ended) outgoing.report()
  }

  /** Whether further writes should wait. `forward` throws only beyond the largest window. */
  get isFull (): boolean {
    return !this.#closed && this.#exceeds(this.#window.size)
  }

  #exceeds (writes: number): boolean {
    const waitingCalls = Math.max(0, this.#calls - this.#window.used)
    return this.#window.used >= writes ||
      this.#bytes + waitingCalls * CALL_BYTES >= this.#context.limits.maxWriteBytesInFlight
  }

  /** Whether a write to this record is pending. If so, the next one must be forwarded too. */
  has (key: string): boolean {
    return this.#queues.lastOf(key) !== undefined
  }

  /**
   * The replica that a read of this record should ask first, because it recently took a write of
   * this process to the record. Undefined if any replica will do.
   */
  replicaToRead (key: string): string | undefined {
    const last = this.#queues.lastOf(key)
    if (last?.isAsked === true) return last.replica
    return this.#followed.isEmpty
      ? undefined
      : this.#followed.forRead(key, this.#context.ports.clock.monotonicMs())
  }

  /** The number of calls that are pending. */
  get pendingCalls (): number {
    return this.#calls
  }

  /** Resolves when no write is pending. */
  async idle (): Promise<void> {
    if (this.#calls > 0) await new Promise<void>(resolve => this.#idle.push(resolve))
  }

  /** Records a write that was applied on this node, for later reads. */
  takenHere ({ key, operations }: Write): void {
    const { here } = this.#router
    if (here === undefined || (operations === undefined && this.#followed.isEmpty)) return
    this.#followed.took([fingerprintOf(key)], here, this.#context.ports.clock.monotonicMs())
  }

  close (): void {
    this.#closed = true
    this.#sender.close()
    for (const outgoing of this.#queues.all()) {
      if (!outgoing.isAsked) outgoing.abandon(new ClosedError('connection'))
    }
  }
}
