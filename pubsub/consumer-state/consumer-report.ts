/**
 * The events and stats of one consumer. They show why it delivers nothing: it may be waiting for
 * committed cursors, for shards that no replica can continue, or for requests that fail. Errors
 * that the consumer retries are recorded here instead of being swallowed.
 *
 * Times are reported as ages on the monotonic clock, so they mean the same on every machine.
 */
import { messageOf } from '../../engine/base/thrown.js'
import { MillpondError } from '../../engine/errors.js'
import { intervals } from '../../engine/timing.js'
import type { Clock } from '../../engine/ports.js'
import type { ConsumerContext } from '../context.js'
import type { ConsumerEvent, EndReason, ResetReason, ShardList } from '../events.js'
import type { ConsumerStatus } from '../requests/status-protocol.js'
import { LazyMap } from '../../engine/lazy-collections.js'

/** The stats that this class counts. The others are read from the parts that own them. */
export type ReportedStatus = Pick<
  ConsumerStatus,
  | 'cache'
  | 'consumerGroup'
  | 'phase'
  | 'ageMs'
  | 'delivered'
  | 'uncommitted'
  | 'deliveredAgoMs'
  | 'committedAgoMs'
  | 'lastError'
>

export class ConsumerReport {
  readonly #cache: string
  readonly #consumerGroup: string
  readonly #clock: Clock
  readonly #maxItems: number
  readonly #report: (event: ConsumerEvent) => void
  readonly #begunMs: number
  #unheldSinceMs: number | undefined
  #phase: ConsumerStatus['phase'] = 'starting'
  #delivered = 0
  #deliveredMs: number | undefined
  /** How many of the delivered records were committed. */
  #committed = 0
  #committedMs: number | undefined
  /** For each error code: when it was last reported, and how often it has occurred since. */
  readonly #retries = new LazyMap<string, { toldMs: number, unreported: number }>()
  #error: { readonly code: string, readonly message: string, readonly atMs: number } | undefined

  constructor ({ router, ports, limits, onEvent }: ConsumerContext, consumerGroup: string) {
    const { cache } = router
    this.#cache = cache
    this.#consumerGroup = consumerGroup
    this.#clock = ports.clock
    this.#maxItems = limits.maxStatusItems
    this.#report = event => onEvent({ cache, consumerGroup, ...event })
    this.#begunMs = ports.clock.monotonicMs()
  }

  /** Only the first call counts: a member searches for cursors whenever it gains shards. */
  started (shards: number, committedShards: number): void {
    if (this.#phase === 'reading') return
    this.#phase = 'reading'
    this.#report({ type: 'consumer-started', shards, committedShards })
  }

  /** @returns the total number of delivered records, to pass to `committed` */
  countDelivered (records: number): number {
    this.#delivered += records
    this.#deliveredMs = this.#clock.monotonicMs()
    return this.#delivered
  }

  /** @param delivered the result of `countDelivered` for the last batch that the commit covers */
  committed (delivered: number): void {
    this.#committed = Math.max(this.#committed, delivered)
    this.#committedMs = this.#clock.monotonicMs()
  }

  assigned (
    member: string,
    gained: readonly number[],
    lost: readonly number[],
    shards: number
  ): void {
    const moved = { gained: this.#list(gained), lost: this.#list(lost) }
    this.#report({ type: 'consumer-assigned', member, ...moved, shards })
  }

  commitFenced (shards: readonly number[]): void {
    if (shards.length > 0) this.#report({ type: 'commit-fenced', ...this.#list(shards) })
  }

  commitFailed (shards: readonly number[], error: unknown): void {
    this.#recordError(error)
    this.#report({ type: 'commit-failed', ...this.#list(shards), error })
  }

  /**
   * Records an error that the consumer retries. Each code is reported at most once per interval.
   */
  retrying (error: unknown, shards: readonly number[]): void {
    this.#recordError(error)
    const code = codeOf(error)
    const nowMs = this.#clock.monotonicMs()
    const retries = this.#retries.get(code) ?? { toldMs: -Infinity, unreported: 0 }
    this.#retries.set(code, retries)
    retries.unreported++
    if (nowMs - retries.toldMs < intervals.tallyMs) return
    this.#report({
      type: 'consumer-retrying',
      code,
      times: retries.unreported,
      ...this.#list(shards),
      error
    })
    retries.toldMs = nowMs
    retries.unreported = 0
  }

  #recordError (error: unknown): void {
    this.#error = {
      code: codeOf(error),
      message: messageOf(error),
      atMs: this.#clock.monotonicMs()
    }
  }

  behind (shards: readonly number[], forMs: number): void {
    if (shards.length > 0) {
      this.#report({ type: 'consumer-behind', ...this.#list(shards), forMs })
    }
  }

  reset (shards: readonly number[], why: ResetReason): void {
    if (shards.length > 0) {
      this.#report({ type: 'consumer-reset', ...this.#list(shards), why })
    }
  }

  unheld (groups: readonly number[]): void {
    this.#unheldSinceMs ??= this.#clock.monotonicMs()
    const [listed, unlistedGroups] = this.#truncate(groups)
    this.#report({ type: 'consumer-unheld', groups: listed, unlistedGroups })
  }

  held (): void {
    const forMs = this.#unheldSinceMs === undefined ? 0 : this.#ago(this.#unheldSinceMs)
    this.#unheldSinceMs = undefined
    this.#report({ type: 'consumer-held', forMs })
  }

  ended (why: EndReason, error?: unknown): void {
    this.#report({ type: 'consumer-ended', why, ...why === 'error' ? { error } : {} })
  }

  #list (all: readonly number[]): ShardList {
    const [shards, unlistedShards] = this.#truncate(all)
    return { shards, unlistedShards }
  }

  /**
   * Truncates a list for an event. An event is one log line, and a cache has up to 65,536 shards.
   */
  #truncate (all: readonly number[]): [listed: readonly number[], unlisted: number] {
    return [all.slice(0, this.#maxItems), Math.max(0, all.length - this.#maxItems)]
  }

  status (): ReportedStatus {
    const error = this.#error
    return {
      cache: this.#cache,
      consumerGroup: this.#consumerGroup,
      phase: this.#phase,
      ageMs: this.#ago(this.#begunMs),
      delivered: this.#delivered,
      uncommitted: this.#delivered - this.#committed,
      deliveredAgoMs: this.#deliveredMs === undefined ? null : this.#ago(this.#deliveredMs),
      committedAgoMs: this.#committedMs === undefined ? null : this.#ago(this.#committedMs),
      lastError: error === undefined
        ? null
        : { code: error.code, message: error.message, agoMs: this.#ago(error.atMs) }
    }
  }

  #ago (ms: number): number {
    return Math.floor(this.#clock.monotonicMs() - ms)
  }
}

function codeOf (error: unknown): string {
  return error instanceof MillpondError ? error.code : 'INTERNAL'
}
