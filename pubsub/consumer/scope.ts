/**
 * The state that all parts of one consumer share, and its reporting: which replica it reads for
 * each placement group, which replicas are behind it or missing, and its events and stats.
 */
import { groupedBy } from '../../engine/base/collections.js'
import { messageOf } from '../../engine/base/thrown.js'
import { LazyMap, LazySet } from '../../engine/collections.js'
import { MillpondError } from '../../engine/errors.js'
import type { Clock } from '../../engine/ports.js'
import { intervals, type Pace } from '../../engine/timing.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { Router } from '../../replication/membership/router.js'
import type { ConsumerContext } from '../context.js'
import type { ConsumerEvent, EndReason, ResetReason, ShardList } from '../events.js'
import type { ConsumerStatus } from '../protocol/status.js'
import { Positions } from './positions.js'
import type { MemberShare } from './share.js'

/*
 * Tracks the shards in which replicas are behind a consumer's cursor. If one replica is behind, the
 * consumer simply asks another. If all replicas of a shard are behind, it reports that. If this
 * lasts too long, the shard is read again from the start.
 *
 * The timeout cannot expire while some replica has not been asked, or is not in sync. A replica
 * that is not in sync is waiting for nodes that may have what the consumer saw, so starting over
 * there would show older records.
 */

interface Behind {
  readonly sinceMs: number
  /**
   * When the timeout began: at the first answer, or the last one from a replica that was not in
   * sync.
   */
  inSyncSinceMs: number
  /** When a replica last answered. Time after that does not count towards the timeout. */
  answeredMs: number
  /** The replicas that answered that they are behind, each with true if it was not in sync. */
  readonly replicas: Map<string, boolean>
  isReported: boolean
}

/**
 * How long a cursor may be ahead of every replica before its shard is read again from the start. It
 * is longer than a node with the missing entries may be away without counting as down.
 */
export function behindTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs * 3
}

class BehindShards {
  readonly #context: ConsumerContext
  readonly #report: ConsumerReport
  readonly #shards = new LazyMap<number, Behind>()

  constructor (context: ConsumerContext, report: ConsumerReport) {
    this.#context = context
    this.#report = report
  }

  get size (): number {
    return this.#shards.size
  }

  /**
   * Whether the timeout is running for some shard: the shard has replicas, and none of them has
   * answered that it is not in sync.
   */
  get isTimingOut (): boolean {
    const { router } = this.#context
    return [...this.#shards].some(([shard, { replicas }]) => {
      const known = router.replicas(router.topology.groupOf(shard))
      return known.length > 0 && known.every(replica => replicas.get(replica) !== true)
    })
  }

  /** @param mayLack whether the replica may be missing acknowledged writes */
  add (shard: number, replica: string, mayLack: boolean): void {
    const nowMs = this.#context.ports.clock.monotonicMs()
    let behind = this.#shards.get(shard)
    if (behind === undefined) {
      behind = {
        sinceMs: nowMs,
        inSyncSinceMs: nowMs,
        answeredMs: 0,
        replicas: new Map(),
        isReported: false
      }
      this.#shards.set(shard, behind)
    }
    if (mayLack) behind.inSyncSinceMs = nowMs
    behind.answeredMs = nowMs
    behind.replicas.set(replica, mayLack)
  }

  delete (shard: number): void {
    this.#shards.delete(shard)
  }

  /** Reports the shards in which all replicas are behind, once for each shard. */
  report (): void {
    const { router, ports } = this.#context
    const shards: number[] = []
    let sinceMs = Infinity
    for (const [shard, behind] of this.#shards) {
      const replicas = router.replicas(router.topology.groupOf(shard))
      if (behind.isReported || !replicas.every(replica => behind.replicas.has(replica))) continue
      behind.isReported = true
      shards.push(shard)
      sinceMs = Math.min(sinceMs, behind.sinceMs)
    }
    this.#report.behind(shards, Math.floor(ports.clock.monotonicMs() - sinceMs))
  }

  /** Removes, reports and returns those of the given shards whose timeout has expired. */
  takeTimedOut (shards: readonly number[]): number[] {
    const { pace, router } = this.#context
    const over = shards.filter(shard => {
      const behind = this.#shards.get(shard)
      const replicas = router.replicas(router.topology.groupOf(shard))
      return behind !== undefined &&
        replicas.every(replica => behind.replicas.get(replica) === false) &&
        behind.answeredMs - behind.inSyncSinceMs >= behindTimeoutMs(pace())
    })
    for (const shard of over) this.#shards.delete(shard)
    this.#report.reset(over, 'patience')
    return over
  }
}

