/**
 * One write on its way to a holder, through all its attempts, and what its writer is told at the
 * end.
 *
 *   attempt --taken--> done
 *           --refused for good--> rejected
 *           --no answer, or refused for now--> pause --> attempt, at the next holder
 *   anything --time is up--> rejected (SPEC K1)
 *
 * A write keeps its version through every attempt, so trying again after a lost answer changes
 * nothing; one that was refused because something newer stands there is restamped (restamping.ts).
 * An increment has an identity, by which its copies count once.
 *
 * A holder that refuses a write as one of the future may hear other clocks than the next one does,
 * so each holder is asked. A holder whose store failed, or is slow, may have the write in memory
 * alone. The write is then sent to the next holder, unless its effect depends on where it is taken.
 */
import { besides } from '../../engine/calls/all-of.js'
import { abortedBy } from '../../engine/calls/call.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import { EnvelopeError, MillpondError, RemoteError, TimeoutError,
  WriteConcernError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import { bytesOfUse } from '../../engine/record/entry-size.js'
import { intervals, writeRetryMs } from '../../engine/timing.js'
import { asRetry, dependsOnReplica, type Write } from '../../engine/write/write.js'
import { mayTryElsewhere, type WriteConcern } from '../deltas/write-concern.js'
import { MAY_SUCCEED_ELSEWHERE, type WriteOutcome } from './write-protocol.js'

/** The names and numbers of an operation, beside its field and its value. */
const OPERATION_BYTES = 64

/** Is told once how a write has ended, never during the call that began it. Must not throw. */
export interface WriteCaller {
  settled(): void
  failed(write: Write, error: Error): void
}

export interface OutgoingWriteOptions {
  /** Undefined where no node that runs the cache was heard of yet. */
  readonly group: number | undefined
  readonly write: Write
  readonly concern: WriteConcern
  readonly timeoutMs: number
  /** On the monotonic clock. */
  readonly deadlineMs: number
  /** Is called once. */
  readonly onEnded: (outgoing: OutgoingWrite) => void
  /** Is asked when its time is up. @returns whether it has been given more */
  readonly renew?: ((outgoing: OutgoingWrite) => boolean) | undefined
}

/** Whether there can be other attempts. */
export interface Others {
  /** There is none: the connection is closed. */
  readonly isLast: boolean
  /** How many nodes hold the write's placement group. */
  readonly holders: number
  /** The node that was asked refuses for good, and others may not. */
  readonly isRefusedHere?: boolean
}

export class OutgoingWrite {
  /** The placement group, once it is known. */
  group: number | undefined
  readonly concern: WriteConcern
  readonly timeoutMs: number
  /** On the monotonic clock. */
  deadlineMs: number
  /** About as many as it takes in a batch. */
  bytes: number
  /** Writes of other processes from this version on came after its call. */
  calledAt: number
  /** Its neighbours in the queue of its key, and whether it has left that (key-queues.ts). */
  previous: OutgoingWrite | undefined
  next: OutgoingWrite | undefined
  sibling: OutgoingWrite | undefined
  hash = 0
  isRemoved = false
  /** Whether its next attempt is planned, and the pause before that. */
  isScheduled = false
  pauseMs = 0
  timesRestamped = 0
  /** The replica of its last attempt, or the one that it follows an earlier write to. */
  holder: string | undefined
  /** Since when its key's writes have followed each other there, though another comes first. */
  followsSinceMs: number | undefined
  /** Whether a holder was sent it and has not answered: it may take the write yet. */
  isAsked = false
  isInWindow = false
  /**
   * When a write of its queue last succeeded, and why the last attempt since has failed. A queue of
   * one write has none.
   */
  progress: { atMs: number, error?: Error | undefined } | undefined
  /** Why it has failed, once it has. */
  error: Error | undefined
  /** The forwarder keeps these here until the end: a map for them would cost more. */
  caller: WriteCaller | undefined
  deadline: Timer | undefined
  stopListening: (() => void) | undefined
  readonly renew: OutgoingWriteOptions['renew']
  readonly #onEnded: (outgoing: OutgoingWrite) => void
  #write: Write
  /** The callers of puts that were coalesced into it. */
  #laterCallers: WriteCaller[] | undefined
  /** The holders at which an attempt of this round has failed. */
  #failedAt: Set<string> | undefined
  #restamps = true
  #isSettled = false
  #attempts = 0
  #silences = 0
  #storesFailed = 0
  #refusals = 0
  /** An attempt got no answer so far, or one that does not rule out a change. */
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
   * Whether this process dates it anew where something newer stands above it. Else a holder is to
   * take it as it is.
   */
  get restamps (): boolean {
    return this.#restamps
  }

  /** Whether a holder may have taken it, as far as is known. */
  get mayStand (): boolean {
    return this.#mayStand
  }

  /** Whether a holder is known to have taken it, and could not store it. */
  get wasTaken (): boolean {
    return this.#wasTaken
  }

