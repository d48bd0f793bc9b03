/**
 * Makes the parts that move the shards of one cache between memory and store, and wires them.
 *
 *   a use --> Account --hot--> HydrationQueue --> Hydrating --> resident --> Spills --> cold
 *                                ^        ^
 *   Readers <-- Visits ----------+      Background tasks
 */
import { MemoryAccount } from '../budget/account.js'
import { BackgroundTasks, type BackgroundTaskParts } from './chores.js'
import { ColdReadScheduler } from './cold-turns.js'
import { Hydrator, type HydratorParts } from './hydrating.js'
import { HydrationQueue } from './hydration-queue.js'
import { KeyWindows } from './key-windows.js'
import { EMPTY_METADATA } from '../../engine/cold/shard-row.js'
import { ColdReaders } from './readers.js'
import { ColdReadQueue, type ColdReadQueueParts } from './visits.js'
import { SavedHotSet } from './saved-hot-set.js'
import type { Shard } from '../../engine/shard.js'
import { Spiller, type SpillParts } from './spills.js'
import type { SpillingContext } from './spilling-context.js'
import { StoredShardReads } from './stored-shards.js'
import type { Timer } from '../../engine/ports.js'
import { BusyError, UnavailableError } from '../../engine/errors.js'
import { UnreadCursors, type UnreadCursorParts } from './unread-cursors.js'
import { heapOfMetadata } from '../../engine/cold/heap-bytes.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { intervals } from '../../engine/timing.js'
import { onlyIfResident } from '../residency/residency.js'
import { firstShards } from '../../engine/topology/topology.js'

/** Looking up a key takes about as long as hydrating this many stored bytes. */
const STORED_BYTES_PER_LOOKUP = 16 * 1024
/**
 * At this multiple of the limit for a cold delta log, compaction is behind, and a change waits for
 * the hydration.
 */
const OVERDUE_DELTA_LOG = 4
/** Share of the memory budget for one temporarily loaded shard. Two stay loaded. */
const TEMPORARY_SHARD_SHARE = 1 / 8
/** A scan makes about this many passes. With fixed-size windows its time would be quadratic. */
const MOST_PASSES = 8
/** The number of idle checks per idle timeout. Each check goes through all shards. */
const IDLE_CHECKS = 64

export type ColdShardParts =
  & Pick<HydratorParts, 'begin' | 'discard' | 'onLoss'>
  & Pick<ColdReadQueueParts, 'beginPartialShard'>
  & Pick<SpillParts, 'log'>
  & Pick<BackgroundTaskParts, 'compactColdShard'>
  & Pick<UnreadCursorParts, 'restore' | 'unread'>

/** Totals for the shards that were spilled, or hydrated, since the start. */
interface Moves {
  shards: number
  entries: number
  tookMs: number
}

