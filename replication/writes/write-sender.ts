/**
 * Sends the writes that are due, in batches for each replica, and hands each write its outcome.
 *
 *   first of its key --linger--> batch, with the writes behind it --> ReplicaRequests
 *          ^                                                               |
 *          +------- backoff <-- OutgoingWrite: retry? <-- outcome ---------+
 *
 * The writes of one turn of the event loop are sent together, as a round. While two rounds are
 * unanswered, further writes linger until one is answered. So batches grow as replicas get slower,
 * and no timer delays a write to a replica that keeps up.
 *
 * The bytes that are sent at a time are bounded. Heartbeats queue behind them on the connection,
 * and a node whose heartbeats are late is considered dead.
 */
import { fingerprintOf } from '../../engine/base/hash.js'
import { asError } from '../../engine/base/thrown.js'
import { isPlainObject } from '../../engine/checks/arguments.js'
import { isCount } from '../../engine/checks/decoded-values.js'
import { ClosedError, EnvelopeError, type UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Timer } from '../../engine/ports.js'
import { answerReserveMs, attemptMs, intervals, type Timing } from '../../engine/timing.js'
import { encodeWrites } from '../../engine/write/write.js'
import type { CacheAccess } from '../contexts.js'
import { isSameConcern, type WriteConcern } from '../deltas/write-concern.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { noReplica, type Router } from '../membership/router.js'
import { traceForward, tracesIn, type WriteTraces } from '../transport/tracing.js'
import type { OutgoingWrite } from './outgoing-write.js'
import { outcomesIn, type WriteBatch, type WriteOutcome,
  type WriteOutcomes } from './write-protocol.js'
import { withGeneration } from '../membership/catalog.js'
import type { Restamping } from './write-versions.js'

/* Chooses the replica for the next attempt of a write, and the timeout of that attempt. */

/**
 * How long the queued writes of a key keep going to the replica that took the earlier ones, after
 * another replica has become preferred. It applies only to write concerns that do not wait for
 * all replicas.
 */
const MAX_FOLLOW_WRITES_MS = 200

class AttemptPlanner {
  readonly #timing: Timing
  readonly #router: Router

  constructor (timing: Timing, router: Router) {
    this.#timing = timing
    this.#router = router
  }

  replicasOf (outgoing: OutgoingWrite): readonly string[] {
    return this.#router.replicas(this.groupOf(outgoing))
  }

  groupOf (outgoing: OutgoingWrite): number {
    return outgoing.group ??= this.#router.topology.groupOfKey(outgoing.write.key)
  }

