/**
 * Sends the writes whose turn has come, in batches for each replica, and gives each its outcome.
 *
 *   first of its key --gathering--> batch, with the writes behind it --> ReplicaRequests
 *          ^                                                                  |
 *          +---------- pause <-- OutgoingWrite: try again? <-- outcome -------+
 *
 * The writes of one turn of the event loop leave together, as a round. While two rounds are
 * unanswered, further writes gather until one is answered. So batches grow as replicas get slower,
 * and no timer delays a write to a replica that keeps up.
 *
 * The bytes that leave at a time are bounded. Heartbeats wait behind them on the connection, and a
 * node whose heartbeats come late is taken for gone.
 */
import { fingerprintOf } from '../../engine/base/hash.js'
import { asError } from '../../engine/base/thrown.js'
import { ClosedError, type UnavailableError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { CacheAccess } from '../contexts.js'
import { isSameConcern } from '../deltas/write-concern.js'
import { noReplica, type Router } from '../membership/router.js'
import { AttemptPlanner } from './attempts.js'
import type { RecentReplicas } from './followed-holders.js'
import { ReplicaRequests, encodedBatchOf } from './holder-requests.js'
import type { OutgoingWrite } from './outgoing-write.js'
import type { Restamping } from './restamping.js'
import type { WriteOutcome } from './write-protocol.js'
import type { WriteWindow } from './write-window.js'

const MAX_ROUNDS = 2

export interface WriteSenderParts {
  readonly router: Router
  /** The incarnation of this process. */
  readonly writer: number
  readonly restamping: Restamping
  readonly followed: RecentReplicas
  readonly window: WriteWindow
  /** Restarts the timeout of a write, if it was queued behind earlier writes that succeeded. */
  readonly renew: (outgoing: OutgoingWrite) => void
}

/** Writes for one replica that share a write concern and a timeout. */
interface Batch {
  readonly replica: string
  readonly waitMs: number
  readonly writes: OutgoingWrite[]
  /** The sum of #weightOf for its writes. */
  capacity: number
  bytes: number
}

/** A first attempt, and the batch that was chosen for it. */
interface Planned {
  readonly model: OutgoingWrite
  readonly batch: Batch
}

export class WriteSender {
  readonly #context: CacheAccess
  readonly #parts: WriteSenderParts
  readonly #requests: ReplicaRequests
  readonly #attempts: AttemptPlanner
  /** Each is the first of its key. */
  #due: OutgoingWrite[] = []
  #rounds = 0
  #next: { readonly timer: Timer, readonly isNow: boolean } | undefined
  #bytesAhead = 0
  #closed = false

  constructor (context: CacheAccess, parts: WriteSenderParts) {
    const { timing } = context
    this.#context = context
    this.#parts = parts
    this.#requests = new ReplicaRequests(context, parts.writer)
    this.#attempts = new AttemptPlanner(timing, parts.router)
  }

  /** Schedules the next attempt of a write, if it is the first of its key and none is in flight. */
  schedule (outgoing: OutgoingWrite): void {
    const { previous, isAsked, isScheduled, isSettled, pauseMs } = outgoing
    if (previous !== undefined || isAsked || isScheduled || isSettled) return
    outgoing.isScheduled = true
    this.#parts.window.enter(outgoing)
    outgoing.pauseMs = 0
    if (pauseMs === 0) this.#enqueue(outgoing)
    else this.#context.ports.timers.after(pauseMs, () => this.#enqueue(outgoing))
  }

  #enqueue (outgoing: OutgoingWrite): void {
    if (this.#closed) return outgoing.abandon(new ClosedError('connection'))
    this.#due.push(outgoing)
    this.#plan()
  }

  #plan (): void {
    const { limits, ports: { timers } } = this.#context
    const isNow = this.#rounds < MAX_ROUNDS || this.#due.length >= limits.maxWritesPerBatch
    if (this.#due.length === 0 || this.#bytesAhead >= limits.maxWriteBytesAhead) return
    if (this.#next !== undefined && (this.#next.isNow || !isNow)) return
    this.#next?.timer.cancel()
    const timer = timers.after(isNow ? 0 : intervals.maxWriteGatherMs, () => {
      this.#next = undefined
      void this.#sendDue()
    })
    this.#next = { timer, isNow }
  }

  async #sendDue (): Promise<void> {
    const { limits, ports: { clock } } = this.#context
    const [due, nowMs] = [this.#due, clock.monotonicMs()]
    const batches: Batch[] = []
    const errors = new Map<number, UnavailableError>()
    const lastFresh: Array<Planned | undefined> = []
    let taken = 0
    this.#due = []
    for (; taken < due.length && this.#bytesAhead < limits.maxWriteBytesAhead; taken++) {
      const first = due[taken] as OutgoingWrite
      first.isScheduled = false
      if (first.isSettled) continue
      const like = first.isFresh ? lastFresh[first.group ?? -1] : undefined
      if (like !== undefined && this.#joins(first, like)) continue
      const replica = this.#attempts.replicaFor(first, nowMs)
      if (replica === undefined) this.#failWithoutReplica(first, errors)
      else {
        const isModel = first.isFresh && first.group !== undefined
        const batch = this.#add(first, replica, nowMs, batches)
        if (isModel) lastFresh[first.group as number] = { model: first, batch }
      }
    }
    if (taken < due.length) this.#due = due.slice(taken).concat(this.#due)
    this.#rounds++
    await Promise.all(batches.map(batch => this.#send(batch)))
    this.#rounds--
    this.#plan()
  }

  /** Fast path: nearly every write joins the batch of the previous write of its placement group. */
  #joins (first: OutgoingWrite, { model, batch }: Planned): boolean {
    const capacity = this.#weightOf(first)
    const isLike = first.deadlineMs - model.deadlineMs < 1 && first.timeoutMs === model.timeoutMs &&
      first.concern === model.concern && first.needsAllTime === model.needsAllTime
    if (!isLike || batch.capacity + capacity > this.#context.limits.maxDeltaBytes) return false
    batch.capacity += capacity
    this.#put(first, batch)
    return true
  }

  #put (outgoing: OutgoingWrite, batch: Batch): void {
    this.#parts.window.enter(outgoing)
    outgoing.isAsked = true
    outgoing.replica = batch.replica
    batch.writes.push(outgoing)
    batch.bytes += outgoing.bytes
    this.#bytesAhead += outgoing.bytes
  }

  /** @param errors by placement group, so that all its writes share one error object */
  #failWithoutReplica (first: OutgoingWrite, errors: Map<number, UnavailableError>): void {
    const { router } = this.#parts
    const group = router.isUndiscovered ? -1 : this.#attempts.groupOf(first)
    const error = errors.getOrInsertComputed(
      group,
      () => group === -1 ? router.unheard() : noReplica(router, [group])
    )
    this.#failed(first, error)
    this.schedule(first)
  }

  /** Adds a write to a batch, together with as many later writes of its key as may follow it. */
  #add (first: OutgoingWrite, replica: string, nowMs: number, batches: Batch[]): Batch {
    const { maxDeltaBytes } = this.#context.limits
    this.#parts.renew(first)
    let [last, capacity, waitMs] = [first, this.#weightOf(first), this.#attempts.waitMs(first, nowMs)]
    let { spare } = this.#parts.window
    for (let { next } = first; next !== undefined && spare > 0; next = next.next) {
      if (next.isSettled) continue
      spare--
      if (!areAlike(next, first) || capacity + this.#weightOf(next) > maxDeltaBytes) break
      next.comesAfter(last)
      this.#parts.renew(next)
      capacity += this.#weightOf(last = next)
      waitMs = Math.max(waitMs, this.#attempts.waitMs(next, nowMs))
    }
    let batch = batches.findLast(it =>
      it.replica === replica && it.waitMs === waitMs && areAlike(it.writes[0] as OutgoingWrite, first)
    )
    if (batch === undefined || batch.capacity + capacity > maxDeltaBytes) {
      batches.push(batch = { replica, waitMs, writes: [], capacity: 0, bytes: 0 })
    }
    batch.capacity += capacity
    for (let each = first;; each = each.next as OutgoingWrite) {
      if (!each.isSettled) this.#put(each, batch)
      if (each === last) return batch
    }
  }

  /**
   * A write's share of a batch, in bytes. Small writes count for more, which bounds their number.
   * Each operation counts as a write, because it takes the replica just as long.
   */
  #weightOf ({ bytes, write: { operations } }: OutgoingWrite): number {
    const { maxDeltaBytes, maxWritesPerBatch } = this.#context.limits
    return Math.max(bytes, (operations?.length ?? 1) * Math.ceil(maxDeltaBytes / maxWritesPerBatch))
  }

  async #send ({ replica, waitMs, writes, bytes }: Batch): Promise<void> {
    const { router, writer, followed, window } = this.#parts
    const free = this.#releaserOf(bytes)
    try {
      const incarnation = { id: replica, incarnation: router.incarnationOf(replica) as number }
      const [encodedBatch, { generation }] = [encodedBatchOf(writes, writer), window]
      encodedBatch.onAnswer = queuedMs => window.answered(generation, writes.length, queuedMs)
      const outcomes = await this.#requests.send(incarnation, encodedBatch, waitMs)
      const nowMs = this.#context.ports.clock.monotonicMs()
      followed.took(writes.map(({ write }) => fingerprintOf(write.key)), replica, nowMs)
      this.#endAttempts(writes)
      writes.forEach((outgoing, i) => this.#answered(outgoing, replica, outcomes[i] ?? null, nowMs))
    } catch (error) {
      this.#endAttempts(writes)
      for (const outgoing of writes) {
        outgoing.failedAt(replica)
        this.#failed(outgoing, asError(error))
      }
    } finally {
      for (const outgoing of writes) this.schedule(outgoing)
      free()
    }
  }

  #endAttempts (writes: readonly OutgoingWrite[]): void {
    for (const outgoing of writes) {
      outgoing.isAsked = false
      if (outgoing.isSettled) this.#parts.window.leave(outgoing)
    }
  }

  #answered (
    outgoing: OutgoingWrite,
    replica: string,
    outcome: WriteOutcome | null,
    nowMs: number
  ): void {
    if (outgoing.isSettled || outcome?.isSkipped === true) return
    if (outcome === null) return outgoing.succeed()
    if (outcome.above !== undefined) {
      return this.#parts.restamping.rejected(outgoing, outcome.above, outcome.lead)
    }
    outgoing.failedAt(replica)
    const others = { isLast: this.#closed, replicas: this.#attempts.replicasOf(outgoing).length }
    outgoing.pauseMs = outgoing.answered(outcome, nowMs, others) ?? 0
  }

  #failed (outgoing: OutgoingWrite, error: Error): void {
    const nowMs = this.#context.ports.clock.monotonicMs()
    outgoing.pauseMs = outgoing.failed(error, nowMs, { isLast: this.#closed }) ?? 0
  }

  /**
   * @returns an idempotent function that releases the batch's share of the send budget. The share
   *   is also released some time after the batch has left, because its replica may be waiting for
   *   others
   */
  #releaserOf (bytes: number): () => void {
    const { ports: { timers }, messenger: { transport } } = this.#context
    let isFree = false
    const free = (): void => {
      if (isFree) return
      isFree = true
      timer.cancel()
      this.#bytesAhead -= bytes
      this.#plan()
    }
    const timer = timers.after(intervals.sendRoomMs, () => {
      // If the connection is lost, so is everything that was queued on it.
      void transport.flush().then(free, free)
    })
    return free
  }

  close (): void {
    this.#closed = true
    this.#next?.timer.cancel()
    this.#due = []
  }
}

function areAlike (a: OutgoingWrite, b: OutgoingWrite): boolean {
  return a.restamps === b.restamps && isSameConcern(a.concern, b.concern)
}