export class ColdShards {
  readonly context: SpillingContext
  readonly account: MemoryAccount
  readonly stored: StoredShardReads
  readonly readers: ColdReaders
  readonly windows: KeyWindows
  readonly hydrating: Hydrator
  readonly hydrations: HydrationQueue
  readonly coldReads: ColdReadQueue
  readonly spills: Spiller
  readonly tasks: BackgroundTasks
  readonly cursors: UnreadCursors
  /** The most memory that a cold shard may take if it is loaded whole for one operation. */
  readonly temporaryShardBytes: number
  /** The oversize shards under maintenance, each with a promise for the end of that work. */
  readonly inBlockWork = new Map<number, Promise<unknown>>()
  readonly #saved: SavedHotSet
  readonly #otherBytes: () => number
  readonly #moves: Record<'shard-spilled' | 'shard-hydrated', Moves> = {
    'shard-spilled': { shards: 0, entries: 0, tookMs: 0 },
    'shard-hydrated': { shards: 0, entries: 0, tookMs: 0 }
  }
  #nextIdleCheckMs = -Infinity
  #hits = 0
  #misses = 0
  #hasFailed = false
  /** Set while the node runs. */
  #timer: Timer | undefined

  constructor (
    given: Omit<SpillingContext, 'account' | 'turns' | 'isRunning' | 'onFailed'>,
    parts: ColdShardParts
  ) {
    const { table, budget, topology, ports, limits } = given
    this.#otherBytes = () => table.rows.sum.bytes + this.readers.bytes
    const account = this.account = new MemoryAccount({
      budget,
      shards: firstShards(topology.shape),
      clock: ports.clock,
      indexed: Object.keys(given.indexes ?? {}),
      otherBytes: this.#otherBytes,
      onWork: () => this.spills.soon()
    })
    account.extendTo(topology.numbers)
    const isRunning = (): boolean => this.#timer !== undefined
    const turns = new ColdReadScheduler(timeSlicerOf(ports))
    const context = this.context = { ...given, account, turns, isRunning, onFailed: this.#failed }
    const stored = this.stored = new StoredShardReads(context)
    const readers = this.readers = new ColdReaders(
      context,
      stored,
      shard => this.tasks.compactForReads(shard)
    )
    this.temporaryShardBytes = Math.max(limits.minGuestBytes, budget.bytes * TEMPORARY_SHARD_SHARE)
    const windows = this.windows = new KeyWindows(
      context,
      shard => Math.max(this.temporaryShardBytes / 2, this.guessedBytes(shard) / MOST_PASSES)
    )
    const hydrating = this.hydrating = new Hydrator(context, {
      ...parts,
      stored,
      onDamaged: shard => void hydrations.add(shard, true).catch(this.#failed)
    })
    const hydrations: HydrationQueue = this.hydrations = new HydrationQueue({
      limits,
      hydrate: shard => this.#hydrate(shard),
      bytesOf: shard => this.guessedBytes(shard),
      isPressed: () => this.spills.pressure !== undefined
    })
    this.coldReads = new ColdReadQueue(context, {
      ...parts,
      readers,
      windows,
      hydrations,
      needsWhole: (shard, isChange) => this.needsWhole(shard, isChange),
      isSmall: shard => !this.isOversize(shard, true),
      keep: (shard, moreMs) => this.spills.keep(shard, moreMs)
    })
    this.spills = new Spiller(context, {
      log: parts.log,
      isPinned: shard => this.coldReads.isPinned(shard),
      onSpilled: (found, tookMs) => {
        account.remove(found.shard)
        parts.discard(found.shard)
        this.#moved('shard-spilled', found, tookMs)
      },
      onRound: () => hydrations.next()
    })
    this.tasks = new BackgroundTasks(context, {
      ...parts,
      during: (shard, work) => this.during(shard, work, false)
    })
    this.cursors = new UnreadCursors(context, { ...parts, mend: () => hydrating.mend() })
    this.#saved = new SavedHotSet(context)
  }

  /** Estimates the memory that a shard will take once it is resident. */
  guessedBytes (shard: number): number {
    const { table: { rows }, persister } = this.context
    return heapOfMetadata(rows.has(shard) ? rows.get(shard) : EMPTY_METADATA, persister.bytesOf(shard))
  }

  /** See ShardAccess.assertCapacity. */
  assertCapacity (): void {
    if (!this.spills.isStuck) return
    throw new BusyError(
      `memoryBudgetBytes (${this.context.budget.bytes}) is used up, and the store cannot be ` +
        'written. Free or add disk space'
    )
  }

  /** See ShardAccess.isOversize. */
  isOversize (shard: number, isForPeer = false): boolean {
    const { table, limits } = this.context
    return table.isSpilled(shard) &&
      this.guessedBytes(shard) > (isForPeer ? limits.minGuestBytes : this.temporaryShardBytes)
  }

  /** See ColdReadQueueParts.needsWhole. */
  needsWhole (shard: number, isChange: boolean): boolean {
    const { tails, isFailing } = this.context.persister
    return this.hydrating.damaged.has(shard) || this.hydrating.withPurges.has(shard) ||
      (isChange && !isFailing && tails.coldLength(shard) >= OVERDUE_DELTA_LOG)
  }

  /** Reads the whole store, and quarantines any damage. @throws StoreError */
  async check (): Promise<void> {
    await this.context.persister.synced()
    await this.hydrating.mend('all')
    await Promise.all(Array.from(this.hydrating.damaged, shard => this.hydrations.add(shard, true)))
  }

  /** Counts a read or write by key, and promotes the shard if it has become hot. */
  use (shard: number): void {
    const { table, persister } = this.context
    const isHot = this.account.use(shard)
    if (!table.isSpilled(shard)) {
      this.#hits++
      if (!isHot && this.account.temporaryShards.has(shard)) void this.#promote(shard)
      return
    }
    this.#misses++
    // The shard is hydrated once its lookups have cost as much as the hydration will.
    const lookups = 1 + persister.bytesOf(shard) / STORED_BYTES_PER_LOOKUP
    if (!isHot && this.account.heatOf(shard) >= lookups) void this.#promote(shard)
  }

  /** Never rejects. */
  #promote (shard: number): Promise<void> | undefined {
    const isCold = this.context.table.isSpilled(shard)
    const bytes = isCold ? this.guessedBytes(shard) : this.account.bytesOf(shard)
    if (!this.account.admit(shard, bytes) || !isCold) return undefined
    return this.hydrations.add(shard, false).catch(this.#failed)
  }

  async #hydrate (shard: number): Promise<void> {
    const { table, ports: { clock } } = this.context
    const fromMs = clock.monotonicMs()
    try {
      await this.hydrating.run(shard)
    } finally {
      if (table.isSpilled(shard)) this.account.remove(shard)
    }
    const found = onlyIfResident(table.at(shard))
    if (found !== undefined) this.#moved('shard-hydrated', found, clock.monotonicMs() - fromMs)
  }

  /** See ShardAccess.during. */
  during<T> (shard: number, work: () => Promise<T>, isUrgent: boolean): Promise<T> {
    const { table, turns, isRunning } = this.context
    const hydrate = () => this.hydrations.add(shard, isUrgent)
    return this.coldReads.pinned(shard, async () => {
      while (table.isSpilled(shard)) {
        await (isUrgent ? turns.withPriority(shard, hydrate) : hydrate())
        if (!isRunning()) throw new UnavailableError('this node is closing')
      }
      return await work()
    })
  }

  #moved (
    type: 'shard-spilled' | 'shard-hydrated',
    { shard, liveEntries }: Shard,
    tookMs: number
  ): void {
    const moves = this.#moves[type]
    moves.shards++
    moves.entries += liveEntries
    moves.tookMs += tookMs
    this.context.onEvent({ type, shard, entries: liveEntries, tookMs })
  }

  readonly #failed = (error: unknown): void => {
    if (this.#hasFailed || this.#timer === undefined) return
    this.#hasFailed = true
    this.context.onEvent({ type: 'cold-work-failed', error })
  }

  /** Call this once the node has joined. */
  start (): void {
    this.#plan()
    this.spills.soon()
    this.context.budget.balance(this.context.ports.clock.monotonicMs())
    // The saved hot set may lie on a malformed page.
    this.#saved.restore(shard => this.#promote(shard)).then(() => this.hydrating.mend()).catch(
      this.#failed
    )
  }

  #plan (): void {
    const { ports, idleMs } = this.context
    this.#timer = ports.timers.after(
      Math.min(idleMs, intervals.residencySweepMs),
      () => this.#sweep()
    )
  }

  #sweep (): void {
    const { persister, budget, ports } = this.context
    this.#plan()
    this.#hasFailed = false
    this.#evictIdle()
    this.readers.trim(shard => this.coldReads.isPinned(shard))
    this.windows.trim(intervals.keyWindowMs)
    budget.balance(ports.clock.monotonicMs())
    // A commit may have hit a malformed page, or a repair may have hit a full disk.
    if (persister.isFailing) this.hydrating.mend().catch(this.#failed)
    for (const shard of this.hydrating.damaged) this.hydrations.add(shard, true).catch(this.#failed)
    this.cursors.sweep()
    if (!this.#saved.isRestoring) this.tasks.sweep()
    this.#saved.save(intervals.hotSetSaveMs)
  }

  #evictIdle (): void {
    const { idleMs, ports: { clock }, limits } = this.context
    if (clock.monotonicMs() < this.#nextIdleCheckMs) return
    this.#nextIdleCheckMs = clock.monotonicMs() + idleMs / IDLE_CHECKS
    for (const shard of this.account.idle(idleMs, limits.maxIdleShardBytes)) {
      this.spills.leave(shard)
    }
  }

  /** The residency part of a cache's status. */
  get status () {
    const { table: { rows }, budget, clock, persister } = this.context
    return {
      resident: this.account.shards,
      cold: rows.size,
      hydrating: this.hydrations.size,
      bytes: this.account.bytes + this.#otherBytes(),
      budgetBytes: budget.bytes,
      isPressed: this.isPressed,
      isWarmingUp: this.#saved.isRestoring,
      areCountsExact: rows.areExact(clock.now()),
      hits: this.#hits,
      misses: this.#misses,
      tailDeltas: persister.tails.deltas,
      unreadCursorGroups: this.cursors.groups.size,
      spilled: { ...this.#moves['shard-spilled'] },
      hydrated: { ...this.#moves['shard-hydrated'] }
    }
  }

  /** See ResidencyStatus.isPressed. */
  get isPressed (): boolean {
    return this.spills.pressure !== undefined || this.spills.isStuck
  }

  close (): void {
    if (this.#timer !== undefined) this.#saved.save(0)
    this.#timer?.cancel()
    this.#timer = undefined
    this.spills.close()
    this.hydrations.next()
  }
}