  /** Tries each replica once per round, since their order may change between attempts. */
  replicaFor (outgoing: OutgoingWrite, nowMs: number): string | undefined {
    if (this.#router.isUndiscovered) return undefined
    const replicas = outgoing.untriedOf(this.replicasOf(outgoing))
    const [first, followed] = [replicas[0], outgoing.replica]
    const mayFollow = followed !== undefined && followed !== first && replicas.includes(followed)
    // The time is bounded. Continuous writes would follow each other to the old replica for ever,
    // and it could never hand over.
    outgoing.followsSinceMs = mayFollow ? outgoing.followsSinceMs ?? nowMs : undefined
    const follows = nowMs - (outgoing.followsSinceMs ?? -Infinity) <= MAX_FOLLOW_WRITES_MS
    const id = follows ? followed : first
    return id === undefined || this.#router.incarnationOf(id) === undefined ? undefined : id
  }

  waitMs (outgoing: OutgoingWrite, nowMs: number): number {
    const { deadlineMs, attempts, concern } = outgoing
    const leftMs = roundUpToStep(deadlineMs - nowMs)
    const replicas = this.replicasOf(outgoing)
    // Another replica may store the write sooner. If all others have failed, a slow disk gets all
    // the remaining time.
    const isLastReplica = concern !== 'buffered' && outgoing.untriedOf(replicas).length <= 1
    if (outgoing.needsAllTime || isLastReplica) return leftMs
    const silentRounds = Math.floor(outgoing.silences / Math.max(1, replicas.length))
    return this.#shareMs(concern, leftMs, replicas.length - attempts, silentRounds)
  }

  #shareMs (concern: WriteConcern, leftMs: number, replicas: number, silentRounds = 0): number {
    const shareMs = attemptMs(this.#timing, leftMs, replicas, silentRounds)
    if (concern !== 'in-sync') return shareMs
    // The replica may have to wait until a silent peer drops out, and then for its own store.
    const neededMs = this.#router.pace.failureTimeoutMs + intervals.storeSlowMs
    return Math.min(leftMs, Math.max(shareMs, neededMs))
  }
}

/**
 * The timeout that a replica gets for a write is rounded to this step, so that writes with
 * similar timeouts share a batch. It is finer than any caller's timeout, and coarser than
 * MAX_WRITE_GATHER_MS.
 */
export const WRITE_WAIT_STEP_MS = 50

/** Rounds up, so that writes with nearly the same deadline can share a batch. */
function roundUpToStep (leftMs: number): number {
  const stepMs = WRITE_WAIT_STEP_MS
  return Math.max(1, Math.ceil(leftMs / stepMs) * stepMs)
}

/*
 * Sends one batch of writes to a replica, and waits for their outcomes for as long as the writes
 * have left. A batch or its reply may get lost. So the sender sends reminders while no reply comes,
 * and the replica asks for the batch again if it never arrived
 * (replication/transport/messenger.ts).
 *
 *   batch --> reply
 *         --none--> reminder --> the same reply as to the batch
 *                            --> missing --> batch
 *
 * A reminder carries no writes, so a replica that is only busy, or waits for a missing peer, does
 * not receive the same bytes twice. The replica identifies a batch by its number (write-server.ts).
 * A process must therefore have only one instance per cache: two would use the same numbers, and
 * one would get the outcomes of the other.
 */

/** The numbers of the batches in flight to one incarnation of a replica. */
interface SentNumbers {
  last: number
  /** The batches that wait for their outcomes, in ascending order. */
  readonly waiting: Set<number>
  /** Batches that have ended, and that have not been reported to the replica yet. */
  ended: number[]
}

/** Encoded writes, and what they have in common. */
export interface EncodedBatch extends Pick<OutgoingWrite, 'concern' | 'restamps'> {
  readonly bytes: Uint8Array
  readonly count: number
  readonly traces?: WriteTraces | undefined
  /** Whether a caller still waits for one of them. */
  readonly isWanted: () => boolean
  /** Called with the time that the batch was queued at its replica. */
  onAnswer?: (queuedMs: number) => void
}

/** @param writes must have the same write concern and the same `restamps` */
export function encodedBatchOf (writes: readonly OutgoingWrite[], writer: number): EncodedBatch {
  const [{ concern, restamps }] = writes as readonly [OutgoingWrite]
  return {
    bytes: encodeWrites(writes.map(({ write }) => write), writer),
    count: writes.length,
    concern,
    restamps,
    traces: tracesIn(writes),
    isWanted: () => !writes.every(({ isSettled }) => isSettled)
  }
}

/** A batch in flight to one incarnation of a replica. */
interface SentBatch {
  readonly replica: NodeIncarnation
  readonly encodedBatch: EncodedBatch
  readonly number: number
  readonly numbers: SentNumbers
  /** On the monotonic clock. */
  readonly endMs: number
}

export class ReplicaRequests {
  readonly #context: CacheAccess
  readonly #writer: number
  /** By incarnation of a replica, while batches to it are in flight. */
  readonly #numbers = new Map<number, SentNumbers>()
  /**
   * The greatest number so far. Numbering continues from it for a replica with nothing in flight.
   */
  #greatest = 0

  /** @param writer the incarnation of this process */
  constructor (context: CacheAccess, writer: number) {
    this.#context = context
    this.#writer = writer
  }

