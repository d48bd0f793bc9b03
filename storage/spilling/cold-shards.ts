/**
 * Moves the shards of one cache between memory and the store. ColdShards creates and wires the
 * parts, and runs the periodic sweep that drives their background work.
 *
 *   a use --> MemoryAccount --hot--> HydrationQueue --> Hydrator --> resident --> Spiller --> cold
 *                                      ^       ^
 *   ColdReaders <-- ColdReadQueue -----+       +----- BackgroundTasks
 */
import { Semaphore } from '../../engine/async/concurrency.js'
import { ByteReader, ByteWriter } from '../../engine/base/bytes.js'
import { heapOfMetadata } from '../../engine/cold/heap-size.js'
import { DamageError } from '../../engine/cold/partial-shard.js'
import { EMPTY_METADATA, metadataOfShard } from '../../engine/cold/shard-metadata.js'
import { BusyError, UnavailableError } from '../../engine/errors.js'
import type { Timer } from '../../engine/ports.js'
import type { Shard } from '../../engine/shard.js'
import { eachInSteps, runInSlices, timeSlicerOf, type Steps } from '../../engine/time-slices.js'
import { firstShards } from '../../engine/topology/topology.js'
import { onlyIfResident } from '../residency.js'
import { ColdReadQueue, type ColdReadQueueParts } from './cold-read-queue.js'
import { ColdReadScheduler, type SpillingContext } from './context.js'
import { HydrationQueue, Hydrator, type HydratorParts } from './hydration.js'
import { MemoryAccount, type MemoryAccountOptions, MIN_RESIDENCE_MS } from './memory-budget.js'
import { ColdReaders, KeyWindows, StoredShardReads } from './readers.js'

/*
 * Background tasks that process a whole shard. The shard is loaded temporarily for them, unless it
 * is oversize and a pass over its blocks is enough.
 *
 *   trigger                               task
 *   a cold shard's delta log is long      compact the shard
 *   reads keep loading a delta log        compact the shard
 *   a field has expired                   unset all expired fields of the shard
 *   all delta logs together are long      compact some, so that a start has few deltas to read
 *   a cold parent is too large to split   compact it: its deltas may supersede much stored data
 */

/** A node counts as calm in a sweep interval in which it stores fewer deltas than this. */
const CALM_DELTAS = 500
/**
 * To shorten its next start, a busy node compacts only small cold shards, and this share as many.
 */
const BUSY_SHARE = 1 / 32
/** To shorten a start, delta logs are compacted from this share of the cold limit on. */
const SHORT_DELTA_LOG = 1 / 8
const ANY_DELTA_LOG = Number.MIN_VALUE

interface BackgroundTaskParts {
  /** Like ShardSet.during, but callers that wait go first. */
  readonly during: (shard: number, work: () => Promise<void>) => Promise<void>
  /** @returns false if that needs the whole shard in memory */
  readonly compactColdShard: (shard: number) => Promise<boolean>
}

type Task = () => Promise<void>

/**
 * Shards whose delta logs a node checks each second. Compacting that many small shards takes most
 * of a second.
 */
const MAX_SWEPT_DELTA_LOGS = 2048

class BackgroundTasks {
  readonly #context: SpillingContext
  readonly #parts: BackgroundTaskParts
  /** Each shard has one background task at most. */
  readonly #shards = new Set<number>()
  readonly #compactedOnce = new Set<number>()
  readonly #slots: Semaphore
  #added = 0
  #hand = 0

  constructor (context: SpillingContext, parts: BackgroundTaskParts) {
    this.#context = context
    this.#parts = parts
    this.#slots = new Semaphore(Math.ceil(context.limits.maxHydrations / 4))
  }

  get isIdle (): boolean {
    return this.#shards.size === 0
  }

  /**
   * @param isDue checked again when the task is about to run
   * @param fromBlocks returns false if it needs the whole shard. `task` runs in that case
   */
  add (
    shard: number,
    isDue: () => boolean,
    fromBlocks: () => Promise<boolean>,
    task: Task
  ): void {
    const { isRunning, onFailed, ports } = this.#context
    if (this.#shards.has(shard) || !isRunning() || !isDue()) return
    this.#shards.add(shard)
    void this.#slots.run(async () => {
      await timeSlicerOf(ports).run(() => {}) // never run within the call that scheduled it
      if (isRunning() && isDue() && !await fromBlocks()) await this.#parts.during(shard, task)
    }).catch(onFailed).finally(() => this.#shards.delete(shard))
  }

