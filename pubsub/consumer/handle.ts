/**
 * `handle` calls a handler for each change of a consumer, and commits what is done (SPEC C29).
 *
 *   running <--> paused --> draining --> ended        any state --> stopped --> ended
 *
 *   batches --> KeyedWork --> the handler --fails too often--> a dead letter, or a stop
 *                   '--> OpenBatches --> commits
 */
import { backoffMs } from '../../engine/async/backoff.js'
import { onAbort } from '../../engine/async/call.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { messageWithCauses, retryableOf } from '../../engine/base/thrown.js'
import type { Fields } from '../../engine/base/values.js'
import type { Change } from '../../engine/changes.js'
import { describe, isToken } from '../../engine/checks/arguments.js'
import { assertFunction, assertFunctions, assertInteger } from '../../engine/checks/options.js'
import { MillpondError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Timer, Timers } from '../../engine/ports.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { isRetryable } from '../client/request-client.js'
import type { ConsumerContext } from '../context.js'
import type { ReplayedLetter } from '../protocol/membership.js'
import { attemptCommit, consumeChecked } from './consumer.js'
import { COMMIT_RETRY_MS, type GroupMember } from './member.js'
import type { CheckedOptions, ConsumedBatch, ConsumeOptions } from './options.js'
import { replaysOfBatch, settles } from './replays.js'
import { resetNoticeOf, withMissedDeletes, type ResetNotice } from './resets.js'
import type { Terms } from './share.js'
import { joinChanges, type Suppression } from './suppression.js'

/*
 * Dead letters: a key whose attempts are used up is stored, so that a commit can pass it (SPEC
 * C29).
 */

/** The error codes of a write that can never succeed unchanged. */
const PERMANENT_CODES: ReadonlySet<string> = new Set(['LIMIT_EXCEEDED', 'VALUE_REFUSED'])

/** Characters of the reason in a dead letter, since an error may quote a whole record. */
const MAX_REASON_CHARACTERS = 1000

/** @throws the errors of a cache's `replace` */
async function storeDeadLetter (
  letters: DeadLetters,
  { key, deleted, fields }: Change,
  { error, ...facts }: {
    readonly error: unknown,
    readonly attempts: number,
    readonly cache: string,
    readonly group: string,
    readonly changedOnly?: true
  }
): Promise<void> {
  const reason = messageWithCauses(error).slice(0, MAX_REASON_CHARACTERS).toWellFormed()
  const letter = { reason, ...facts, deleted }
  try {
    await letters.replace(key, { ...letter, record: fields })
  } catch (refusal) {
    if (!(refusal instanceof MillpondError && PERMANENT_CODES.has(refusal.code))) throw refusal
    // The record may be too large or too deep for one field. Failing here would block the group
    // forever.
    await letters.replace(key, letter)
  }
}

/**
 * The cache name that members announce, or undefined if the letters do not go to a Millpond cache.
 */
function cacheNameOf (letters: DeadLetters | undefined): string | undefined {
  const isCache = typeof letters?.name === 'string' && typeof letters.delete === 'function'
  return isCache && isToken(letters.name) ? letters.name : undefined
}

/**
 * Deletes one version of a letter. The letter of a later failure stays.
 * @throws the errors of a cache's `delete`
 */
export async function deleteDeadLetter (
  letters: DeadLetters,
  key: string,
  version: number
): Promise<void> {
  await letters.delete?.(key, { at: (version + 1) / VERSION_UNITS_PER_MS })
}

/*
 * Runs the changes of many keys concurrently, and those of one key in order (SPEC C29).
 *
 *   a key   ready --> running --done--> removed, or ready with its next change
 *             ^          '--failed--> backoff --'
 *
 * - A key has at most one waiting change. A later change replaces it, as in the cache.
 * - A replaced change is done when its replacement is.
 */

interface KeyedJob<Ticket> {
  readonly change: Change
  /** The member's terms at the time when the change was read. */
  readonly terms: Terms | undefined
  /** The ticket of the earliest change that this job stands for. */
  readonly ticket: Ticket
  /** For a replay: the dead letter to delete if the job succeeds. */
  readonly letter?: ReplayedLetter | undefined
}

