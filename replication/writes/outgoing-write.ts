/**
 * One write on its way to a replica, through all its attempts, and the result that its caller gets.
 *
 *   attempt --applied--> done
 *           --rejected for good--> failed
 *           --no reply, or a retryable error--> backoff --> attempt at the next replica
 *   any state --timeout--> failed (SPEC K1)
 *
 * A write keeps its version through all attempts, so a retry after a lost reply changes nothing.
 * Only a write that was rejected because the record has a newer version is restamped
 * (write-versions.ts). An increment has an identity, so its copies count once.
 *
 * If a replica rejects a write as being in the future, the other replicas are tried, because they
 * may see different clocks. If a replica's store has failed or is slow, the write may be only in
 * its memory. The write is then sent to the next replica, unless its effect depends on which
 * replica applies it.
 */
import { backoffMs } from '../../engine/async/backoff.js'
import { asPartialFailure, abortedBy, onAbort } from '../../engine/async/call.js'
import { EnvelopeError, MillpondError, RemoteError, TimeoutError,
  WriteConcernError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { bytesOfFieldChange } from '../../engine/record/entry.js'
import { intervals } from '../../engine/timing.js'
import { asRetry, dependsOnReplica, type Write } from '../../engine/write/write.js'
import { mayTryElsewhere, type WriteConcern } from '../deltas/write-concern.js'
import { MAY_SUCCEED_ELSEWHERE, type WriteOutcome } from './write-protocol.js'

/** The size of an operation's names and numbers, apart from its field and value. */
const OPERATION_BYTES = 64

/** Receives the result of a write once, never during the call that began it. Must not throw. */
export interface WriteCaller {
  settled(): void
  failed(write: Write, error: Error): void
}

export interface OutgoingWriteOptions {
  /** Undefined if no node that runs the cache is known yet. */
  readonly group: number | undefined
  readonly write: Write
  readonly concern: WriteConcern
  readonly timeoutMs: number
  /** On the monotonic clock. */
  readonly deadlineMs: number
  /** Called once. */
  readonly onEnded: (outgoing: OutgoingWrite) => void
  /** Called at the deadline. @returns whether the deadline was extended */
  readonly renew?: ((outgoing: OutgoingWrite) => boolean) | undefined
}

/** What decides whether a write can be retried. */
export interface RetryContext {
  /** No retry is possible, because the connection is closed. */
  readonly isLast: boolean
  /** How many nodes hold the write's placement group. */
  readonly replicas: number
  /** The error is final for this replica, but another one may accept the write. */
  readonly isRefusedHere?: boolean
}

/**
 * The first backoff before a write is retried on another replica. It doubles each time.
 */
export const MIN_WRITE_RETRY_MS = 10
/**
 * The longest backoff. Retries continue until the write times out, since a server takes seconds to
 * restart.
 */
const MAX_WRITE_RETRY_MS = 500

export class OutgoingWrite {
  /** The placement group, once it is known. */
  group: number | undefined
  readonly concern: WriteConcern
  readonly timeoutMs: number
  /** On the monotonic clock. */
  deadlineMs: number
  /** Its approximate size in a batch. */
  bytes: number
  /** Writes of other processes with at least this version were made after this one was called. */
  calledAt: number
  /** Its links in the queue of its key, and whether it has left that queue (write-forwarder.ts). */
  previous: OutgoingWrite | undefined
  next: OutgoingWrite | undefined
  sibling: OutgoingWrite | undefined
  hash = 0
  isRemoved = false
  /** Whether its next attempt is scheduled, and the backoff before that attempt. */
  isScheduled = false
  pauseMs = 0
  timesRestamped = 0
  /** The replica of its last attempt, or the replica of the earlier write that it follows. */
  replica: string | undefined
  /** Since when the writes of its key have stuck to that replica, although another is preferred. */
  followsSinceMs: number | undefined
  /** Whether it was sent to a replica that has not replied yet, and so may still apply it. */
  isAsked = false
  isInWindow = false
  /**
   * When a write of its queue last succeeded, and the error of the last failed attempt since then.
   * Undefined for a queue of one write.
   */
  progress: { atMs: number, error?: Error | undefined } | undefined
  /** Why it has failed, once it has. */
  error: Error | undefined
  /** State of the forwarder. It is kept here because a map would cost more. */
  caller: WriteCaller | undefined
  deadline: Timer | undefined
  stopListening: (() => void) | undefined
  readonly renew: OutgoingWriteOptions['renew']
  readonly #onEnded: (outgoing: OutgoingWrite) => void
  #write: Write
  /** The callers of puts that were coalesced into it. */
  #laterCallers: WriteCaller[] | undefined
  /** The replicas at which an attempt of this round has failed. */
  #failedAt: Set<string> | undefined
  #restamps = true
  #isSettled = false
  #attempts = 0
  #silences = 0
  #storesFailed = 0
  #refusals = 0
  /** Set once an attempt got no reply, or a reply that does not rule out a change. */
  #mayStand = false
  #wasTaken = false
  /** The error of the last attempt. */
  #last: Error | undefined

  constructor (
    { group, write, concern, timeoutMs, deadlineMs, onEnded, renew }: OutgoingWriteOptions
  ) {
    this.calledAt = write.version
    this.group = group
    this.#write = write
    this.concern = concern
    this.timeoutMs = timeoutMs
    this.deadlineMs = deadlineMs
    this.bytes = sizeOf(write)
    this.#onEnded = onEnded
    this.renew = renew
  }

  get write (): Write {
    return this.#write
  }

  /**
   * Whether this process restamps the write if the record has a newer version. If not, the replica
   * must accept it as it is.
   */
  get restamps (): boolean {
    return this.#restamps
  }

  /** Whether a replica may have applied it. */
  get mayStand (): boolean {
    return this.#mayStand
  }

  /** Whether a replica is known to have applied it, but could not store it. */
  get wasTaken (): boolean {
    return this.#wasTaken
  }

  /**
   * Whether one attempt gets all the remaining time, with none reserved for other replicas. That
   * applies if the write concern waits for replicas, and to a write that cannot move to another
   * replica after a missing reply or a slow store.
   */
  get needsAllTime (): boolean {
    if (this.concern === 'buffered') return false
    return !mayTryElsewhere(this.concern) || dependsOnReplica(this.#write)
  }

  /** Replaces the write with a restamped or reduced one. No replica may have applied it. */
  becomes (write: Write): void {
    this.#write = write
  }

  /** Replaces the write with a later put. Both callers get the outcome of that put. */
  coalesce (write: Write, caller: WriteCaller): void {
    this.#write = write
    this.calledAt = write.version
    this.bytes = sizeOf(write)
    ;(this.#laterCallers ??= []).push(caller)
  }

  /** How many calls it stands for. */
  get calls (): number {
    return 1 + (this.#laterCallers?.length ?? 0)
  }

  /** Reports the outcome to its callers. */
  report (): void {
    if (this.caller !== undefined) this.#notify(this.caller)
    this.#laterCallers?.forEach(caller => this.#notify(caller))
  }

  #notify (caller: WriteCaller): void {
    if (this.error === undefined) caller.settled()
    else caller.failed(this.#write, this.error)
  }

  /**
   * Directs it to the replica that applied the previous write, unless all replicas have that one. A
   * set removal affects only the adds that its replica has seen, and a delete only the increments.
   */
  follow (earlier: OutgoingWrite): void {
    if (earlier.error !== undefined || earlier.concern === 'in-sync' || this.isAsked) return
    this.replica = earlier.replica
    this.followsSinceMs = earlier.followsSinceMs
  }

  /**
   * Call it if it shares a batch with the previous write, whose event time may be in the future.
   */
  comesAfter ({ calledAt, write }: OutgoingWrite): void {
    this.calledAt = Math.max(this.calledAt, calledAt, write.version + 1)
  }

  restampsNoMore (): void {
    this.#restamps = false
  }

  /** Whether it is alone in its queue, and nothing has happened to it yet. */
  get isFresh (): boolean {
    return this.replica === undefined && this.#attempts === 0 && this.progress === undefined
  }

  /** Attempts that failed so far. */
  get attempts (): number {
    return this.#attempts
  }

  /** Failed attempts that timed out. */
  get silences (): number {
    return this.#silences
  }

  /** Whether the outcome is final. Later replies change nothing. */
  get isSettled (): boolean {
    return this.#isSettled
  }

  failedAt (replica: string): void {
    this.#failedAt ??= new Set()
    this.#failedAt.add(replica)
  }

  /** The replicas that have not failed in this round. If none is left, a new round begins. */
  untriedOf (replicas: readonly string[]): readonly string[] {
    if (this.#failedAt === undefined) return replicas
    const left = replicas.filter(replica => this.#failedAt?.has(replica) === false)
    if (left.length > 0) return left
    this.#failedAt = undefined
    return replicas
  }

  /** Records a failed attempt on this node, made before the write was forwarded. */
  triedHere (error: Error, node?: string): void {
    if (node !== undefined) this.failedAt(node)
    this.#attempts++
    this.#storesFailed++
    this.#mayStand = true
    this.#wasTaken = true
    this.#write = asRetry(this.#write)
    this.#last = error
  }

  succeed (): void {
    if (this.#isSettled) return
    this.#isSettled = true
    this.#onEnded(this)
  }

  /**
   * Handles a rejection by a replica, or its failure to reach the write concern.
   * @returns the backoff before the next attempt in milliseconds, or null if there is none
   */
  answered (outcome: WriteOutcome, nowMs: number, retry: RetryContext): number | null {
    if (this.#isSettled) return null
    const { code, message, changed, retryable, concern } = outcome
    const error = concern === undefined
      ? new RemoteError(code, message, outcome)
      : new WriteConcernError(
        concern.wanted,
        concern.reached,
        concern.needed,
        this.timeoutMs,
        concern.reason
      )
    const isStoreAtFault = code === 'STORE' || (code === 'TIMEOUT' && this.concern === 'durable') ||
      (code === 'WRITE_CONCERN' && this.concern === 'in-sync' &&
        this.deadlineMs - nowMs > intervals.storeSlowMs)
    this.#wasTaken ||= isStoreAtFault && changed !== 'no'
    const isElsewhere = isStoreAtFault && !dependsOnReplica(this.write) &&
      ++this.#storesFailed < retry.replicas
    const isOfReplica = MAY_SUCCEED_ELSEWHERE.includes(code)
    if (isElsewhere || (isOfReplica && ++this.#refusals < retry.replicas)) {
      return this.failed(error, nowMs, { ...retry, isRefusedHere: true })
    }
    if (changed === 'no' && retryable) return this.failed(error, nowMs, retry)
    this.#giveUp(error)
    return null
  }

  /**
   * Handles a failed attempt.
   * @returns the backoff before the next attempt in milliseconds, or null if there is none
   */
  failed (
    error: Error,
    nowMs: number,
    { isLast, isRefusedHere = false }: Pick<RetryContext, 'isLast' | 'isRefusedHere'>
  ): number | null {
    if (this.#isSettled) return null
    this.#attempts++
    if (error instanceof TimeoutError) this.#silences++
    this.#mayStand ||= mayHaveChanged(error)
    this.#last = error
    if (this.progress !== undefined) this.progress.error = error
    if (this.#mayStand) this.#write = asRetry(this.#write)
    if (isLast || !(error instanceof MillpondError) || !(error.retryable || isRefusedHere)) {
      this.#giveUp(error)
      return null
    }
    if (nowMs >= this.deadlineMs) {
      this.expire()
      return null
    }
    return backoffMs(this.#attempts, MIN_WRITE_RETRY_MS, MAX_WRITE_RETRY_MS)
  }

  /** Fails the write with a timeout, unless its deadline is extended. */
  expire (): void {
    if (this.#isSettled || this.renew?.(this) === true) return
    const waited = this.previous === undefined ? '' : ' (behind an earlier write to that key)'
    const cause = this.#last ?? this.progress?.error
    const why = cause === undefined ? waited : ` (${cause.message})`
    this.#mayStand ||= this.isAsked
    const late = new TimeoutError(
      `write of ${JSON.stringify(this.write.key)}${why}`,
      this.timeoutMs,
      {
        changed: this.#mayStand ? 'maybe' : 'no',
        cause
      }
    )
    this.#fail(late)
  }

  /** @throws whatever a custom AbortSignal implementation throws */
  abandonOn (signal: AbortSignal): void {
    const abandon = (): void => this.abandon(abortedBy(signal, this.isAsked ? 'maybe' : 'no'))
    this.stopListening = onAbort(signal, abandon)
  }

  /** Fails the write without further attempts. */
  abandon (error: Error): void {
    if (!this.#isSettled) this.#giveUp(error)
  }

  /**
   * A rejected last attempt does not rule out that an earlier one took effect, so the error says
   * so.
   */
  #giveUp (error: Error): void {
    this.#fail(
      this.#mayStand && error instanceof MillpondError
        ? asPartialFailure(error, 'an earlier attempt may have taken effect')
        : error
    )
  }

  #fail (error: Error): void {
    this.#isSettled = true
    this.#mayStand ||= mayHaveChanged(error)
    this.error = error
    this.#onEnded(this)
  }
}

/** An unreadable reply counts too: the replica that sent it may have applied the write. */
function mayHaveChanged (error: Error): boolean {
  return !(error instanceof MillpondError) || error.changed !== 'no' ||
    error instanceof EnvelopeError
}

/** The approximate size of the write in a batch. */
export function sizeOf (
  { key, row, operations }: Pick<Write, 'key' | 'row' | 'operations'>
): number {
  const size = key.length + row.bytes.length + row.shape.nameBytes
  if (operations === undefined) return size
  return operations.reduce(
    (sum, each) =>
      sum + OPERATION_BYTES +
      bytesOfFieldChange(each.kind === 'remove' ? { ...each, kind: 'add' } : each),
    size
  )
}