  /** Compacts a shard whose delta log has at least this length (see DeltaLogSizes.coldLength). */
  compactIfLonger (shard: number, length: number): void {
    if (this.#isLong(shard, length)) this.#compact(shard, length)
  }

  /** Compacts a cold shard whose delta log slows down its reads. */
  compactForReads (shard: number): void {
    const { table, persister, compactions } = this.#context
    const isDue = (): boolean => table.isSpilled(shard) && !persister.isFailing
    this.add(
      shard,
      isDue,
      () => this.#parts.compactColdShard(shard),
      async () => compactions.soon(shard)
    )
  }

  /**
   * Compacts a shard that has any deltas. It does so only once, as writers add new ones at once.
   */
  compactOnce (shard: number): void {
    const isDue = (): boolean =>
      !this.#compactedOnce.has(shard) && this.#isLong(shard, ANY_DELTA_LOG)
    const fromBlocks = (): Promise<boolean> => {
      this.#compactedOnce.add(shard)
      return this.#parts.compactColdShard(shard)
    }
    this.add(shard, isDue, fromBlocks, async () => this.#context.compactions.soon(shard))
  }

  #isLong (shard: number, length: number): boolean {
    const { persister } = this.#context
    return !persister.isFailing &&
      (persister.deltaLogs.coldLength(shard) >= length || persister.wantsSnapshot(shard))
  }

  /** A separate method, so that a delta which triggers no compaction allocates no closure. */
  #compact (shard: number, length: number): void {
    const isDue = (): boolean => this.#isLong(shard, length)
    const compact = async (): Promise<void> => this.#context.compactions.soon(shard)
    this.add(shard, isDue, () => this.#parts.compactColdShard(shard), compact)
  }

  /**
   * Runs with each residency sweep. It also finds compactions that failed, or were due at startup.
   */
  sweep (): void {
    const { persister: { deltaLogs }, limits, table, topology: { numbers: shards } } = this.#context
    const areMany = deltaLogs.deltas > limits.maxCalmDeltas
    const isCalm = deltaLogs.added - this.#added < CALM_DELTAS
    this.#added = deltaLogs.added
    const most = MAX_SWEPT_DELTA_LOGS * (isCalm ? 1 : BUSY_SHARE)
    for (
      let left = Math.min(shards, MAX_SWEPT_DELTA_LOGS);
      left > 0 && this.#shards.size < most;
      left--
    ) {
      const shard = this.#hand = (this.#hand + 1) % shards
      const isCold = table.isSpilled(shard)
      const isCheap = isCold && deltaLogs.bytesOf(shard) <= limits.maxBlockBytes
      if (areMany && (isCalm || isCheap)) this.compactIfLonger(shard, SHORT_DELTA_LOG)
      else if (isCold) this.compactIfLonger(shard, 1)
    }
  }
}

/*
 * The hot set is saved while a node runs, and is hydrated first after a restart (SPEC S19). The
 * encoding lists the hot shards, hottest first, each as its number and the logarithm of its heat.
 */

class SavedHotSet {
  readonly #context: SpillingContext
  #changes = 0
  #savedMs = -Infinity
  /** Until all saved shards are loaded, the current hot set is less complete than the saved one. */
  isRestoring = true

  constructor (context: SpillingContext) {
    this.#context = context
  }

  /** @param promote resolves once the shard is loaded, or was not admitted. It never rejects */
  async restore (promote: (shard: number) => Promise<void> | undefined): Promise<void> {
    const { cold, table, account, limits, ports, isRunning, onFailed } = this.#context
    const slicer = timeSlicerOf(ports)
    try {
      const reader = new ByteReader(await cold.hotSet() ?? new Uint8Array())
      const worker = async (): Promise<void> => {
        while (reader.left > 0 && isRunning()) {
          const [shard, level] = [reader.count(), reader.byte()]
          if (table.at(shard).state !== 'absent' && !account.use(shard, 2 ** level)) {
            await promote(shard)
          }
          if (slicer.isOverSampled()) await slicer.next()
        }
      }
      await Promise.all(Array.from({ length: limits.maxHydrations }, worker))
    } catch (error) {
      onFailed(error)
    }
    this.isRestoring = false
  }

