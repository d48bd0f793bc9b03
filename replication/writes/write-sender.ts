/**
 * Makes the attempts of writes: sends them in batches per holder, and hands each its outcome. A
 * write that is to be tried again comes back into the queue.
 *
 *   queue, put lane --Gathering--> batches per holder --> HolderRequests
 *     ^                                                        |
 *     +--- pause <-- OutgoingWrite: try again? <-- outcome ----+
 */
import { asError } from '../../engine/base/thrown.js'
import { Gathering } from '../../engine/calls/gathering.js'
import { ClosedError, type UnavailableError } from '../../engine/errors.js'
import { intervals, writeBatchDelayMs } from '../../engine/timing.js'
import type { CacheAccess } from '../contexts.js'
import type { NodeLife } from '../membership/heartbeat.js'
import { noHolder, type Router } from '../membership/router.js'
import { Attempts } from './attempts.js'
import type { FollowedHolders } from './followed-holders.js'
import { HolderRequests, parcelOf } from './holder-requests.js'
import { OrderedBatches } from './ordered-batches.js'
import type { OutgoingWrite } from './outgoing-write.js'
import type { Overtaking } from './overtaking.js'
import type { PutBatch } from './puts/put-batch.js'
import type { PutLane } from './puts/put-lane.js'
import { SendRoom } from './send-room.js'
import type { WriteOutcome } from './write-protocol.js'
import type { WritesUnderWay } from './writes-under-way.js'

export interface WriteSenderParts {
  readonly router: Router
  /** The life of this process. */
  readonly writer: number
  readonly lane: PutLane
  readonly overtaking: Overtaking
  readonly followed: FollowedHolders
  readonly underWay: WritesUnderWay
}

export class WriteSender {
  readonly gathering: Gathering
  readonly #context: CacheAccess
  readonly #parts: WriteSenderParts
  readonly #requests: HolderRequests
  readonly #attempts: Attempts
  readonly #room: SendRoom
  #queue: OutgoingWrite[] = []
  #closed = false

  constructor (context: CacheAccess, parts: WriteSenderParts) {
    const { ports, timing, limits } = context
    this.#context = context
    this.#parts = parts
    this.#requests = new HolderRequests(context, parts.writer)
    this.#attempts = new Attempts(timing, parts.router, parts.followed)
    this.#room = new SendRoom(limits)
    this.gathering = new Gathering(ports, writeBatchDelayMs(timing), () => {
      this.#sendQueue() // writes that have waited for room come first
      this.#sendLane()
      this.#sendQueue() // puts that have left the lane
    })
  }

  enqueue (outgoing: OutgoingWrite): void {
    if (this.#queue.push(outgoing) >= this.#context.limits.maxWritesPerBatch) this.gathering.hurry()
    this.gathering.add()
  }

  get #nowMs (): number {
    return this.#context.ports.clock.monotonicMs()
  }

  #sendLane (): void {
    const { lane, router } = this.#parts
    for (const batch of lane.takeUnsent()) {
      const { id, incarnation } = batch.terms.holder
      const isFit = batch.calls > 0 && router.incarnationOf(id) === incarnation
      if (isFit && this.#room.takeSpare(batch)) void this.#sendPuts(batch)
      else lane.dissolve(batch)
    }
  }