  /**
   * Whether the holder that is asked gets all the time that is left, and no other one a part of it.
   * The replicas that a write concern waits for need it. So does a write that goes to no
   * other holder when no answer comes, or when the store is slow.
   */
  get needsAllTime (): boolean {
    if (this.concern === 'buffered') return false
    return !mayTryElsewhere(this.concern) || dependsOnReplica(this.#write)
  }

  /** No holder has taken it: it goes on with a later date, or with less. */
  becomes (write: Write): void {
    this.#write = write
  }

  /** A later put takes its place, and both callers get the outcome of that. */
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

  /** Tells its callers how it has ended. */
  tell (): void {
    if (this.caller !== undefined) this.#tell(this.caller)
    this.#laterCallers?.forEach(caller => this.#tell(caller))
  }

  #tell (caller: WriteCaller): void {
    if (this.error === undefined) caller.settled()
    else caller.failed(this.#write, this.error)
  }

  /**
   * It goes to the replica that took the write before it, unless all have that. A removal takes
   * only the adds that its replica has seen, and a delete only the increments.
   */
  follow (earlier: OutgoingWrite): void {
    if (earlier.error !== undefined || earlier.concern === 'in-sync' || this.isAsked) return
    this.holder = earlier.holder
    this.followsSinceMs = earlier.followsSinceMs
  }

  /** It shares a batch with the write before it, which may be an event of the future. */
  comesAfter ({ calledAt, write }: OutgoingWrite): void {
    this.calledAt = Math.max(this.calledAt, calledAt, write.version + 1)
  }

  restampsNoMore (): void {
    this.#restamps = false
  }

  /** Whether it is alone in its queue, and nothing has happened to it yet. */
  get isFresh (): boolean {
    return this.holder === undefined && this.#attempts === 0 && this.progress === undefined
  }

  /** Attempts that failed so far. */
  get attempts (): number {
    return this.#attempts
  }

  /** Those of them that got no answer in their time. */
  get silences (): number {
    return this.#silences
  }

  /** The writer was told: what comes later changes nothing. */
  get isSettled (): boolean {
    return this.#isSettled
  }

  failedAt (holder: string): void {
    this.#failedAt ??= new Set()
    this.#failedAt.add(holder)
  }

  /** Those at which no attempt of this round has failed. Where none is left, a new round begins. */
  untriedOf (holders: readonly string[]): readonly string[] {
    if (this.#failedAt === undefined) return holders
    const left = holders.filter(holder => this.#failedAt?.has(holder) === false)
    if (left.length > 0) return left
    this.#failedAt = undefined
    return holders
  }

  /** A failed attempt on this node came before. */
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
   * A holder has refused it, or could not reach its write concern.
   * @returns how long to wait before the next attempt, in milliseconds; null when there is none
   */
  answered (outcome: WriteOutcome, nowMs: number, others: Others): number | null {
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
      ++this.#storesFailed < others.holders
    const isOfHolder = MAY_SUCCEED_ELSEWHERE.includes(code)
    if (isElsewhere || (isOfHolder && ++this.#refusals < others.holders)) {
      return this.failed(error, nowMs, { ...others, isRefusedHere: true })
    }
    if (changed === 'no' && retryable) return this.failed(error, nowMs, others)
    this.#giveUp(error)
    return null
  }

  /**
   * An attempt failed.
   * @returns how long to wait before the next one, in milliseconds; null when there is none
   */
  failed (
    error: Error,
    nowMs: number,
    { isLast, isRefusedHere = false }: Pick<Others, 'isLast' | 'isRefusedHere'>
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
    return writeRetryMs(this.#attempts)
  }

  /** The time that the write was given is up. */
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

  /** @throws what a signal of the program's own making throws */
  abandonOn (signal: AbortSignal): void {
    const abandon = (): void => this.abandon(abortedBy(signal, this.isAsked ? 'maybe' : 'no'))
    this.stopListening = onAbort(signal, abandon)
  }

  /** There will be no further attempt. */
  abandon (error: Error): void {
    if (!this.#isSettled) this.#giveUp(error)
  }

  /** A last attempt that was refused says nothing about those before it. */
  #giveUp (error: Error): void {
    this.#fail(
      this.#mayStand && error instanceof MillpondError
        ? besides(error, 'an earlier attempt may have taken effect')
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

/** An answer that cannot be read was sent by a holder that may have taken the write. */
function mayHaveChanged (error: Error): boolean {
  return !(error instanceof MillpondError) || error.changed !== 'no' ||
    error instanceof EnvelopeError
}

/** About as many bytes as the write takes in a batch. */
export function sizeOf (
  { key, row, operations }: Pick<Write, 'key' | 'row' | 'operations'>
): number {
  const size = key.length + row.bytes.length + row.shape.nameBytes
  if (operations === undefined) return size
  return operations.reduce(
    (sum, each) =>
      sum + OPERATION_BYTES + bytesOfUse(each.kind === 'remove' ? { ...each, kind: 'add' } : each),
    size
  )
}