  /** Saves the hot set if it has changed, and the last save was at least `agoMs` ago. */
  save (agoMs: number): void {
    const { cold, budget: { hot }, ports, persister } = this.#context
    const nowMs = ports.clock.monotonicMs()
    const isDue = hot.changes !== this.#changes && nowMs - this.#savedMs >= agoMs
    if (!isDue || this.isRestoring || persister.isFailing) return
    this.#changes = hot.changes
    this.#savedMs = nowMs
    cold.saveHotSet(this.#encoded()).catch(() => this.#changes = -1) // commits report disk failures
  }

  #encoded (): Uint8Array {
    const { account, topology } = this.#context
    const byLevel = Array.from({ length: 32 }, (): number[] => [])
    for (const shard of topology.allNumbers()) {
      if (account.isHot(shard)) byLevel[31 - Math.clz32(account.heatOf(shard) + 1)]?.push(shard)
    }
    const writer = ByteWriter.begin()
    for (const [level, shards] of [...byLevel.entries()].reverse()) {
      for (const shard of shards) {
        writer.count(shard)
        writer.byte(level)
      }
    }
    return writer.end()
  }
}

/*
 * Spills shards from memory: idle shards, and temporary shards if the budget is used up (SPEC S15).
 *
 *   temporary --> leaving --flushed, compacted if its delta log is long, stored--> cold
 *                    +--> it has become hot: stays
 *
 * Memory pressure is measured by the bytes of the leaving shards. If these pile up, writers wait.
 */

/**
 * This many recently used temporary shards stay for a while, as the next page of a scan follows.
 */
const KEPT_TEMPORARY_SHARDS = 2
/** A large shard stays for several times as long as its hydration took. */
const KEPT_BYTES_PER_MS = 16 * 1024
const PRESSURE_SHARE = 0.1
const REFUSAL_TIMES = 8

interface SpillParts {
  readonly isPinned: (shard: number) => boolean
  /** See FlushQueue.log. */
  readonly log: (shard: number) => void
  readonly onSpilled: (found: Shard, tookMs: number) => void
  readonly onRound: () => void
}

interface LeavingShard {
  readonly sinceMs: number
  /** A leaving shard is compacted only once, because under writes its delta log is never short. */
  mayCompact: boolean
}

/** How soon changed shards are measured, and those over the budget are spilled. */
const SPILL_SOON_MS = 10

class Spiller {
  /** See ShardSet.pressure. */
  pressure: Promise<void> | undefined
  readonly #context: SpillingContext
  readonly #parts: SpillParts
  readonly #leaving = new Map<number, LeavingShard>()
  /** The temporary shards that stay for now, each with the time until which it stays. */
  readonly #kept = new Map<number, number>()
  #resolve = (): void => {}
  #timer: Timer | undefined
  #isAsked = false

  constructor (context: SpillingContext, parts: SpillParts) {
    this.#context = context
    this.#parts = parts
  }

  /** Whether no round is scheduled or running. */
  get isIdle (): boolean {
    return this.#timer === undefined
  }

  /** Schedules a round. */
  soon (): void {
    const { ports, isRunning } = this.#context
    this.#isAsked = true
    if (isRunning()) {
      this.#timer ??= ports.timers.after(SPILL_SOON_MS, () => void this.#round())
    }
  }

  /** Keeps a shard in memory for a while, because all of it is in use or just was. */
  keep (shard: number, moreMs = 0): void {
    const { ports, account, table } = this.#context
    account.touch(shard)
    if (account.isHot(shard) || table.isSpilled(shard)) return
    const stayMs = moreMs + MIN_RESIDENCE_MS + account.bytesOf(shard) / KEPT_BYTES_PER_MS
    this.#kept.set(shard, ports.clock.monotonicMs() + stayMs)
    const surplus = [...this.#kept].reverse().sort(([, a], [, b]) => b - a).slice(
      KEPT_TEMPORARY_SHARDS
    )
    for (const [each] of surplus) this.#kept.delete(each)
  }

  leave (shard: number): void {
    if (this.#leaving.has(shard)) return
    this.#leaving.set(shard, { sinceMs: this.#context.ports.clock.monotonicMs(), mayCompact: true })
    this.soon()
  }

  /** Whether memory has run out, and no spill can help. */
  get isStuck (): boolean {
    const { persister, budget } = this.#context
    return persister.isFailing &&
      budget.excessBytes + persister.unstoredBytes > this.#pressureBytes * REFUSAL_TIMES
  }

  get #pressureBytes (): number {
    const { budget, limits } = this.#context
    return Math.max(limits.minPressureBytes, budget.heapBytes * PRESSURE_SHARE)
  }