  async #sendPuts (batch: PutBatch): Promise<void> {
    const { lane, followed } = this.#parts
    const { terms: { holder }, leavers } = batch
    const free = this.#freeing([{ bytes: batch.bytes }])
    try {
      const waitMs = this.#attempts.firstWaitMs(batch.terms, batch.deadlineMs - this.#nowMs)
      const outcomes = await this.#requests.send(holder, batch.parcel(), waitMs)
      const nowMs = this.#nowMs
      outcomes.forEach((outcome, i) => outcome && lane.leave(batch.keyAt(batch.placeOf(i))))
      lane.taken(batch)
      followed.tookPuts(batch.places, holder.id, nowMs)
      if (leavers.size === 0) return
      outcomes.forEach((outcome, i) => {
        const outgoing = leavers.get(batch.placeOf(i))
        if (outgoing !== undefined) this.#answered(outgoing, holder, outcome, nowMs)
      })
    } catch (error) {
      lane.dissolve(batch)
      this.#unanswered(leavers.values(), holder, asError(error))
    } finally {
      free()
    }
  }

  #sendQueue (): void {
    if (this.#queue.length === 0) return
    const batches = new OrderedBatches()
    const nowMs = this.#nowMs
    const waiting = this.#queue.splice(0).filter(({ isSettled }) => !isSettled)
    if (this.#parts.router.isUnheard) {
      const error = this.#parts.router.unheard() // one for all: it names every node in view
      for (const outgoing of waiting) this.#failed(outgoing, error)
      return
    }
    const withoutHolder = new Map<number, UnavailableError>()
    for (const outgoing of waiting) {
      const holder = this.#attempts.holderFor(outgoing, nowMs)
      if (holder === undefined) {
        const group = this.#attempts.groupOf(outgoing)
        const error = withoutHolder.get(group) ?? noHolder(this.#parts.router, [group])
        withoutHolder.set(group, error)
        this.#failed(outgoing, error)
        continue
      }
      if (!this.#room.take(outgoing)) continue
      batches.add(outgoing, holder, this.#attempts.waitMs(outgoing, nowMs))
      outgoing.isAsked = true
      this.#parts.followed.sent(outgoing.write.key, holder.id, nowMs)
    }
    for (const { holder, writes, waitMs } of batches.within(this.#context.limits)) {
      void this.#send(holder, writes, waitMs)
    }
  }

  async #send (holder: NodeLife, writes: readonly OutgoingWrite[], waitMs: number): Promise<void> {
    const free = this.#freeing(writes)
    try {
      const parcel = parcelOf(writes, this.#parts.writer)
      const outcomes = await this.#requests.send(holder, parcel, waitMs)
      const nowMs = this.#nowMs
      writes.forEach((outgoing, i) => this.#answered(outgoing, holder, outcomes[i] ?? null, nowMs))
    } catch (error) {
      this.#unanswered(writes, holder, asError(error))
    } finally {
      free()
    }
  }

  #answered (
    outgoing: OutgoingWrite,
    holder: NodeLife,
    outcome: WriteOutcome | null,
    nowMs: number
  ): void {
    this.#parts.underWay.isBack(outgoing)
    this.#parts.followed.answered(outgoing.write.key, holder.id, false, nowMs)
    if (typeof outcome?.above === 'number') {
      return this.#overtaken(outgoing, outcome.above, outcome)
    }
    if (outcome !== null) outgoing.failedAt(holder.id)
    const others = { isLast: this.#closed, holders: this.#attempts.holdersOf(outgoing).length }
    this.#again(outgoing, outgoing.answered(outcome, nowMs, others))
  }

  #unanswered (writes: Iterable<OutgoingWrite>, holder: NodeLife, error: Error): void {
    const nowMs = this.#nowMs
    for (const outgoing of writes) {
      this.#parts.followed.answered(outgoing.write.key, holder.id, true, nowMs)
      outgoing.failedAt(holder.id)
      this.#failed(outgoing, error)
    }
  }

  /**
   * @returns gives the room of these writes back, once; that is done after a while in any case, if
   *   they have left by then
   */
  #freeing (writes: ReadonlyArray<Pick<OutgoingWrite, 'bytes'>>): () => void {
    const { ports: { timers }, messenger: { transport } } = this.#context
    let isFree = false
    const free = (): void => {
      if (isFree) return
      isFree = true
      timer.cancel()
      const waited = this.#room.free(writes)
      if (waited.length === 0) return
      this.#queue = [...waited, ...this.#queue] // before those that came later
      this.gathering.hurry()
    }
    const timer = timers.after(intervals.sendRoomMs, () => {
      // Where the connection is lost, so is all that was on it.
      void transport.flush().then(free, free)
    })
    return free
  }

  /** The next attempt needs no pause: the holder is there. */
  #overtaken (outgoing: OutgoingWrite, above: number, { stamps, lead }: WriteOutcome): void {
    if (outgoing.isSettled) return
    const judged = this.#parts.overtaking.judge(outgoing, above, stamps, lead)
    switch (judged.step) {
      case 'send':
        outgoing.becomes(judged.write)
        break
      case 'send-as-it-is':
        outgoing.restampsNoMore()
        break
      case 'wait':
        this.#again(outgoing, judged.pauseMs)
        return
      case 'refuse':
        outgoing.abandon(judged.error)
        return
    }
    if (this.#closed) outgoing.abandon(new ClosedError('connection'))
    else this.enqueue(outgoing)
  }

  #failed (outgoing: OutgoingWrite, error: Error): void {
    const nowMs = this.#nowMs
    this.#parts.underWay.isBack(outgoing)
    this.#again(outgoing, outgoing.failed(error, nowMs, { isLast: this.#closed }))
  }

  #again (outgoing: OutgoingWrite, pauseMs: number | null): void {
    if (pauseMs === null) return
    this.#context.ports.timers.after(pauseMs, () => this.enqueue(outgoing))
  }

  /** @returns the writes that were not sent */
  close (): OutgoingWrite[] {
    this.#closed = true
    this.gathering.cancel()
    return [...this.#queue.splice(0), ...this.#room.close()]
  }
}