  /**
   * @param waitMs the timeout of the reply. The replica gets a little less, so that its reply can
   *   still say how far it got
   * @returns the outcomes, in the order of the writes
   * @throws EnvelopeError if the reply is malformed; UnavailableError, TimeoutError, BusyError or
   *   RemoteError from Messenger.request
   */
  async send (
    replica: NodeIncarnation,
    encodedBatch: EncodedBatch,
    waitMs: number
  ): Promise<WriteOutcomes> {
    const endMs = this.#context.ports.clock.monotonicMs() + waitMs
    const numbers = this.#numbers.get(replica.incarnation) ??
      { last: this.#greatest, waiting: new Set(), ended: [] }
    this.#numbers.set(replica.incarnation, numbers)
    const number = ++numbers.last
    this.#greatest = Math.max(this.#greatest, number)
    numbers.waiting.add(number)
    try {
      const ask = (traceparent?: string) =>
        this.#ask({ replica, encodedBatch, number, numbers, endMs }, waitMs, traceparent)
      return await traceForward(this.#context, replica.id, encodedBatch, ask)
    } finally {
      numbers.waiting.delete(number)
      numbers.ended.push(number)
      if (numbers.waiting.size === 0) this.#numbers.delete(replica.incarnation)
    }
  }

  async #ask (batch: SentBatch, waitMs: number, traceparent?: string): Promise<WriteOutcomes> {
    const { messenger, subjects } = this.#context
    const { replica, encodedBatch } = batch
    const answer = await messenger.request(
      subjects.writes(replica.id),
      this.#messageOf(batch, true),
      waitMs,
      {
        what: `write to node ${replica.id}`,
        changes: true,
        node: replica.id,
        traceparent,
        retryMessage: isMissing =>
          this.#isNeeded(batch) ? this.#messageOf(batch, isMissing) : undefined
      }
    )
    const { ranges, queuedMs } = isPlainObject(answer) ? answer : { ranges: answer, queuedMs: 0 }
    const outcomes = outcomesIn(ranges, encodedBatch.count)
    if (outcomes !== undefined) encodedBatch.onAnswer?.(isCount(queuedMs) ? queuedMs : 0)
    if (outcomes === undefined) {
      throw new EnvelopeError(
        'shape',
        `${replica.id} sent an invalid reply to a batch of writes`
      )
    }
    return outcomes
  }

  /**
   * Whether to send the batch or a reminder again. Writes that all their callers have given up must
   * not arrive late. After `endMs` the replica may have forgotten this process, and would apply the
   * batch a second time.
   */
  #isNeeded ({ encodedBatch, endMs }: SentBatch): boolean {
    return this.#context.ports.clock.monotonicMs() < endMs && encodedBatch.isWanted()
  }