  async #round (): Promise<void> {
    const { isRunning, onFailed, account, budget, persister } = this.#context
    this.#isAsked = false
    await runInSlices(this.#steps(), this.#context, { hasPriority: true, isWanted: isRunning })
      .catch(
        onFailed
      )
    let bytes = 0
    for (const shard of this.#leaving.keys()) bytes += account.bytesOf(shard)
    const isPressed = isRunning() && !persister.isFailing &&
      Math.min(bytes, budget.excessBytes) > this.#pressureBytes
    if (isPressed) this.pressure ??= new Promise(resolve => this.#resolve = resolve)
    else this.#relieve()
    this.#timer = undefined
    if (this.#isAsked || this.#leaving.size > 0) this.soon()
    this.#parts.onRound()
  }

  *#steps (): Steps {
    const { account, budget, ports, limits } = this.#context
    yield* account.measuring(limits)
    budget.balance(ports.clock.monotonicMs())
    let excess = budget.excessBytes
    for (const shard of this.#leaving.keys()) {
      if (!this.#mayLeave(shard)) this.#leaving.delete(shard)
      else if (!this.#context.persister.isFailing) excess -= account.chargeOf(shard)
    }
    for (const shard of account.temporaryShards) {
      if (excess <= 0) break
      if (this.#leaving.has(shard) || !this.#mayLeave(shard)) continue
      excess -= account.chargeOf(shard)
      this.leave(shard)
    }
    for (const [shard, leaving] of Array.from(this.#leaving)) yield* this.#spill(shard, leaving)
  }

  #mayLeave (shard: number): boolean {
    const { account, table, compactions, ports } = this.#context
    const keptMs = this.#kept.get(shard)
    return account.temporaryShards.has(shard) && !this.#parts.isPinned(shard) &&
      !compactions.isHeld(shard) &&
      (keptMs === undefined || keptMs <= ports.clock.monotonicMs()) &&
      onlyIfResident(table.at(shard))?.blockedBy === null
  }

  /**
   * Whether the store and the queued deltas have the whole shard, in a form that a reader can use.
   */
  #isStored (shard: number): boolean {
    const { compactions, persister } = this.#context
    if (!persister.deltaLogs.isPlain(shard)) compactions.soon(shard)
    this.#parts.log(shard)
    compactions.hurry(shard)
    return !compactions.isPending(shard) && !persister.isReplacing(shard)
  }

  *#spill (shard: number, leaving: LeavingShard): Steps {
    const { table, persister, compactions, limits, ports, drawIncarnation } = this.#context
    const found = onlyIfResident(table.at(shard))
    if (found === undefined || !this.#isStored(shard)) return
    if (leaving.mayCompact && !persister.isFailing && persister.deltaLogs.isLongToLeave(shard)) {
      leaving.mayCompact = false
      compactions.soon(shard)
      return yield
    }
    const row = yield* table.whileResident(found, metadataOfShard(found, limits))
    if (row !== undefined && this.#mayLeave(shard) && this.#isStored(shard)) {
      if (found.hasRetiredItself) table.writeAs(shard, drawIncarnation())
      table.spill(shard, row)
      this.#leaving.delete(shard)
      this.#parts.onSpilled(found, ports.clock.monotonicMs() - leaving.sinceMs)
    }
    yield
  }

  close (): void {
    this.#timer?.cancel()
    this.#relieve()
  }

  #relieve (): void {
    this.#resolve()
    this.pressure = undefined
  }
}

/*
 * Committed cursors are read after the start, by placement group (SPEC S19): at once if a caller
 * needs them, and otherwise one placement group after the other.
 *
 * Invariant: no cursor of a placement group is returned or changed before all of them were read.
 */

interface UnreadCursorParts {
  readonly unread: Set<number>
  readonly restore: (shard: number, consumerGroup: string, cursor: Uint8Array) => void
  readonly repairStore: () => Promise<void>
}

/** Decoding a cursor takes as long as processing this many entries. */
const ITEMS_PER_CURSOR = 8

class UnreadCursors {
  /** The placement groups whose cursors were not read yet. */
  readonly groups: Set<number>
  readonly #context: SpillingContext
  readonly #parts: UnreadCursorParts
  readonly #reading = new Map<number, Promise<void>>()

  constructor (context: SpillingContext, parts: UnreadCursorParts) {
    this.#context = context
    this.#parts = parts
    this.groups = parts.unread
  }

  /** @throws StoreError; UnavailableError if the node closes */
  async read (groups: Iterable<number>): Promise<void> {
    for (const group of groups) {
      if (!this.groups.has(group)) continue
      const reading = this.#reading.get(group) ??
        this.#read(group).finally(() => this.#reading.delete(group))
      this.#reading.set(group, reading)
      await reading
    }
  }

  /** Reads all remaining groups, unless a read is in progress. */
  sweep (): void {
    if (this.#reading.size === 0) this.read(this.groups).catch(this.#context.onFailed)
  }

  async #read (group: number): Promise<void> {
    const { cold, topology, limits, onEvent, isRunning } = this.#context
    const { restore, repairStore } = this.#parts
    const isWanted = (): boolean => this.groups.has(group)
    const all = [...topology.parentsOf(group), ...topology.shardsOf(group)]
    for (let left = all; left.length > 0 && isWanted();) {
      const asked = left.slice(0, limits.maxItemsPerStep)
      const page = await cold.cursors(asked) ?? await repairStore().then(() => cold.cursors(asked))
      if (page === undefined) {
        throw new DamageError(`the committed cursors of placement group ${group} are damaged`)
      }
      for (const damage of page.damaged) onEvent({ type: 'shard-damaged', ...damage })
      const steps = eachInSteps(
        page.cursors,
        limits,
        row => restore(row.shard, row.consumerGroup, row.cursor),
        () => ITEMS_PER_CURSOR
      )
      await runInSlices(steps, this.#context, { isWanted, hasPriority: true })
      if (!isRunning()) throw new UnavailableError('this node is closing')
      left = left.slice(page.shards)
    }
    this.groups.delete(group)
  }
}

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
  & Pick<MemoryAccountOptions, 'indexBytes'>
  & Pick<SpillParts, 'log'>
  & Pick<BackgroundTaskParts, 'compactColdShard'>
  & Pick<UnreadCursorParts, 'restore' | 'unread'>

/** Totals for the shards that were spilled, or hydrated, since the start. */
interface Moves {
  shards: number
  entries: number
  tookMs: number
}

/**
 * A larger shard is not evicted for being idle, because the next scan or query would time out.
 */
const MAX_IDLE_SHARD_BYTES = 64 * 1024 * 1024
/**
 * How often a node checks for idle shards, and for delta logs that a restart would have to read.
 */
const RESIDENCY_SWEEP_MS = 1000
/** How often the hot set is saved, if it has changed. */
const HOT_SET_SAVE_MS = 2000
/** How long the records for the next pages of a scan are kept for their reader. */
const KEY_WINDOW_MS = 30_000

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
    given: Omit<SpillingContext, 'account' | 'scheduler' | 'isRunning' | 'onFailed'>,
    parts: ColdShardParts
  ) {
    const { table, budget, topology, ports, limits } = given
    this.#otherBytes = () => table.coldMetadata.sum.bytes + this.readers.bytes
    const account = this.account = new MemoryAccount({
      budget,
      shards: firstShards(topology.shape),
      clock: ports.clock,
      indexBytes: parts.indexBytes,
      otherBytes: this.#otherBytes,
      onWork: () => this.spills.soon()
    })
    account.extendTo(topology.numbers)
    const isRunning = (): boolean => this.#timer !== undefined
    const scheduler = new ColdReadScheduler(timeSlicerOf(ports))
    const context = this.context = {
      ...given,
      account,
      scheduler,
      isRunning,
      onFailed: this.#failed
    }
    const stored = this.stored = new StoredShardReads(context)
    const readers = this.readers = new ColdReaders(
      context,
      stored,
      shard => this.tasks.compactForReads(shard)
    )
    this.temporaryShardBytes = Math.max(
      limits.minGuestBytes,
      budget.heapBytes * TEMPORARY_SHARD_SHARE
    )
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
    this.cursors = new UnreadCursors(context, {
      ...parts,
      repairStore: () => hydrating.repairStore()
    })
    this.#saved = new SavedHotSet(context)
  }

  /** The records that the running cold read has loaded, if it is one of this shard. */
  partialShardOf (shard: number): Shard | undefined {
    const { current } = this.coldReads
    return current?.shard === shard ? current.partialShard : undefined
  }

  /** Call this just before a shard becomes resident. */
  onResident (found: Shard): void {
    this.account.add(found, this.guessedBytes(found.shard))
    this.readers.forget(found.shard)
    this.windows.forget(found.shard)
  }

  /** Call this when a shard was dropped, or replaced by its children. */
  forget (shard: number): void {
    this.account.remove(shard)
    this.readers.forget(shard)
    this.windows.forget(shard)
    this.hydrating.damaged.delete(shard)
    this.hydrating.withPurges.delete(shard)
  }

  /** Whether some shards are cold, or are about to be. */
  get isSpilling (): boolean {
    return this.context.table.coldMetadata.size > 0 || this.context.budget.excessBytes > 0
  }

  /** See ShardSet.isDeferred. */
  isDeferred (shard: number): boolean {
    const { table, persister } = this.context
    return table.isInSplit(shard) || (table.isSpilled(shard) && persister.isFailing)
  }

  /** Estimates the memory that a shard will take once it is resident. */
  guessedBytes (shard: number): number {
    const { table: { coldMetadata }, persister } = this.context
    return heapOfMetadata(
      coldMetadata.has(shard) ? coldMetadata.get(shard) : EMPTY_METADATA,
      persister.bytesOf(shard)
    )
  }

  /** See ShardSet.assertCapacity. */
  assertCapacity (): void {
    if (!this.spills.isStuck) return
    throw new BusyError(
      `memoryBudgetBytes (${this.context.budget.bytes}) is used up, and the store cannot be ` +
        'written. Free or add disk space'
    )
  }

  /** See ShardSet.isOversize. */
  isOversize (shard: number, isForPeer = false): boolean {
    const { table, limits } = this.context
    return table.isSpilled(shard) &&
      this.guessedBytes(shard) > (isForPeer ? limits.minGuestBytes : this.temporaryShardBytes)
  }

  /** See ColdReadQueueParts.needsWhole. */
  needsWhole (shard: number, isChange: boolean): boolean {
    const { deltaLogs, isFailing } = this.context.persister
    return this.hydrating.damaged.has(shard) || this.hydrating.withPurges.has(shard) ||
      (isChange && !isFailing && deltaLogs.coldLength(shard) >= OVERDUE_DELTA_LOG)
  }

  /** Reads the whole store, and quarantines any damage. @throws StoreError */
  async check (): Promise<void> {
    await this.context.persister.synced()
    await this.hydrating.repairStore('all')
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

  /** See ShardSet.during. */
  during<T> (shard: number, work: () => Promise<T>, isUrgent: boolean): Promise<T> {
    const { table, scheduler, isRunning } = this.context
    const hydrate = () => this.hydrations.add(shard, isUrgent)
    return this.coldReads.pinned(shard, async () => {
      while (table.isSpilled(shard)) {
        await (isUrgent ? scheduler.withPriority(shard, hydrate) : hydrate())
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
    this.#saved.restore(shard => this.#promote(shard)).then(() => this.hydrating.repairStore())
      .catch(
        this.#failed
      )
  }

  #plan (): void {
    const { ports, idleMs } = this.context
    this.#timer = ports.timers.after(
      Math.min(idleMs, RESIDENCY_SWEEP_MS),
      () => this.#sweep()
    )
  }

  #sweep (): void {
    const { persister, budget, ports } = this.context
    this.#plan()
    this.#hasFailed = false
    this.#evictIdle()
    this.readers.trim(shard => this.coldReads.isPinned(shard))
    this.windows.trim(KEY_WINDOW_MS)
    budget.balance(ports.clock.monotonicMs())
    // A commit may have hit a malformed page, or a repair may have hit a full disk.
    if (persister.isFailing) this.hydrating.repairStore().catch(this.#failed)
    for (const shard of this.hydrating.damaged) this.hydrations.add(shard, true).catch(this.#failed)
    this.cursors.sweep()
    if (!this.#saved.isRestoring) this.tasks.sweep()
    this.#saved.save(HOT_SET_SAVE_MS)
  }

  #evictIdle (): void {
    const { idleMs, ports: { clock } } = this.context
    if (clock.monotonicMs() < this.#nextIdleCheckMs) return
    this.#nextIdleCheckMs = clock.monotonicMs() + idleMs / IDLE_CHECKS
    for (const shard of this.account.idle(idleMs, MAX_IDLE_SHARD_BYTES)) {
      this.spills.leave(shard)
    }
  }

  /** The residency part of a cache's status. */
  get status () {
    const { table: { coldMetadata }, budget, clock, persister } = this.context
    return {
      resident: this.account.shards,
      cold: coldMetadata.size,
      hydrating: this.hydrations.size,
      bytes: this.account.bytes + this.#otherBytes(),
      budgetBytes: budget.bytes,
      isPressed: this.isPressed,
      isWarmingUp: this.#saved.isRestoring,
      areCountsExact: coldMetadata.areExact(clock.now()),
      hits: this.#hits,
      misses: this.#misses,
      tailDeltas: persister.deltaLogs.deltas,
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
