/**
 * Makes the parts that move the shards of one cache between memory and store, and wires them.
 *
 *   a use --> Account --hot--> HydrationQueue --> Hydrating --> resident --> Spills --> cold
 *                                ^        ^
 *   Readers <-- Visits ----------+      Chores
 */
import { Account } from '../budget/account.js'
import { Chores, type ChoreParts } from './chores.js'
import { ColdTurns } from './cold-turns.js'
import { Hydrating, type HydratingParts } from './hydrating.js'
import { HydrationQueue } from './hydration-queue.js'
import { KeyWindows } from './key-windows.js'
import { NO_SHARD_ROW } from '../../engine/cold/shard-row.js'
import { Readers } from './readers.js'
import { Visits, type VisitParts } from './visits.js'
import { SavedHotSet } from './saved-hot-set.js'
import type { Shard } from '../../engine/shard.js'
import { Spills, type SpillParts } from './spills.js'
import type { SpillingContext } from './spilling-context.js'
import { StoredShardReads } from './stored-shards.js'
import type { Timer } from '../../engine/ports.js'
import { BusyError, UnavailableError } from '../../engine/errors.js'
import { UnreadCursors, type UnreadCursorParts } from './unread-cursors.js'
import { heapOfRow } from '../../engine/cold/heap-bytes.js'
import { turnsOf } from '../../engine/turns.js'
import { intervals } from '../../engine/timing.js'
import { onlyIfResident } from '../residency/residency.js'
import { firstShards } from '../../engine/topology/topology.js'

/** The lookup of a key takes about as long as the hydration of so many stored bytes. */
const STORED_BYTES_PER_LOOKUP = 16 * 1024
/** At so many times the longest cold tail, a change waits for the hydration: folds are behind. */
const OVERDUE_TAIL = 4
/** Of the budget. Two guests are kept. */
const GUEST_SHARE = 1 / 8
/** About so many in a scan: with windows of a fixed size its time would grow with the square. */
const MOST_PASSES = 8
/** Looks for idle shards within the time that makes one idle. Each goes through all shards. */
const IDLE_LOOKS = 64

export type ColdShardParts =
  & Pick<HydratingParts, 'begin' | 'discard' | 'onLoss'>
  & Pick<VisitParts, 'beginExcerpt'>
  & Pick<SpillParts, 'log'>
  & Pick<ChoreParts, 'foldCold'>
  & Pick<UnreadCursorParts, 'restore' | 'unread'>

/** Shards that have left memory, or come back, since the start. */
interface Moves {
  shards: number
  entries: number
  tookMs: number
}

