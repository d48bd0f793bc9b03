/**
 * Sends writes to a holder of their shard, in batches per holder, and tries another holder when one
 * does not answer. Writes that are on their way are bounded in number: a writer that runs ahead is
 * told at once. Each write ends when its time is up, whatever its holders do (SPEC K1).
 *
 *   submit --> CallOrder --> queue --batch delay, or full--> batches per holder --> HolderRequests
 *                              ^                                                        |
 *                              +--- pause <-- OutgoingWrite: try again? <-- outcome ----+
 */
import { asError } from '../../engine/base/thrown.js'
import { ClosedError, type UnavailableError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { intervals, writeBatchDelayMs } from '../../engine/timing.js'
import type { HybridClock } from '../../engine/base/hlc.js'
import type { Write } from '../../engine/write/write.js'
import type { CacheAccess } from '../contexts.js'
import type { WriteConcern } from '../deltas/write-concern.js'
import type { NodeLife } from '../membership/heartbeat.js'
import { noHolder, type Router } from '../membership/router.js'
import { Deadlines } from '../../engine/calls/deadlines.js'
import { Attempts } from './attempts.js'
import { CallOrder } from './call-order.js'
import { OutgoingWrite, type WriteCaller } from './outgoing-write.js'
import { Overtaking } from './overtaking.js'
import { FollowedHolders } from './followed-holders.js'
import { HolderRequests } from './holder-requests.js'
import { OrderedBatches } from './ordered-batches.js'
import { SendRoom } from './send-room.js'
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
  readonly #context: CacheAccess
  readonly #router: Router
  readonly #requests: HolderRequests
  readonly #deadlines: Deadlines
  readonly #overtaking: Overtaking
  readonly #order: CallOrder
  #queue: OutgoingWrite[] = []
  readonly #room: SendRoom
  readonly #followed = new FollowedHolders()
  readonly #underWay: WritesUnderWay
  readonly #attempts: Attempts
  readonly #ended: OutgoingWrite[] = []
  #calls = 0
  #timer: Timer | undefined
  #closed = false

  /**
   * @param clock dates the writes that enter here
   * @param writer the life of this process
   */
  constructor (context: CacheAccess, router: Router, clock: HybridClock, writer: number) {
    this.#context = context
    this.#router = router
    this.#requests = new HolderRequests(context, writer)
    this.#attempts = new Attempts(context.timing, router, this.#followed)
    this.#room = new SendRoom(context.limits)
    this.#underWay = new WritesUnderWay(context.limits)
    this.#deadlines = new Deadlines(context.ports)
    this.#overtaking = new Overtaking(clock, context.limits)
    this.#order = new CallOrder(
      this.#deadlines,
      this.#overtaking,
      outgoing => this.#enqueue(outgoing)
    )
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
    { concern, timeoutMs, triedHere, signal }: WriteTerms,
    caller: WriteCaller
  ): void {
    const refused = this.#closed
      ? new ClosedError('connection')
      : this.#underWay.lackOfRoom([write])
    if (refused !== undefined) throw triedHere ?? refused // that says nothing about here
    const outgoing = new OutgoingWrite({
      call: ++this.#calls,
      group: shard === undefined ? undefined : this.#router.topology.groupOf(shard),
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

  /** @throws BusyError when these writes cannot be taken now */
  assertRoom (writes: readonly Write[]): void {
    const error = this.#underWay.lackOfRoom(writes)
    if (error !== undefined) throw error
  }

  /**
   * The holder that a read of this record is to ask first, because it took what this process wrote
   * to it a moment ago; undefined for any.
   */
  holderToRead (key: string): string | undefined {
    return this.#followed.isEmpty
      ? undefined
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

  #enqueue (outgoing: OutgoingWrite): void {
    const { ports, timing, limits } = this.#context
    this.#queue.push(outgoing)
    // Once: with every further write the sending would be put off again.
    const full = this.#queue.length === limits.maxWritesPerBatch
    if (full) this.#timer?.cancel()
    if (full || this.#timer === undefined) {
      this.#timer = ports.timers.after(
        full ? 0 : writeBatchDelayMs(timing),
        () => this.#sendAll()
      )
    }
  }

  #sendAll (): void {
    this.#timer = undefined
    const batches = new OrderedBatches()
    const nowMs = this.#context.ports.clock.monotonicMs()
    const waiting = this.#queue.splice(0).filter(({ isSettled }) => !isSettled)
    if (this.#router.isUnheard) {
      const error = this.#router.unheard() // for all: it is made of all that is known of the nodes
      for (const outgoing of waiting) this.#failed(outgoing, error)
      return
    }
    const withoutHolder = new Map<number, UnavailableError>()
    for (const outgoing of waiting) {
      const holder = this.#attempts.holderFor(outgoing, nowMs)
      if (holder === undefined) {
        const group = this.#attempts.groupOf(outgoing)
        const error = withoutHolder.get(group) ?? noHolder(this.#router, [group])
        withoutHolder.set(group, error)
        this.#failed(outgoing, error)
        continue
      }
      if (!this.#room.take(outgoing)) continue
      batches.add(outgoing, holder, this.#attempts.waitMs(outgoing, nowMs))
      outgoing.isAsked = true
      this.#followed.sent(outgoing.write.key, holder.id, nowMs)
    }
    for (const { holder, writes, waitMs } of batches.within(this.#context.limits)) {
      void this.#send(holder, writes, waitMs)
    }
  }

  async #send (
    holder: NodeLife,
    writes: readonly OutgoingWrite[],
    waitMs: number
  ): Promise<void> {
    const free = this.#freeing(writes)
    try {
      const outcomes = await this.#requests.send(holder, writes, waitMs)
      const nowMs = this.#context.ports.clock.monotonicMs()
      writes.forEach((outgoing, i) => {
        this.#underWay.isBack(outgoing)
        this.#followed.answered(outgoing.write.key, holder.id, false, nowMs)
        const others = {
          isLast: this.#closed,
          holders: this.#attempts.holdersOf(outgoing).length
        }
        const outcome = outcomes[i] ?? null
        if (typeof outcome?.above === 'number') this.#overtaken(outgoing, outcome.above)
        else {
          if (outcome !== null) outgoing.failedAt(holder.id)
          this.#again(outgoing, outgoing.answered(outcome, nowMs, others))
        }
      })
    } catch (error) {
      const nowMs = this.#context.ports.clock.monotonicMs()
      for (const outgoing of writes) {
        this.#followed.answered(outgoing.write.key, holder.id, true, nowMs)
        outgoing.failedAt(holder.id)
        this.#failed(outgoing, asError(error))
      }
    } finally {
      free()
    }
  }

  /**
   * @returns gives the room of these writes back, once; that is done after a while in any case, if
   *   they have left by then
   */
  #freeing (writes: readonly OutgoingWrite[]): () => void {
    const { ports: { timers }, messenger: { transport } } = this.#context
    let isFree = false
    const free = (): void => {
      if (isFree) return
      isFree = true
      timer.cancel()
      const waited = this.#room.free(writes)
      if (waited.length === 0) return
      this.#queue = [...waited, ...this.#queue] // before those that came later
      this.#timer ??= timers.after(0, () => this.#sendAll())
    }
    const timer = timers.after(intervals.sendRoomMs, () => {
      // Where the connection is lost, so is all that was on it.
      void transport.flush().then(free, free)
    })
    return free
  }

  /** The next attempt needs no pause: the holder is there. */
  #overtaken (outgoing: OutgoingWrite, above: number): void {
    if (outgoing.isSettled) return
    const judged = this.#overtaking.judge(outgoing, above)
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
    else this.#enqueue(outgoing)
  }

  /** A write was taken on this node, while others may be on their way. */
  takenHere (write: Write): void {
    const { here } = this.#router
    if (here !== undefined && (write.operations !== undefined || !this.#followed.isEmpty)) {
      this.#followed.takenAt(write.key, here, this.#context.ports.clock.monotonicMs())
    }
    if (this.#underWay.count > 0) this.#overtaking.takenHere(write)
  }

  #failed (outgoing: OutgoingWrite, error: Error): void {
    const nowMs = this.#context.ports.clock.monotonicMs()
    this.#underWay.isBack(outgoing)
    this.#again(outgoing, outgoing.failed(error, nowMs, { isLast: this.#closed }))
  }

  #again (outgoing: OutgoingWrite, pauseMs: number | null): void {
    if (pauseMs === null) return
    this.#context.ports.timers.after(pauseMs, () => this.#enqueue(outgoing))
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
    for (
      const outgoing of [...this.#queue.splice(0), ...this.#room.close(), ...this.#order.close()]
    ) {
      outgoing.abandon(new ClosedError('connection'))
    }
  }
}