/*
 * The events and stats of one consumer. They show why it delivers nothing: it may be waiting for
 * committed cursors, for shards that no replica can continue, or for requests that fail. Errors
 * that the consumer retries are recorded here instead of being swallowed.
 *
 * Times are reported as ages on the monotonic clock, so they mean the same on every machine.
 */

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
  readonly #retries = new LazyMap<string, { reportedMs: number, unreported: number }>()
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
    const retries = this.#retries.get(code) ?? { reportedMs: -Infinity, unreported: 0 }
    this.#retries.set(code, retries)
    retries.unreported++
    if (nowMs - retries.reportedMs < intervals.tallyMs) return
    this.#report({
      type: 'consumer-retrying',
      code,
      times: retries.unreported,
      ...this.#list(shards),
      error
    })
    retries.reportedMs = nowMs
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

/*
 * The replica that a consumer reads for each placement group. The choice is sticky as long as that
 * node is a replica, so that cursors, hints and digests all come from the same node. The consumer
 * moves to the next replica if its choice cannot answer, and back to a nearer one that is in sync
 * (SPEC R41).
 */

/**
 * A consumer that left a near replica because it could not answer tries it again after this long.
 * Each try may cost a request timeout.
 */
export const NEAR_AGAIN_MS = 30_000

export class ReplicaChoice {
  readonly #router: Router
  /** By placement group. */
  readonly #chosen: Array<string | undefined> = []
  /** By placement group, when the consumer last failed over, on the monotonic clock. */
  readonly #movedOnMs: number[] = []
  readonly #clock: Clock
  #moves = 0

  constructor (router: Router, clock: Clock) {
    this.#router = router
    this.#clock = clock
  }

  /** How often a choice has changed. */
  get moves (): number {
    return this.#moves
  }

  /** The replica in use, or undefined while the placement group has no replica. */
  of (group: number): string | undefined {
    const replicas = this.#router.replicas(group)
    const current = this.#chosen[group]
    const [first] = replicas
    if (current !== undefined && replicas.includes(current)) {
      if (first === current || !this.#goesBack(group, first as string, current)) return current
    }
    if (first !== current) this.#moves++
    return this.#chosen[group] = first
  }

  #goesBack (group: number, to: string, from: string): boolean {
    return this.#router.isNearer(to, from) && this.#router.isInSyncAt(to, group) &&
      this.#clock.monotonicMs() - (this.#movedOnMs[group] ?? -Infinity) >= NEAR_AGAIN_MS
  }

  isInUse (group: number, node: string): boolean {
    return this.#chosen[group] === node
  }

  /** Whether every replica in use is one of these nodes. */
  areAllAmong (nodes: readonly string[]): boolean {
    return this.#chosen.every(replica => replica === undefined || nodes.includes(replica))
  }

