/**
 * Calls a handler for each change of a consumer, and commits what is done (SPEC C29).
 *
 *   going <--> paused --> draining --> ended        any of them --> stopped --> ended
 *
 *   batches --> keyed-work.ts --> the handler --fails too often--> dead letters, or the stop
 *                    '--> open-batches.ts --> commits
 */
import { retryableOf } from '../../engine/base/thrown.js'
import { onAbort } from '../../engine/calls/on-abort.js'
import type { Change } from '../../engine/changes.js'
import { handlerBackoffMs } from '../../engine/timing.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { consumeChecked } from '../consumer/consume.js'
import type { CheckedOptions, ConsumedBatch } from '../consumer/options.js'
import { replaysOfBatch, settles } from '../consumer/replays.js'
import { resetNoticeOf, type ResetNotice } from '../consumer/reset-notice.js'
import type { ConsumerContext } from '../context.js'
import type { Terms } from '../consumer-state/share.js'
import { withMissedDeletes } from '../cursors/gone-keys.js'
import type { GroupMember } from '../member/group-member.js'
import { isRetryable } from '../requests/ask/request-client.js'
import { cacheNameOf, deleteDeadLetter, storeDeadLetter } from './dead-letters.js'
import type { CheckedHandling, Handler, Handling } from './handle-options.js'
import { KeyedWork, type JobOutcome, type KeyedJob } from './keyed-work.js'
import { OpenBatches, type OpenBatch } from './open-batches.js'
import { OutageDetector } from './outages.js'

export interface HandlingParts extends CheckedHandling {
  readonly context: ConsumerContext
  readonly consuming: CheckedOptions
  readonly closing: AbortSignal
  readonly handler: Handler
}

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
    this.#work.become('going')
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
    const turns = timeSlicerOf(ports)
    if (turns.isOver()) await turns.next()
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
      const of = { cache: router.cache, consumerGroup: group }
      onEvent({ type: 'handler-threw', ...of, key: change.key, attempt, outcome, error })
      if (outcome === 'retry') return handlerBackoffMs(parts.backoffMs, attempt)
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
      await storeDeadLetter(deadLetters, change, facts, limits)
      return 'dead-letter'
    } catch (last) {
      const mayPass = deadLetters !== undefined && givesUp && isRetryable(last)
      const hasTime = !this.#isDraining || attempt < attempts + limits.maxDeadLetterRetries
      if (mayPass && hasTime) return 'retry'
      this.#stop({ error: last })
      return 'stop'
    }
  }
}