  /** @param isWhole false for a reminder, which carries no writes */
  #messageOf (
    { replica, encodedBatch: { bytes, concern, restamps, traces }, number, numbers, endMs }:
      SentBatch,
    isWhole: boolean
  ): WriteBatch {
    const leftMs = Math.max(0, endMs - this.#context.ports.clock.monotonicMs())
    const [first = number] = numbers.waiting
    const message = withGeneration<WriteBatch>({
      cache: this.#context.cache,
      to: replica.incarnation,
      concern,
      timeoutMs: Math.max(0, Math.ceil(leftMs - answerReserveMs(leftMs))),
      restamps,
      writer: this.#writer,
      number,
      first,
      ended: []
    }, this.#context.generation)
    if (!isWhole) return message
    message.writes = bytes
    if (traces !== undefined) message.traces = traces
    message.ended = numbers.ended.filter(each => each > first)
    numbers.ended = []
    return message
  }
}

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

/**
 * Writes that have been sent and in flight for this long stop counting toward maxWriteBytesAhead.
 * The replica has them by then, and is waiting for its peers.
 */
const CAPACITY_RELEASE_MS = 500
/**
 * The longest that writes linger behind unanswered batches, which may be waiting for other
 * reasons.
 */
const MAX_WRITE_GATHER_MS = 10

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
    const timer = timers.after(isNow ? 0 : MAX_WRITE_GATHER_MS, () => {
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
    let [last, capacity, waitMs] = [first, this.#weightOf(first),
      this.#attempts.waitMs(first, nowMs)]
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
      it.replica === replica && it.waitMs === waitMs &&
      areAlike(it.writes[0] as OutgoingWrite, first)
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
    const timer = timers.after(CAPACITY_RELEASE_MS, () => {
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

/*
 * The write window limits how many writes of this process are in flight (SPEC K15). Further writes
 * wait in the process, where they coalesce. Writes that only wait behind an earlier one of their
 * key do not count, or one stuck key would block all others.
 *
 * A replica reports when a batch had to queue behind other writes. The window then shrinks in
 * proportion, and otherwise grows, as in TCP. This keeps the queues of overloaded nodes far shorter
 * than a timeout. Latency is not used as a signal, because large batches are the best response to a
 * slow disk, a missing replica or a node that is busy with a repair.
 */

/** Fractions of the largest window. It starts small, because many writers may start at once. */
const INITIAL_SHARE = 1 / 16
const MIN_SHARE = 1 / 128
/** Smaller batches would cost their replica more than they save it. */
const MIN_WINDOW_WRITES = 128
const MIN_SHRINK_FACTOR = 1 / 8
/** Growth for each write that is answered without queueing. */
const GROWTH = 1 / 16

export class WriteWindow {
  size: number
  /** Writes that are due or sent. An abandoned write counts until its batch is answered. */
  used = 0
  /** Changes when the window shrinks. Batches that were sent before that do not shrink it again. */
  generation = 0
  readonly #max: number
  readonly #min: number

  constructor ({ maxWritesInFlight }: Pick<Limits, 'maxWritesInFlight'>) {
    this.#max = maxWritesInFlight
    this.#min = Math.min(
      maxWritesInFlight,
      Math.max(MIN_WINDOW_WRITES, maxWritesInFlight * MIN_SHARE)
    )
    this.size = Math.max(this.#min, maxWritesInFlight * INITIAL_SHARE)
  }

  /** How many more writes may follow others of their key. A full window must not stop them. */
  get spare (): number {
    return this.size * 2 - this.used
  }

  enter (outgoing: OutgoingWrite): void {
    if (!outgoing.isInWindow) this.used++
    outgoing.isInWindow = true
  }

  leave (outgoing: OutgoingWrite): void {
    if (outgoing.isInWindow) this.used--
    outgoing.isInWindow = false
  }

  /**
   * @param generation the generation when the batch was sent
   * @param queuedMs how long the batch waited at its replica before it was processed
   */
  answered (generation: number, writes: number, queuedMs: number): void {
    const share = intervals.writeQueueTargetMs / queuedMs
    if (share >= 1) this.size = Math.min(this.#max, this.size + writes * GROWTH)
    else if (generation === this.generation) {
      this.generation++
      this.size = Math.max(this.#min, this.size * Math.max(MIN_SHRINK_FACTOR, share * 0.75))
    }
  }
}

/*
 * Read-your-writes: remembers which replicas took the recent writes of this process. A read of such
 * a record goes there first, until every other replica has the write too.
 *
 * Most writers never read what they wrote, so the keys of a batch are only listed, and are indexed
 * at the first read.
 */

interface TakenKeys {
  readonly keys: readonly number[]
  readonly replica: string
  /** On the monotonic clock. */
  readonly atMs: number
}

export class RecentReplicas {
  /** The oldest first. */
  readonly #listed: TakenKeys[] = []
  /** Two generations, so that the old one can be dropped at once without a delete for each key. */
  #young = new Map<number, TakenKeys>()
  #old = new Map<number, TakenKeys>()
  #rotatedMs = -Infinity

  get isEmpty (): boolean {
    return this.#listed.length + this.#young.size + this.#old.size === 0
  }

  /** @param keys key fingerprints. The array is retained */
  took (keys: readonly number[], replica: string, nowMs: number): void {
    this.#forget(nowMs)
    this.#listed.push({ keys, replica, atMs: nowMs })
  }

  /**
   * The replica that has all writes of this process to the record, or undefined if all have them.
   */
  forRead (key: string, nowMs: number): string | undefined {
    this.#forget(nowMs)
    if (this.#listed.length > 0) {
      for (const taken of this.#listed.splice(0)) {
        for (const each of taken.keys) this.#young.set(each, taken)
      }
    }
    const print = fingerprintOf(key)
    const taken = this.#young.get(print) ?? this.#old.get(print)
    return taken === undefined || nowMs - taken.atMs > intervals.followMs
      ? undefined
      : taken.replica
  }

  #forget (nowMs: number): void {
    const { followMs } = intervals
    while (nowMs - (this.#listed[0]?.atMs ?? nowMs) > followMs) this.#listed.shift()
    if (nowMs - this.#rotatedMs <= followMs) return
    this.#old = this.#young
    this.#young = new Map()
    this.#rotatedMs = nowMs
  }
}
