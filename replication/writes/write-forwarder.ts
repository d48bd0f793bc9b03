/**
 * Sends writes to a holder of their shard, in batches per holder, and tries another holder when one
 * does not answer. Writes that are on their way are bounded: the caller holds further ones back
 * while `isFull`. Each write ends when its time is up, whatever its holders do (SPEC K1).
 *
 *   submit --a plain put--> PutLane ----+
 *          |                  | leaves  +--> WriteSender
 *          +--> OutgoingWrite, CallOrder
 */
import { ClosedError } from '../../engine/errors.js'
import type { HybridClock } from '../../engine/base/hlc.js'
import type { Write } from '../../engine/write/write.js'
import type { CacheAccess } from '../contexts.js'
import type { WriteConcern } from '../deltas/write-concern.js'
import type { Router } from '../membership/router.js'
import { Deadlines } from '../../engine/calls/deadlines.js'
import { CallOrder } from './call-order.js'
import { OutgoingWrite, type WriteCaller } from './outgoing-write.js'
import { Overtaking } from './overtaking.js'
import { RecordClock } from './record-clock.js'
import { FollowedHolders } from './followed-holders.js'
import type { LeavingPut, PutBatch } from './puts/put-batch.js'
import { PutLane } from './puts/put-lane.js'
import { WriteSender } from './write-sender.js'
import { WritesUnderWay } from './writes-under-way.js'

export interface SubmitOptions {
  /** The error with which this node failed to take the write, where the write may stand here. */
  readonly triedHere?: Error
  /** Ends the call, and further attempts. */
  readonly signal?: AbortSignal | undefined
}

export interface WriteTerms extends SubmitOptions {
  readonly concern: WriteConcern
  readonly timeoutMs: number
}

export class WriteForwarder {
  /** Dates the writes of this cache, at their call and again when they are overtaken. */
  readonly recordClock: RecordClock
  readonly #context: CacheAccess
  readonly #router: Router
  readonly #lane: PutLane
  readonly #sender: WriteSender
  readonly #deadlines: Deadlines
  readonly #overtaking: Overtaking
  readonly #order: CallOrder
  readonly #followed = new FollowedHolders()
  readonly #underWay: WritesUnderWay
  readonly #ended: OutgoingWrite[] = []
  #calls = 0
  #closed = false