interface KeyState<Ticket> {
  waiting: KeyedJob<Ticket> | undefined
  failures: number
  backoff: Timer | undefined
}

/**
 * A number is the backoff before the next attempt. A `put-off` run does not count as an attempt.
 */
type JobOutcome = 'done' | 'put-off' | number

export interface KeyedWorkOptions<Ticket> {
  readonly concurrency: number
  readonly timers: Timers
  readonly maxTraces: number
  /** Must never reject, and may put a job off only while the work is paused or stopped. */
  readonly run: (job: KeyedJob<Ticket>, attempt: number) => Promise<JobOutcome>
  /** Called once for each job that was added, unless the work stops. */
  readonly onDone: (ticket: Ticket) => void
  /** Called when a run has ended. */
  readonly onProgress: () => void
}

export class KeyedWork<Ticket> {
  readonly #options: KeyedWorkOptions<Ticket>
  readonly #keys = new Map<string, KeyState<Ticket>>()
  /** The longest waiting first. */
  readonly #ready = new Set<string>()
  readonly #running = new Set<KeyedJob<Ticket>>()
  #state: 'running' | 'paused' | 'stopped' = 'running'

  constructor (options: KeyedWorkOptions<Ticket>) {
    this.#options = options
  }

  /** The number of keys that are not done. */
  get size (): number {
    return this.#keys.size
  }

  get running (): number {
    return this.#running.size
  }