  /**
   * Chooses the replica after `from`.
   * @returns whether the choice changed: `from` was in use, and there is another replica
   */
  moveOn (group: number, from: string): boolean {
    const replicas = this.#router.replicas(group)
    const next = replicas[(replicas.indexOf(from) + 1) % Math.max(1, replicas.length)]
    if (next === undefined || next === from || this.#chosen[group] !== from) return false
    this.#chosen[group] = next
    this.#movedOnMs[group] = this.#clock.monotonicMs()
    this.#moves++
    return true
  }

  /**
   * Groups items by the replica in use. Items of placement groups without a replica are left out.
   */
  byReplica<T> (items: Iterable<T>, groupOf: (item: T) => number): Map<string, T[]> {
    const grouped = groupedBy(items, item => this.of(groupOf(item)))
    grouped.delete(undefined)
    return grouped as Map<string, T[]>
  }
}

/*
 * Reports placement groups that have no reachable replica. A consumer that has read everything
 * sends no requests, so it would otherwise not notice that all nodes are gone.
 */

class UnheldGroups {
  readonly #router: Router
  readonly #report: ConsumerReport
  /** The placement groups that were reported, and have had no replica since. */
  readonly #reported = new LazySet<number>()

  constructor (router: Router, report: ConsumerReport) {
    this.#router = router
    this.#report = report
  }

  get count (): number {
    return this.#router.groupsWithoutHolder().length
  }

  /** Reports what has changed since the last check. */
  check (): void {
    const unheld = this.#router.groupsWithoutHolder()
    const fresh = unheld.filter(group => !this.#reported.has(group))
    const wasUnheld = this.#reported.size > 0
    this.#reported.clear()
    for (const group of unheld) this.#reported.add(group)
    if (fresh.length > 0) this.#report.unheld(fresh)
    else if (wasUnheld && unheld.length === 0) this.#report.held()
  }
}

/** The group name of a consumer that has no group. No real group can have this name. */
export const WATCHING = ''

export class ConsumerScope {
  readonly context: ConsumerContext
  readonly consumerGroup: string
  readonly replicas: ReplicaChoice
  readonly unheld: UnheldGroups
  readonly behindShards: BehindShards
  readonly report: ConsumerReport
  /** Aborted when the consumer ends, which cancels its waits for replies. */
  readonly ending: AbortSignal
  /**
   * Whether the program stores its own cursors. The group's cursors then only follow them (SPEC
   * C22).
   */
  hasOwnCursors = false
  /**
   * Whether the program gave its cursors once, for all shards. The positions then survive
   * rebalances.
   */
  hasFixedCursors = false
  /** For a consumer with an assignment: the placement groups for which it was given cursors. */
  groupsWithCursors: ReadonlySet<number> | undefined
  /** Undefined until a member has joined, and for a watch of all keys. */
  share: MemberShare | undefined
  #positions: Positions | undefined

  constructor (context: ConsumerContext, consumerGroup: string, ending: AbortSignal) {
    this.context = context
    this.consumerGroup = consumerGroup
    this.ending = ending
    this.report = new ConsumerReport(context, consumerGroup)
    this.replicas = new ReplicaChoice(context.router, context.ports.clock)
    this.unheld = new UnheldGroups(context.router, this.report)
    this.behindShards = new BehindShards(context, this.report)
  }

  /** Whether the consumer has no group. It then neither fetches nor commits cursors (SPEC C31). */
  get isWatch (): boolean {
    return this.consumerGroup === WATCHING
  }

  /** Whether the position in this shard comes from the program, and not from the group. */
  startsAtOwnCursor (shard: number): boolean {
    return this.groupsWithCursors?.has(this.positions.topology.groupOf(shard)) ?? this.hasOwnCursors
  }

  /** The number of shards that the consumer reads. */
  get shardCount (): number {
    return this.share?.shardCount ?? (this.#positions ?? this.context.router).topology.shape.shards
  }

  /**
   * The cache that the consumer's cursors are valid for.
   * @throws the errors of `positions`
   */
  get home (): { readonly cache: string, readonly topology: Topology } {
    return { cache: this.context.router.cache, topology: this.positions.topology }
  }

  /** Whether the shards were split, and the consumer has yet to follow (SPEC R67). */
  get isBeforeSplit (): boolean {
    return this.positions.topology !== this.context.router.topology
  }

  /** @throws UnavailableError if no node that runs the cache has been discovered yet */
  get positions (): Positions {
    const { router, limits } = this.context
    return this.#positions ??= new Positions(router.topology, limits, this.context.slots.areMany)
  }
}