  /**
   * @param clock dates the writes that enter here
   * @param writer the life of this process
   */
  constructor (context: CacheAccess, router: Router, clock: HybridClock, writer: number) {
    this.#context = context
    this.#router = router
    const followed = this.#followed
    const underWay = this.#underWay = new WritesUnderWay(context.limits)
    const deadlines = this.#deadlines = new Deadlines(context.ports)
    this.recordClock = new RecordClock(clock, context.limits)
    const overtaking = this.#overtaking = new Overtaking(this.recordClock, context.limits)
    const lane = this.#lane = new PutLane(context, {
      router,
      deadlines,
      underWay,
      adopt: (put, from) => this.#adopt(put, from),
      onFull: () => this.#sender.gathering.hurry()
    })
    this.#sender = new WriteSender(context, {
      router,
      writer,
      lane,
      overtaking,
      followed,
      underWay
    })
    this.#order = new CallOrder(deadlines, overtaking, outgoing => this.#sender.enqueue(outgoing))
  }

  /**
   * @param shard undefined where no node that runs the cache was heard of yet: the write waits for
   *   one
   * @param timeoutMs how long the write may take, in milliseconds
   * @throws at once `triedHere`, where that was given, or else: BusyError when as many writes are
   *   on their way as may be (maxWritesInFlight, maxWriteBytesInFlight), ClosedError after close.
   *   The promise rejects with what the holder refused, WriteConcernError, or UnavailableError /
   *   TimeoutError when no holder answered in time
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

  /** As submit, without a promise. */
  forward (
    shard: number | undefined,
    write: Write,
    terms: WriteTerms,
    caller: WriteCaller
  ): void {
    const { concern, timeoutMs, triedHere, signal } = terms
    const refused = this.#closed
      ? new ClosedError('connection')
      : this.#underWay.lackOfRoom()
    if (refused !== undefined) throw triedHere ?? refused // that says nothing about here
    const group = shard === undefined ? undefined : this.#router.topology.groupOf(shard)
    const isUsual = group !== undefined && triedHere === undefined && signal === undefined
    if (isUsual && this.#lane.take(group, write, terms, caller)) return this.#sender.gathering.add()
    this.#lane.leave(write.key)
    const outgoing = new OutgoingWrite({
      call: ++this.#calls,
      group,
      write,
      concern,
      timeoutMs,
      deadlineMs: this.#context.ports.clock.monotonicMs() + timeoutMs,
      onEnded: this.#onEnded
    })
    if (triedHere !== undefined) outgoing.triedHere(triedHere, this.#router.here)
    // First: a signal of the program's own making may throw, and then nothing has begun.
    if (signal !== undefined) outgoing.abandonOn(signal)
    outgoing.caller = caller
    this.#underWay.begun(outgoing)
    outgoing.deadline = this.#deadlines.watch(timeoutMs, outgoing)
    this.#overtaking.begun(outgoing)
    this.#order.begun(outgoing)
  }

  /** The put goes on as if it had come the long way. It waits for no write, and none for it. */
  #adopt ({ write, caller, deadlineMs, calls }: LeavingPut, from: PutBatch): OutgoingWrite {
    const { holder, concern, timeoutMs } = from.terms
    const nowMs = this.#context.ports.clock.monotonicMs()
    const outgoing = new OutgoingWrite({
      call: ++this.#calls,
      group: undefined,
      write,
      concern,
      timeoutMs,
      deadlineMs,
      onEnded: this.#onEnded
    })
    outgoing.caller = caller
    outgoing.calls = calls
    outgoing.isAsked = from.isSent
    this.#underWay.adopted(outgoing)
    this.#overtaking.begun(outgoing, write.version)
    if (from.isSent) this.#followed.sent(write.key, holder.id, nowMs)
    else this.#sender.enqueue(outgoing)
    // Whole milliseconds, so that many share a timer.
    outgoing.deadline = this.#deadlines.watch(Math.max(0, Math.ceil(deadlineMs - nowMs)), outgoing)
    return outgoing
  }

  /** Not at once: the other outcomes of its batch are judged first. */
  readonly #onEnded = (outgoing: OutgoingWrite): void => {
    if (this.#ended.push(outgoing) === 1) void Promise.resolve().then(() => this.#tellEnded())
  }

  #tellEnded (): void {
    const ended = this.#ended.splice(0)
    // One that failed may stand; but what is acknowledged must not be left out for its sake.
    for (const outgoing of ended) this.#overtaking.ended(outgoing, outgoing.error === undefined)
    for (const outgoing of ended) {
      outgoing.deadline?.cancel()
      outgoing.stopListening?.()
      this.#order.ended(outgoing)
      this.#underWay.ended(outgoing)
    }
    for (const { caller, write, error } of ended) {
      if (error === undefined) caller?.settled()
      else caller?.failed(write, error)
    }
  }

  /** Whether `forward` would throw a BusyError. */
  get isFull (): boolean {
    return !this.#closed && this.#underWay.isFull
  }

  /** Whether a write to this record has been restamped, and has not ended yet. */
  isRestamping (key: string): boolean {
    return this.#overtaking.isRestamping(key)
  }

  /**
   * The holder that a read of this record is to ask first, because it took what this process wrote
   * to it a moment ago; undefined for any.
   */
  holderToRead (key: string): string | undefined {
    const asked = this.#lane.holderOf(key)
    return asked !== undefined || this.#followed.isEmpty
      ? asked
      : this.#followed.forRead(key, this.#context.ports.clock.monotonicMs())
  }

  /** How many writes are on their way. */
  get onTheirWay (): number {
    return this.#underWay.count
  }

  /** Resolves when no write is on its way any more. */
  async idle (): Promise<void> {
    await this.#underWay.idle()
  }

  /** A write was taken on this node, while others may be on their way. */
  takenHere (write: Write): void {
    const { here } = this.#router
    this.#lane.leave(write.key)
    if (here !== undefined && (write.operations !== undefined || !this.#followed.isEmpty)) {
      this.#followed.takenAt(write.key, here, this.#context.ports.clock.monotonicMs())
    }
    if (this.#underWay.count > 0) this.#overtaking.takenHere(write)
  }

  close (): void {
    this.#closed = true
    this.#lane.close()
    for (const outgoing of [...this.#sender.close(), ...this.#order.close()]) {
      outgoing.abandon(new ClosedError('connection'))
    }
  }
}