  /**
   * Whether a job with a matching ticket is running or about to run. Jobs in backoff or paused do
   * not count.
   */
  isAtWork (isWanted: (ticket: Ticket) => boolean): boolean {
    for (const { ticket } of this.#running) if (isWanted(ticket)) return true
    for (const key of this.isRunning ? this.#ready : []) {
      const job = this.#keys.get(key)?.waiting
      if (job !== undefined && isWanted(job.ticket)) return true
    }
    return false
  }

  /** The number of keys that are only waiting for a free slot. */
  get ready (): number {
    return this.#ready.size
  }

  get isRunning (): boolean {
    return this.#state === 'running'
  }

  add (jobs: readonly KeyedJob<Ticket>[]): void {
    for (const job of jobs) {
      const { key } = job.change
      const state = this.#keys.get(key)
      if (state === undefined) {
        this.#keys.set(key, { waiting: job, failures: 0, backoff: undefined })
        this.#ready.add(key)
      } else state.waiting = state.waiting === undefined ? job : this.#joined(state.waiting, job)
    }
    this.#start()
  }

  #joined (earlier: KeyedJob<Ticket>, later: KeyedJob<Ticket>): KeyedJob<Ticket> {
    this.#options.onDone(later.ticket) // safe, because no commit can pass the earlier ticket
    const change = joinChanges(earlier.change, later.change, this.#options.maxTraces)
    return { ...later, change, ticket: earlier.ticket, letter: later.letter ?? earlier.letter }
  }

  /** A stop is final. */
  become (state: 'running' | 'paused' | 'stopped'): void {
    if (this.#state === 'stopped') return
    this.#state = state
    if (state === 'stopped') { for (const { backoff } of this.#keys.values()) backoff?.cancel() }
    this.#start()
  }

  #start (): void {
    for (const key of this.#ready) {
      if (this.#state !== 'running' || this.running >= this.#options.concurrency) return
      this.#ready.delete(key)
      void this.#run(key, this.#keys.get(key) as KeyState<Ticket>)
    }
  }

  async #run (key: string, state: KeyState<Ticket>): Promise<void> {
    const { run, onDone, onProgress, timers } = this.#options
    const job = state.waiting as KeyedJob<Ticket>
    state.waiting = undefined as KeyedJob<Ticket> | undefined
    this.#running.add(job)
    const outcome = await run(job, state.failures + 1)
    this.#running.delete(job)
    const later = state.waiting
    if (outcome === 'done') {
      state.failures = 0
      if (later === undefined) this.#keys.delete(key)
      else this.#ready.add(key)
      onDone(job.ticket)
    } else if (this.#state !== 'stopped') {
      state.waiting = later === undefined ? job : this.#joined(job, later)
      if (outcome === 'put-off') this.#ready.add(key)
      else {
        state.failures++
        state.backoff = timers.after(outcome, () => {
          this.#ready.add(key)
          this.#start()
        })
      }
    }
    this.#start()
    onProgress()
  }
}

/*
 * The batches that are not committed yet. A commit covers all earlier batches too, so a batch is
 * committed only when it and all earlier ones are done.
 *
 * - Only one commit runs at a time.
 * - If two consecutive batches are done, the earlier one is dropped.
 */

interface OpenBatch {
  readonly commit: ConsumedBatch['commit']
  /** Increases with each batch. */
  readonly number: number
  /** The number of changes that are not done. */
  left: number
}

export class OpenBatches {
  #open: OpenBatch[] = []
  /** The latest batch that may be committed, until its commit has succeeded. */
  #due: OpenBatch | undefined
  #committing: Promise<void> | undefined
  #retry: Timer | undefined
  /** The number of the last batch whose commit has ended, successfully or not. */
  #tried = 0

  /** @param onEnd called when a run of commits ends, and with any error that is not retryable */
  constructor (
    private readonly timers: Timers,
    private readonly onEnd: (failure?: { readonly error: unknown }) => void
  ) {}

  /** Whether a commit is under way that may cover more of the batches up to this one. */
  isCommitting (number: number): boolean {
    return this.#committing !== undefined && this.#tried < number
  }

  /**
   * The batch's `left` must be one more than its changes. The caller then calls `done` once more
   * for that.
   */
  add (batch: OpenBatch): void {
    this.#open.push(batch)
  }

  done (batch: OpenBatch): void {
    if (--batch.left > 0) return
    this.#open = this.#open.filter(({ left }, i, all) => left > 0 || all[i + 1]?.left !== 0)
    if (this.#open[0]?.left !== 0) return
    this.#due = this.#open.shift()
    this.#committing ??= this.#commitAll()
  }

  /**
   * A failed commit is reported as an event. A timer retries it, because no further batch may
   * arrive.
   */
  async #commitAll (): Promise<void> {
    this.#retry?.cancel()
    for (let tried: OpenBatch | undefined; this.#due !== undefined && this.#due !== tried;) {
      tried = this.#due
      try {
        await attemptCommit(tried)
        if (this.#due === tried) this.#due = undefined
      } catch (error) {
        if (!isRetryable(error)) this.onEnd({ error })
      }
      this.#tried = tried.number
    }
    this.#committing = undefined
    if (this.#due !== undefined) {
      this.#retry = this.timers.after(COMMIT_RETRY_MS, () => {
        this.#committing ??= this.#commitAll()
      })
    }
    this.onEnd()
  }

  /**
   * Makes a last attempt to commit.
   * @throws the errors of ConsumedBatch.commit
   */
  async finish (): Promise<void> {
    await this.#committing
    this.#retry?.cancel()
    if (this.#due !== undefined) await attemptCommit(this.#due)
  }
}

/**
 * Distinguishes an outage of the handler's target from a bad record, so that an outage does not
 * turn every key into a dead letter (SPEC C29). The only evidence is the outcomes of the calls.
 *
 * A key is to blame if a call that began after its first failure has succeeded. It is also to blame
 * if no other key has failed since the last success, because a quiet cache may never supply another
 * call. An outage therefore causes at most one dead letter, apart from keys that were already
 * failing.
 */
class OutageDetector {
  #calls = 0
  /** The number of the latest call that has succeeded. */
  #lastSuccess = 0
  /** For each key that is being retried, the number of calls begun before its first failure. */
  readonly #failing = new Map<string, number>()
  /** Keys that began to fail since the last success. Two are enough to suspect an outage. */
  readonly #sinceSuccess = new Set<string>()

  /** @returns the number of the call that begins */
  begin (): number {
    return ++this.#calls
  }

  /**
   * Ask this before the call, because a call that began during an outage may fail after it has
   * ended.
   */
  isToBlame (key: string): boolean {
    const failedAt = this.#failing.get(key)
    return failedAt === undefined || this.#lastSuccess > failedAt ||
      (this.#sinceSuccess.size === 1 && this.#sinceSuccess.has(key))
  }

  succeeded (key: string, call: number): void {
    this.#lastSuccess = Math.max(this.#lastSuccess, call)
    if (this.#sinceSuccess.size > 0) this.#sinceSuccess.clear()
    this.forget(key)
  }

  failed (key: string): void {
    const failedAt = this.#failing.get(key) ?? this.#calls
    this.#failing.set(key, failedAt)
    // A key that failed before the last success as well is no sign of an outage.
    const isNew = this.#lastSuccess <= failedAt
    if (isNew && this.#sinceSuccess.size < 2) this.#sinceSuccess.add(key)
  }

  /** The key is not retried any more. */
  forget (key: string): void {
    this.#failing.delete(key)
  }
}

export interface HandlingParts extends CheckedHandling {
  readonly context: ConsumerContext
  readonly consuming: CheckedOptions
  readonly closing: AbortSignal
  readonly handler: Handler
}

/**
 * Retries of the write of a dead letter. They outlast a failover, but do not block a drain
 * forever.
 */
const MAX_DEAD_LETTER_RETRIES = 3

export class HandlerLoop implements Handling {
  readonly ended: Promise<void>
  readonly #parts: HandlingParts
  readonly #work: KeyedWork<OpenBatch>
  readonly #batches: OpenBatches
  readonly #outages = new OutageDetector()
  readonly #stopping = new AbortController()
  /** The conditions that the read loop and the member's hand-overs are waiting for. */
  readonly #waits = new Map<() => void, () => boolean>()
  #member: GroupMember | undefined
  #suppression: Pick<Suppression, 'forgetKey'> | undefined
  /** The signal that handler calls get, by the signal of their slice. */
  readonly #signals = new WeakMap<AbortSignal, AbortSignal>()
  #batchCount = 0
  #isDraining = false
  #failure: { readonly error: unknown } | undefined

  constructor (parts: HandlingParts) {
    this.#parts = parts
    this.#batches = new OpenBatches(
      parts.context.ports.timers,
      failure => failure ? this.#stop(failure) : this.#checkWaits()
    )
    this.#work = new KeyedWork({
      concurrency: parts.concurrency,
      timers: parts.context.ports.timers,
      maxTraces: parts.context.limits.maxTracesPerRecord,
      run: (job, attempt) => this.#attempt(job, attempt),
      onDone: batch => this.#batches.done(batch),
      onProgress: () => this.#checkWaits()
    })
    this.ended = this.#run()
  }

  pause (): void {
    if (!this.#isDraining) this.#work.become('paused')
    this.#checkWaits()
  }

  resume (): void {
    this.#work.become('running')
  }

  drain (): Promise<void> {
    this.#isDraining = true
    this.resume()
    this.#checkWaits()
    return this.ended
  }

  get #isStopped (): boolean {
    return this.#stopping.signal.aborted
  }

  #stop (failure?: { readonly error: unknown }): void {
    if (!this.#isStopped) this.#failure = failure
    this.#work.become('stopped')
    this.#stopping.abort()
    this.#checkWaits()
  }

  #checkWaits (): void {
    for (const [end, holds] of this.#waits) if (holds() && this.#waits.delete(end)) end()
  }

  #until (holds: () => boolean): Promise<void> {
    return new Promise(resolve => holds() ? resolve() : this.#waits.set(resolve, holds))
  }

  async #run (): Promise<void> {
    const { context, consuming: { signal, knownKeys: _, ...consuming }, closing } = this.#parts
    const signals = [closing, signal].filter(each => each !== undefined)
    const listeners = signals.map(each => onAbort(each, () => this.#stop()))
    if (signals.some(({ aborted }) => aborted)) this.#stop()
    const isBusy = (): boolean => this.#work.size > 0
    const onMember = (member: GroupMember): void => {
      this.#member = member
      member.heartbeats.onFailure = error => this.#stop({ error })
      member.isAtWork = () => this.#work.running > 0
      member.finishing = () => this.#finished(this.#batchCount)
    }
    const deadLetters = cacheNameOf(this.#parts.deadLetters)
    const options = {
      ...consuming,
      onSuppression: (suppression: Suppression) => this.#suppression = suppression,
      member: consuming.member && { ...consuming.member, deadLetters }
    }
    // The consumer does not get the caller's signal, because the member must leave only after its
    // last commit.
    const batches = consumeChecked(context, { ...options, onMember, isBusy }, closing)
    await this.#read(batches).catch((error: unknown) => this.#stop({ error }))
    await this.#until(() => this.#isStopped ? this.#work.running === 0 : this.#work.size === 0)
    await this.#batches.finish().catch((error: unknown) => {
      if (!closing.aborted) this.#failure ??= { error }
    })
    for (const remove of listeners) remove()
    await batches.return()
    await this.#member?.leave() // otherwise an exit right after could cut a redelivery short
    if (this.#failure !== undefined) throw this.#failure.error
  }

  /**
   * Waits for the work and commits of all batches up to `last`. Keys in backoff are not awaited,
   * because no member would read their shard meanwhile.
   */
  #finished (last: number): Promise<void> {
    return this.#until(() =>
      !this.#work.isAtWork(({ number }) => number <= last) && !this.#batches.isCommitting(last)
    )
  }

  async #read (batches: AsyncIterator<ConsumedBatch, void>): Promise<void> {
    const { consuming: { batchSize }, concurrency } = this.#parts
    const isOver = (): boolean => this.#isDraining || this.#isStopped
    const work = this.#work
    while (!isOver()) {
      const asked = { isAnswered: false }
      const next = batches.next()
      next.catch(() => {}).finally(() => {
        asked.isAnswered = true
        this.#checkWaits()
      })
      await this.#until(() => asked.isAnswered || isOver())
      const { value: batch } = isOver() ? { value: undefined } : await next
      if (batch === undefined) return
      const notice = resetNoticeOf.get(batch)
      if (notice === undefined) this.#take(batch, batch.changes)
      else await this.#takeReset(batch, notice)
      // Read ahead as little as possible: changes stay current while they wait in the cache, but
      // not here.
      await this.#until(() => isOver() || (work.ready === 0 && work.size < batchSize + concurrency))
    }
  }

  /**
   * Handles a reset after all earlier changes are done. The deletes for `knownKeys` are part of
   * applying it.
   */
  async #takeReset (batch: ConsumedBatch, notice: ResetNotice): Promise<void> {
    const { context, consuming: { knownKeys }, onReset } = this.#parts
    const isIdle = (): boolean => (this.#isStopped ? this.#work.running : this.#work.size) === 0
    await this.#until(isIdle)
    if (this.#isStopped) return
    if (onReset === undefined && knownKeys === undefined) notice.assertHandled()
    const resets = batch.resets.filter(shard => this.#keepsOrAbandons(shard))
    try {
      if (resets.length > 0) await onReset?.(resets)
      if (knownKeys !== undefined) {
        this.#take(batch, await withMissedDeletes(context, batch, knownKeys, this.#stopping.signal))
        await this.#until(isIdle)
      }
    } finally {
      if (resets.length > 0) await this.#member?.resetsApplied()
    }
    if (knownKeys === undefined) this.#take(batch, batch.changes)
  }

  #take (batch: ConsumedBatch, changes: readonly Change[]): void {
    const commit = batch.commit.bind(undefined) // a reference to the batch would retain its changes
    const ticket = { commit, number: ++this.#batchCount, left: changes.length + 1 }
    const terms = this.#member?.share.held
    this.#batches.add(ticket)
    const replays = replaysOfBatch.get(batch)
    this.#work.add(
      changes.map(change => ({ change, terms, ticket, letter: replays?.get(change.key) }))
    )
    this.#batches.done(ticket)
  }

  /**
   * Abandons a shard that is being revoked, because its next member may already have handled a
   * later state.
   */
  #keepsOrAbandons (shard: number, then?: Terms): boolean {
    const share = this.#member?.share
    if (share === undefined || share.keeps(shard, then)) return true
    share.abandon(shard, then)
    return false
  }

  #signalFor (shard: number): AbortSignal {
    const { signal } = this.#stopping
    const ofShard = this.#member?.share.signalOf(shard)
    if (ofShard === undefined) return signal
    return this.#signals.getOrInsertComputed(ofShard, () => AbortSignal.any([signal, ofShard]))
  }

