/**
 * Sends the writes whose turn has come, in batches for each replica, and gives each its outcome.
 *
 *   first of its key --gathering--> batch, with the writes behind it --> HolderRequests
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
import { noHolder, type Router } from '../membership/router.js'
import { Attempts } from './attempts.js'
import type { FollowedHolders } from './followed-holders.js'
import { HolderRequests, parcelOf } from './holder-requests.js'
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
  readonly followed: FollowedHolders
  readonly window: WriteWindow
  /** Restarts the timeout of a write, if it has waited for earlier ones that have succeeded. */
  readonly renew: (outgoing: OutgoingWrite) => void
}

/** Writes for one replica that share a write concern, and the time for their answer. */
interface Batch {
  readonly holder: string
  readonly waitMs: number
  readonly writes: OutgoingWrite[]
  /** As roomOf counts it. */
  room: number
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
  readonly #requests: HolderRequests
  readonly #attempts: Attempts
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
    this.#requests = new HolderRequests(context, parts.writer)
    this.#attempts = new Attempts(timing, parts.router)
  }

  /** Plans the next attempt of a write, if it is the first of its key and none is under way. */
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
      const holder = this.#attempts.holderFor(first, nowMs)
      if (holder === undefined) this.#failWithoutHolder(first, errors)
      else {
        const isModel = first.isFresh && first.group !== undefined
        const batch = this.#add(first, holder, nowMs, batches)
        if (isModel) lastFresh[first.group as number] = { model: first, batch }
      }
    }
    if (taken < due.length) this.#due = due.slice(taken).concat(this.#due)
    this.#rounds++
    await Promise.all(batches.map(batch => this.#send(batch)))
    this.#rounds--
    this.#plan()
  }

  /** Nearly every write goes where the last one of its placement group went, without a new plan. */
  #joins (first: OutgoingWrite, { model, batch }: Planned): boolean {
    const room = this.#roomOf(first)
    const isLike = first.deadlineMs - model.deadlineMs < 1 && first.timeoutMs === model.timeoutMs &&
      first.concern === model.concern && first.needsAllTime === model.needsAllTime
    if (!isLike || batch.room + room > this.#context.limits.maxDeltaBytes) return false
    batch.room += room
    this.#put(first, batch)
    return true
  }

  #put (outgoing: OutgoingWrite, batch: Batch): void {
    this.#parts.window.enter(outgoing)
    outgoing.isAsked = true
    outgoing.holder = batch.holder
    batch.writes.push(outgoing)
    batch.bytes += outgoing.bytes
    this.#bytesAhead += outgoing.bytes
  }

  /** @param errors by placement group: one serves all of its writes */
  #failWithoutHolder (first: OutgoingWrite, errors: Map<number, UnavailableError>): void {
    const { router } = this.#parts
    const group = router.isUnheard ? -1 : this.#attempts.groupOf(first)
    const error = errors.getOrInsertComputed(
      group,
      () => group === -1 ? router.unheard() : noHolder(router, [group])
    )
    this.#failed(first, error)
    this.schedule(first)
  }

  /** Puts a write into a batch, with as many of the same key as may follow it there. */
  #add (first: OutgoingWrite, holder: string, nowMs: number, batches: Batch[]): Batch {
    const { maxDeltaBytes } = this.#context.limits
    this.#parts.renew(first)
    let [last, room, waitMs] = [first, this.#roomOf(first), this.#attempts.waitMs(first, nowMs)]
    let { spare } = this.#parts.window
    for (let { next } = first; next !== undefined && spare > 0; next = next.next) {
      if (next.isSettled) continue
      spare--
      if (!areAlike(next, first) || room + this.#roomOf(next) > maxDeltaBytes) break
      next.comesAfter(last)
      this.#parts.renew(next)
      room += this.#roomOf(last = next)
      waitMs = Math.max(waitMs, this.#attempts.waitMs(next, nowMs))
    }
    let batch = batches.findLast(it =>
      it.holder === holder && it.waitMs === waitMs && areAlike(it.writes[0] as OutgoingWrite, first)
    )
    if (batch === undefined || batch.room + room > maxDeltaBytes) {
      batches.push(batch = { holder, waitMs, writes: [], room: 0, bytes: 0 })
    }
    batch.room += room
    for (let each = first;; each = each.next as OutgoingWrite) {
      if (!each.isSettled) this.#put(each, batch)
      if (each === last) return batch
    }
  }

  /**
   * A write's share of a batch, in bytes. Small ones count for more, which bounds their number. An
   * operation takes its replica as long as a write does.
   */
  #roomOf ({ bytes, write: { operations } }: OutgoingWrite): number {
    const { maxDeltaBytes, maxWritesPerBatch } = this.#context.limits
    return Math.max(bytes, (operations?.length ?? 1) * Math.ceil(maxDeltaBytes / maxWritesPerBatch))
  }

  async #send ({ holder, waitMs, writes, bytes }: Batch): Promise<void> {
    const { router, writer, followed, window } = this.#parts
    const free = this.#freeing(bytes)
    try {
      const life = { id: holder, incarnation: router.incarnationOf(holder) as number }
      const [parcel, { generation }] = [parcelOf(writes, writer), window]
      parcel.onAnswer = queuedMs => window.answered(generation, writes.length, queuedMs)
      const outcomes = await this.#requests.send(life, parcel, waitMs)
      const nowMs = this.#context.ports.clock.monotonicMs()
      followed.took(writes.map(({ write }) => fingerprintOf(write.key)), holder, nowMs)
      this.#endAttempts(writes)
      writes.forEach((outgoing, i) => this.#answered(outgoing, holder, outcomes[i] ?? null, nowMs))
    } catch (error) {
      this.#endAttempts(writes)
      for (const outgoing of writes) {
        outgoing.failedAt(holder)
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
    holder: string,
    outcome: WriteOutcome | null,
    nowMs: number
  ): void {
    if (outgoing.isSettled || outcome?.isSkipped === true) return
    if (outcome === null) return outgoing.succeed()
    if (outcome.above !== undefined) {
      return this.#parts.restamping.rejected(outgoing, outcome.above, outcome.lead)
    }
    outgoing.failedAt(holder)
    const others = { isLast: this.#closed, holders: this.#attempts.holdersOf(outgoing).length }
    outgoing.pauseMs = outgoing.answered(outcome, nowMs, others) ?? 0
  }

  #failed (outgoing: OutgoingWrite, error: Error): void {
    const nowMs = this.#context.ports.clock.monotonicMs()
    outgoing.pauseMs = outgoing.failed(error, nowMs, { isLast: this.#closed }) ?? 0
  }

  /**
   * @returns gives the room of a batch back, once. That is also done when the batch has left for a
   *   while: its replica may be waiting for others
   */
  #freeing (bytes: number): () => void {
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
      // Where the connection is lost, so is all that was on it.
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