export class ColdShards {
  readonly context: SpillingContext
  readonly account: Account
  readonly stored: StoredShardReads
  readonly readers: Readers
  readonly windows: KeyWindows
  readonly hydrating: Hydrating
  readonly hydrations: HydrationQueue
  readonly visits: Visits
  readonly spills: Spills
  readonly chores: Chores
  readonly cursors: UnreadCursors
  /** The most that a cold shard takes in memory which is read whole for one piece of work. */
  readonly guestBytes: number
  /** The oversize shards that upkeep works on, each with the end of that work. */
  readonly inBlockWork = new Map<number, Promise<unknown>>()
  readonly #saved: SavedHotSet
  readonly #otherBytes: () => number
  readonly #moves: Record<'shard-spilled' | 'shard-hydrated', Moves> = {
    'shard-spilled': { shards: 0, entries: 0, tookMs: 0 },
    'shard-hydrated': { shards: 0, entries: 0, tookMs: 0 }
  }
  #idleLookMs = -Infinity
  #hits = 0
  #misses = 0
  #hasFailed = false
  /** It is there while the node runs. */
  #timer: Timer | undefined

  constructor (
    given: Omit<SpillingContext, 'account' | 'turns' | 'isRunning' | 'onFailed'>,
    parts: ColdShardParts
  ) {
    const { table, budget, topology, ports, limits } = given
    this.#otherBytes = () => table.rows.sum.bytes + this.readers.bytes
    const account = this.account = new Account({
      budget,
      shards: firstShards(topology.shape),
      clock: ports.clock,
      indexed: Object.keys(given.indexes ?? {}),
      otherBytes: this.#otherBytes,
      onWork: () => this.spills.soon()
    })
    account.extendTo(topology.numbers)
    const isRunning = (): boolean => this.#timer !== undefined
    const turns = new ColdTurns(turnsOf(ports))
    const context = this.context = { ...given, account, turns, isRunning, onFailed: this.#failed }
    const stored = this.stored = new StoredShardReads(context)
    const readers = this.readers = new Readers(
      context,
      stored,
      shard => this.chores.foldForReads(shard)
    )
    this.guestBytes = Math.max(limits.minGuestBytes, budget.bytes * GUEST_SHARE)
    const windows = this.windows = new KeyWindows(
      context,
      shard => Math.max(this.guestBytes / 2, this.guessedBytes(shard) / MOST_PASSES)
    )
    const hydrating = this.hydrating = new Hydrating(context, {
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
    this.visits = new Visits(context, {
      ...parts,
      readers,
      windows,
      hydrations,
      needsWhole: (shard, isChange) => this.needsWhole(shard, isChange),
      isSmall: shard => !this.isOversize(shard, true),
      keep: (shard, moreMs) => this.spills.keep(shard, moreMs)
    })
    this.spills = new Spills(context, {
      log: parts.log,
      isPinned: shard => this.visits.isPinned(shard),
      onSpilled: (found, tookMs) => {
        account.remove(found.shard)
        parts.discard(found.shard)
        this.#moved('shard-spilled', found, tookMs)
      },
      onRound: () => hydrations.next()
    })
    this.chores = new Chores(context, {
      ...parts,
      during: (shard, work) => this.during(shard, work, false)
    })
    this.cursors = new UnreadCursors(context, { ...parts, mend: () => hydrating.mend() })
    this.#saved = new SavedHotSet(context)
  }

  /** About what a shard that is not resident will take in memory. */
  guessedBytes (shard: number): number {
    const { table: { rows }, persister } = this.context
    return heapOfRow(rows.has(shard) ? rows.get(shard) : NO_SHARD_ROW, persister.bytesOf(shard))
  }

  /** As ShardAccess.assertRoom. */
  assertRoom (): void {
    if (!this.spills.isStuck) return
    throw new BusyError(
      `memoryBudgetBytes (${this.context.budget.bytes}) is used up, and the store cannot be ` +
        'written. Free or add disk space'
    )
  }

  /** As ShardAccess.isOversize. */
  isOversize (shard: number, isForPeer = false): boolean {
    const { table, limits } = this.context
    return table.isSpilled(shard) &&
      this.guessedBytes(shard) > (isForPeer ? limits.minGuestBytes : this.guestBytes)
  }

  /** As VisitParts.needsWhole. */
  needsWhole (shard: number, isChange: boolean): boolean {
    const { tails, isFailing } = this.context.persister
    return this.hydrating.damaged.has(shard) || this.hydrating.withBurials.has(shard) ||
      (isChange && !isFailing && tails.coldLength(shard) >= OVERDUE_TAIL)
  }

  /** Reads all of the store, and sets its damage aside. @throws StoreError */
  async check (): Promise<void> {
    await this.context.persister.synced()
    await this.hydrating.mend('all')
    await Promise.all(Array.from(this.hydrating.damaged, shard => this.hydrations.add(shard, true)))
  }

  /** A record was read or written by its key. */
  use (shard: number): void {
    const { table, persister } = this.context
    const isHot = this.account.use(shard)
    if (!table.isSpilled(shard)) {
      this.#hits++
      if (!isHot && this.account.guests.has(shard)) void this.#promote(shard)
      return
    }
    this.#misses++
    // It comes back once its lookups have cost as much as that will.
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

  /** As ShardAccess.during. */
  during<T> (shard: number, work: () => Promise<T>, isUrgent: boolean): Promise<T> {
    const { table, turns, isRunning } = this.context
    const hydrate = () => this.hydrations.add(shard, isUrgent)
    return this.visits.pinned(shard, async () => {
      while (table.isSpilled(shard)) {
        await (isUrgent ? turns.hurrying(shard, hydrate) : hydrate())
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

  /** The node has joined. */
  start (): void {
    this.#plan()
    this.spills.soon()
    this.context.budget.balance(this.context.ports.clock.monotonicMs())
    // The hot set may lie on a malformed page.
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
    this.readers.trim(shard => this.visits.isPinned(shard))
    this.windows.trim(intervals.keyWindowMs)
    budget.balance(ports.clock.monotonicMs())
    // A commit may have met a malformed page; a mend may have met a full disk.
    if (persister.isFailing) this.hydrating.mend().catch(this.#failed)
    for (const shard of this.hydrating.damaged) this.hydrations.add(shard, true).catch(this.#failed)
    this.cursors.sweep()
    if (!this.#saved.isRestoring) this.chores.sweep()
    this.#saved.save(intervals.hotSetSaveMs)
  }

  #evictIdle (): void {
    const { idleMs, ports: { clock }, limits } = this.context
    if (clock.monotonicMs() < this.#idleLookMs) return
    this.#idleLookMs = clock.monotonicMs() + idleMs / IDLE_LOOKS
    for (const shard of this.account.idle(idleMs, limits.maxIdleShardBytes)) {
      this.spills.leave(shard)
    }
  }

  /** As in the status of a cache. */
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

  /** As ResidencyStatus.isPressed. */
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