  async #attempt (job: KeyedJob<OpenBatch>, attempt: number): Promise<JobOutcome> {
    const { change, terms } = job
    const letter = job.letter && settles(change, job.letter) ? job.letter : undefined
    const { context: { ports, onEvent, router }, consuming: { group }, ...parts } = this.#parts
    const slicer = timeSlicerOf(ports)
    if (slicer.isOver()) await slicer.next()
    if (!this.#work.isRunning) return 'put-off'
    if (!this.#keepsOrAbandons(change.shard, terms)) {
      this.#outages.forget(change.key)
      return 'done'
    }
    // A replayed record has failed before, so another failure says nothing about the target.
    const isToBlame = letter !== undefined || this.#outages.isToBlame(change.key)
    const call = this.#outages.begin()
    try {
      await parts.handler(change, { attempt, signal: this.#signalFor(change.shard) })
      this.#outages.succeeded(change.key, call)
      if (letter !== undefined && parts.deadLetters !== undefined) {
        // If this fails, the letter stays and can be discarded. The cache reports the failed write.
        await deleteDeadLetter(parts.deadLetters, change.key, letter.version).catch(() => {})
      }
      return 'done'
    } catch (error) {
      if (this.#isStopped) return 'put-off'
      if (this.#member?.share.hasLost(change.shard, terms) === true) {
        this.#outages.forget(change.key)
        return 'done' // the call was aborted, and the next member gets the key
      }
      if (letter === undefined) this.#outages.failed(change.key)
      const outcome = await this.#afterFailure(change, attempt, error, isToBlame)
      if (outcome !== 'retry') this.#outages.forget(change.key)
      if (outcome === 'dead-letter') this.#suppression?.forgetKey(change.key)
      const of = { cache: router.cache, consumerGroup: group }
      onEvent({ type: 'handler-threw', ...of, key: change.key, attempt, outcome, error })
      if (outcome === 'retry') {
        return backoffMs(attempt, parts.backoffMs, intervals.maxHandlerBackoffMs)
      }
      return outcome === 'dead-letter' ? 'done' : 'put-off'
    }
  }

  async #afterFailure (
    change: Change,
    attempt: number,
    error: unknown,
    isToBlame: boolean
  ): Promise<'retry' | 'dead-letter' | 'stop'> {
    const { attempts: given, deadLetters, consuming, context: { limits, router } } = this.#parts
    const attempts = given ?? limits.handlerAttempts
    if (attempt < attempts) return 'retry'
    const isPermanent = retryableOf(error) === false
    const givesUp = isPermanent || (deadLetters === undefined ? given !== undefined : isToBlame)
    if (!givesUp && !this.#isDraining) return 'retry'
    try {
      if (deadLetters === undefined || !givesUp) throw error
      const mode = consuming.filter?.changedOnly === true && { changedOnly: true } as const
      const facts = {
        error,
        attempts: attempt,
        cache: router.cache,
        group: consuming.group,
        ...mode
      }
      await storeDeadLetter(deadLetters, change, facts)
      return 'dead-letter'
    } catch (last) {
      const mayPass = deadLetters !== undefined && givesUp && isRetryable(last)
      const hasTime = !this.#isDraining || attempt < attempts + MAX_DEAD_LETTER_RETRIES
      if (mayPass && hasTime) return 'retry'
      this.#stop({ error: last })
      return 'stop'
    }
  }
}

/* The public types of `handle`: its options, and what it returns. */

/** Handles one change. The change is done when the function returns or its promise resolves. */
export type Handler<C = Change> = (
  change: C,
  /**
   * `attempt` counts from 1. `signal` is aborted if handling stops without a drain, or if this
   * member loses the shard during the call. The key is then delivered again.
   */
  call: { readonly attempt: number, readonly signal: AbortSignal }
) => unknown

/**
 * Where dead letters are written. Any cache will do. The dashboard can list and replay them if the
 * object has `name`, `replace` and `delete`.
 */
export interface DeadLetters {
  replace(key: string, fields: Fields): Promise<unknown>
  /** The name of a cache in the same cluster. */
  readonly name?: string
  delete?(key: string, options: { readonly at: number }): Promise<unknown>
}

export interface HandleOptions extends Omit<ConsumeOptions, 'tellsCaughtUp' | 'from'> {
  /** As in `consume`, but without cursors, because `handle` exposes none for you to store. */
  readonly from?: 'earliest' | 'latest' | Date | number
  /**
   * The most handler calls at a time, from 1 to 10,000. Calls for one key never overlap. Default:
   * 1.
   */
  readonly concurrency?: number
  /**
   * The most calls for a key that keeps failing, from 1 to 10,000. After that the key goes to
   * `deadLetters`. Without `deadLetters`, handling stops and `ended` rejects with the handler's
   * error. Default: no limit, but 5 with `deadLetters`, during a drain, and for an error whose
   * `retryable` is false.
   */
  readonly attempts?: number
  /**
   * The pause after a key's first failure, in milliseconds. It doubles up to 30 s. Default: 100.
   */
  readonly backoffMs?: number
  /**
   * A cache that receives each key whose attempts are used up, as `{ reason, attempts, cache,
   * group, deleted, record }`. `changedOnly` is added if the filter has it. `record` is left out if
   * it is too large or too deeply nested for a field. Give each group its own cache, and not the
   * one that it reads.
   *
   * While several keys fail and no call succeeds, Millpond assumes that your target is down. It
   * then retries keys beyond `attempts`, unless `attempts` is 1 or the error's `retryable` is
   * false.
   */
  readonly deadLetters?: DeadLetters
  /**
   * Called with the shards that are read again from the start, like `resets` of a batch. It is
   * awaited after all earlier changes and before all later ones. With neither this nor `knownKeys`,
   * handling stops with DeletesMissedError if deletes may have been missed.
   */
  readonly onReset?: (shards: readonly number[]) => unknown
}

export interface Handling {
  /** Starts no more handler calls until `resume`. The member keeps its shards. */
  pause(): void
  resume(): void
  /**
   * Stops reading, handles and commits what was already read, and ends. It does not wait out an
   * outage of your target (see `attempts`). A handler may call it, but must not await it.
   * @returns `ended`
   */
  drain(): Promise<void>
  /**
   * Resolves when no handler is running any more after a drain, `stopWhenIdleMs`, an abort of
   * `signal`, or the close of the node or client. Rejects with the error that stopped the handling.
   * Unfinished changes are delivered again.
   */
  readonly ended: Promise<void>
}

type CheckedHandling =
  & Required<Pick<HandleOptions, 'concurrency' | 'backoffMs'>>
  & { readonly onReset: HandleOptions['onReset'] }
  & { readonly attempts: number | undefined, readonly deadLetters: DeadLetters | undefined }

/**
 * @returns the options of the handling itself, and those of its consumer
 * @throws TypeError, ConfigError
 */
export function checkHandling (
  options: HandleOptions,
  handler: Handler,
  { maxHandlerCalls }: Limits
): [CheckedHandling, ConsumeOptions] {
  if (typeof options !== 'object' || (options as unknown) === null) {
    throw new TypeError(
      `the first argument of handle must be options such as { group }, got ${describe(options)}`
    )
  }
  const {
    concurrency = 1,
    attempts,
    backoffMs: firstMs = 100,
    deadLetters,
    onReset,
    ...rest
  } = options
  assertFunction('the handler', handler)
  assertFunctions({ onReset })
  if (
    deadLetters !== undefined &&
      typeof (deadLetters as DeadLetters | null)?.replace !== 'function' ||
    typeof deadLetters === 'string'
  ) {
    throw new TypeError(`deadLetters must be a cache, got ${describe(deadLetters)}`)
  }
  assertInteger('concurrency', concurrency, 1, maxHandlerCalls)
  if (attempts !== undefined) assertInteger('attempts', attempts, 1, maxHandlerCalls)
  assertInteger('backoffMs', firstMs, 1, intervals.maxHandlerBackoffMs)
  return [{ concurrency, attempts, backoffMs: firstMs, deadLetters, onReset }, rest]
}
