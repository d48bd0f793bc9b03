/**
 * Cold reads: work that waits for records of a cold shard (SPEC S16). Each shard has a queue. The
 * records for the leading reads are fetched together, and each read's work runs on a partial shard.
 * If a partial shard is not enough, the shard is hydrated.
 *
 * Invariants:
 * 1. The cold reads of a shard run, or fail, in order of arrival. So a program reads what it wrote,
 *    and deltas keep their order. A peer's read of a small shard has its own queue, because it
 *    depends on nothing that waits.
 * 2. The work of a read that has failed or timed out never runs.
 * 3. A shard is not spilled while a cold read waits for it.
 * 4. A range of the log is read under the same GC horizon under which it was chosen.
 */
import { Semaphore } from '../../engine/async/concurrency.js'
import { Deadlines } from '../../engine/async/timers.js'
import { covers, EMPTY_VECTOR, sameVector,
  type StateVector } from '../../engine/base/state-vector.js'
import { asError, messageOf } from '../../engine/base/thrown.js'
import { DamageError, mostBytesForAnyKeys, type Selection,
  type SnapshotReader } from '../../engine/cold/partial-shard.js'
import { horizonWith } from '../../engine/cold/shard-metadata.js'
import { BusyError } from '../../engine/errors.js'
import type { Entry } from '../../engine/record/entry.js'
import type { Shard } from '../../engine/shard.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { keysPerColdRead, UnreadShardError, type ColdReadOptions, type RecordsNeeded,
  type ShardCallback } from '../residency.js'
import type { EmptyShard, SpillingContext } from './context.js'
import type { HydrationQueue } from './hydration.js'
import type { ColdReaders, KeyWindows, Selected } from './readers.js'

/* The FIFO queue of the cold reads that wait for one shard. */

interface PendingRead {
  readonly need: RecordsNeeded
  /** The incarnation id under which the shard wrote when the read was queued. */
  readonly incarnation: number
  /** The shard's GC horizon at that time. It is set for a read of a range of the log. */
  readonly below: StateVector | undefined
  /** False once the read has timed out. */
  isWanted: boolean
  readonly run: ShardCallback<void>
  readonly fail: (error: unknown) => void
  /** Ends the read with ColdReadOptions.unfinished. */
  readonly putOff: (() => void) | undefined
}

function keysNeeded (need: RecordsNeeded): readonly string[] {
  return 'keys' in need ? need.keys : []
}

class ShardReadQueue {
  /** How many of the queued reads change the shard. */
  changes = 0
  readonly #reads: PendingRead[] = []
  /** Each key with the number of queued reads that need it. */
  readonly #keys = new Map<string, number>()

  get first (): PendingRead | undefined {
    return this.#reads[0]
  }

  names (key: string): boolean {
    return this.#keys.has(key)
  }

  push (read: PendingRead): void {
    this.#reads.push(read)
    this.#count(read, 1)
  }

  shift (): void {
    this.#count(this.#reads.shift() as PendingRead, -1)
  }

  #count ({ need }: PendingRead, more: number): void {
    if ('isChange' in need) this.changes += more
    for (const key of keysNeeded(need)) {
      const count = (this.#keys.get(key) ?? 0) + more
      if (count > 0) this.#keys.set(key, count)
      else this.#keys.delete(key)
    }
  }

  /** The leading reads that one access to the store can serve together. They stay in the queue. */
  batch (mostKeys: number): PendingRead[] {
    let left = mostKeys
    const end = this.#reads.findIndex(({ need }) =>
      need.kind !== 'keys' || (left -= need.keys.length) < 0
    )
    return this.#reads.slice(0, end === -1 ? undefined : Math.max(1, end))
  }
}

export interface ColdReadQueueParts {
  readonly readers: ColdReaders
  readonly windows: KeyWindows
  readonly hydrations: HydrationQueue
  /** See Spiller.keep. */
  readonly keep: (shard: number, moreMs: number) => void
  /**
   * Whether a partial shard is not enough: the shard is damaged, or its delta log has a purge or is
   * full.
   */
  readonly needsWhole: (shard: number, isChange: boolean) => boolean
  /** Whether the shard is too small to be oversize under any budget. */
  readonly isSmall: (shard: number) => boolean
  readonly beginPartialShard: (shard: number) => EmptyShard
}

/** Calls and deltas of a cache that wait for cold shards: twice what a writer has under way. */
const MAX_COLD_WAITS = 32_768

export class ColdReadQueue {
  /** The shard whose cold read is running its work right now. */
  current: { readonly shard: number, readonly partialShard: Shard | undefined } | undefined
  waiting = 0
  readonly #context: SpillingContext
  readonly #parts: ColdReadQueueParts
  readonly #queues = new Map<number, ShardReadQueue>()
  readonly #pins = new Map<number, number>()
  readonly #deadlines: Deadlines
  readonly #reads: Semaphore

  constructor (context: SpillingContext, parts: ColdReadQueueParts) {
    this.#context = context
    this.#parts = parts
    this.#deadlines = new Deadlines(context.ports)
    this.#reads = new Semaphore(context.limits.maxColdReads)
  }

  isPinned (shard: number): boolean {
    return this.#pins.has(shard)
  }

  /** Undefined if nothing is queued, and within a cold read of the shard. */
  queueOf (shard: number): ShardReadQueue | undefined {
    return this.#queues.size === 0 || this.current?.shard === shard
      ? undefined
      : this.#queues.get(shard)
  }

  /** Keeps the shard from being spilled, and its reader from being evicted, during `work`. */
  async pinned<T> (shard: number, work: () => Promise<T>): Promise<T> {
    this.#pins.set(shard, (this.#pins.get(shard) ?? 0) + 1)
    try {
      return await work()
    } finally {
      const left = (this.#pins.get(shard) ?? 0) - 1
      if (left > 0) this.#pins.set(shard, left)
      else {
        this.#pins.delete(shard)
        this.#parts.readers.release(shard)
        this.#parts.readers.trim(each => this.isPinned(each))
      }
    }
  }

  /** See ShardSet.withShard. */
  add<T> (
    shard: number,
    need: RecordsNeeded,
    work: ShardCallback<T>,
    terms: ColdReadOptions<T>
  ): Promise<T> {
    const { table } = this.#context
    if (this.waiting >= MAX_COLD_WAITS) {
      return Promise.reject(
        new BusyError(
          `${this.waiting} calls are already waiting for shards to be read from disk. Make ` +
            'fewer calls at a time, or raise memoryBudgetBytes'
        )
      )
    }
    const { timeoutMs = intervals.coldWaitMs, instead, unfinished } = terms
    const looked = this.#parts.windows.looked
    return new Promise((resolve, reject) => {
      const forget = this.#deadlines.after(timeoutMs, () => {
        // A pass that makes progress may outlast any request. Only one that hangs is a failure.
        if (this.#parts.windows.looked > looked) read.putOff?.()
        read.isWanted = false
        reject(
          new UnreadShardError(
            shard,
            `is still being read from disk after ${timeoutMs} ms. Try again`
          )
        )
      })
      const end = (outcome: () => T): void => {
        forget()
        try {
          if (read.isWanted) resolve(outcome())
        } catch (error) {
          reject(asError(error))
        }
      }
      const read: PendingRead = {
        need,
        incarnation: table.incarnationOf(shard),
        below: need.kind === 'above' ? table.summary(shard).horizon.below : undefined,
        isWanted: true,
        putOff: unfinished && (() => end(unfinished)),
        run: (until, next) => end(() => work(until, next)),
        fail: cause =>
          end(() => {
            if (instead !== undefined) return instead()
            throw new UnreadShardError(shard, `cannot be read: ${messageOf(cause)}`, cause)
          })
      }
      this.waiting++
      const isLong = need.kind === 'page' || (need.kind === 'whole' && !('isChange' in need))
      if (!isLong || !table.isSpilled(shard)) return this.#enter(shard, read)
      // Prepare outside the queue, so that gets and writes continue on partial shards meanwhile.
      this.pinned(shard, () => this.#prepare(shard, need).then(() => this.#enter(shard, read)))
        .catch(
          (error: unknown) => {
            this.waiting--
            this.#context.onFailed(error)
            read.fail(error)
          }
        )
    })
  }

  async #prepare (shard: number, need: RecordsNeeded): Promise<void> {
    const { readers, windows, needsWhole } = this.#parts
    while (
      need.kind === 'page' && this.#context.table.isSpilled(shard) && !needsWhole(shard, false)
    ) {
      const reader = await readers.of(shard).catch(this.#unlessDamaged(shard))
      const isReady = reader &&
        await windows.prepare(shard, reader, need.after).catch(this.#unlessDamaged(shard))
      if (reader !== null && !readers.isCurrent(shard, reader)) continue // it was compacted
      if (isReady === true) return
      break
    }
    if (this.#context.table.isSpilled(shard)) await this.#hydrate(shard)
  }

  /**
   * Ignores damage, which a hydration will handle. It also ignores any error once the shard is
   * resident again, because its stored data may have changed since.
   */
  #unlessDamaged (shard: number): (error: unknown) => null {
    return error => {
      if (error instanceof DamageError || !this.#context.table.isSpilled(shard)) return null
      throw error
    }
  }

  async #hydrate (shard: number): Promise<void> {
    const { clock } = this.#context.ports
    const lateMs = clock.monotonicMs() + intervals.coldWaitMs
    await this.#parts.hydrations.add(shard, true)
    // A caller that has timed out will ask again, and a peer does so after a backoff.
    this.#parts.keep(shard, clock.monotonicMs() < lateMs ? 0 : 2 * intervals.refusedRetryMs)
  }

  #enter (shard: number, read: PendingRead): void {
    const { need } = read
    // A large shard gets no separate queue: its cold compaction ends by waiting in the main queue
    // for all reads of the old blocks.
    if (need.kind === 'above' && need.isForPeer === true && this.#parts.isSmall(shard)) {
      const own = new ShardReadQueue()
      own.push(read)
      const serve = () =>
        this.#context.scheduler.withPriority(shard, () => this.#serve(shard, own, true))
      return void this.pinned(shard, serve)
    }
    const queue = this.#queues.get(shard) ?? new ShardReadQueue()
    queue.push(read)
    if (this.#queues.has(shard)) return
    this.#queues.set(shard, queue)
    void this.pinned(shard, async () => {
      await Promise.resolve() // lets the other writes of a batch share the first read
      while (queue.first !== undefined) await this.#serve(shard, queue)
      this.#queues.delete(shard)
    })
  }

  /** Completes the leading reads of a queue. It never rejects. */
  async #serve (shard: number, queue: ShardReadQueue, isForPeer = false): Promise<void> {
    const { table, ports, persister, limits, onFailed } = this.#context
    const [slicer, inTurn] = [timeSlicerOf(ports), this.#context.scheduler.of(shard)]
    const isLarge = persister.bytesOf(shard) > mostBytesForAnyKeys(limits)
    const left = { coldReads: 0 }
    const select = (): Promise<Selected | null> => {
      const batch = queue.batch(isLarge ? keysPerColdRead(limits) : limits.maxExcerptItems)
      left.coldReads = batch.length
      return this.#select(shard, batch.filter(({ isWanted }) => isWanted).map(({ need }) => need))
    }
    const pass = (): void => {
      queue.shift()
      this.waiting--
      left.coldReads--
    }
    try {
      const isBounded = table.isSpilled(shard) && !isForPeer
      const selected = await (isBounded ? this.#reads.run(select) : select())
      const doSome = (): boolean => {
        do {
          if (!this.#runWork(shard, queue.first as PendingRead, selected)) return false
          pass()
        } while (left.coldReads > 0 && !slicer.isOver())
        return true
      }
      while (left.coldReads > 0) if (!await inTurn(doSome)) await this.#hydrate(shard)
    } catch (error) {
      onFailed(error)
      for (; left.coldReads > 0; pass()) queue.first?.fail(error)
    }
  }

  /** @returns null if the whole shard is needed */
  async #select (shard: number, needs: readonly RecordsNeeded[]): Promise<Selected | null> {
    const { table, limits: { maxExcerptItems } } = this.#context
    const [need] = needs
    if (
      need === undefined || need.kind === 'whole' || !table.isSpilled(shard) ||
      this.#parts.needsWhole(shard, 'isChange' in need)
    ) return null
    const { readers, windows } = this.#parts
    if (need.kind === 'keys') {
      return await readers.selectKeys(shard, needs.flatMap(keysNeeded))
        .catch(this.#unlessDamaged(shard))
    }
    const selectWith = async (reader: SnapshotReader): Promise<Selection | null> => {
      switch (need.kind) {
        case 'gathered':
          return reader.selectScanned(need.keys, need.gathered)
        case 'above':
          return await reader.selectAbove(
            need.since,
            Math.min(need.most ?? Infinity, maxExcerptItems),
            need.isForPeer
          )
        case 'page':
          return windows.select(shard, reader, need.after, Math.min(need.most, maxExcerptItems))
      }
    }
    return await readers.of(shard).then(async reader => {
      const selection = await selectWith(reader)
      return selection && { reader, selection }
    }).catch(this.#unlessDamaged(shard))
  }

  /** @returns false if the records are not available, and the shard has to be hydrated */
  #runWork (
    shard: number,
    { need, incarnation, below, isWanted, run, fail, putOff }: PendingRead,
    selected: Selected | null
  ): boolean {
    const { table, isRunning } = this.#context
    if (!isWanted) return true
    if (!isRunning() || table.incarnationOf(shard) !== incarnation) {
      const isGone = table.at(shard).state === 'absent'
      const why = isGone
        ? 'it was handed over to another node during the call'
        : 'it was found damaged, or was replaced from another replica'
      fail(new Error(isRunning() ? `${why}. Try again` : 'this node is closing'))
      return true
    }
    // The caller would serve a full resync from a partial shard that begins at the old position.
    if (
      table.isSpilled(shard) && below !== undefined &&
      !sameVector(below, table.summary(shard).horizon.below)
    ) {
      fail(new Error('tombstones were purged from it during the call'))
      return true
    }
    const partialShard = table.isSpilled(shard)
      ? selected && this.#partialShard(shard, need, selected)
      : undefined
    if (partialShard === null) {
      const isGone = need.kind === 'page' && !this.#parts.windows.has(shard, need.after)
      if (isGone) putOff?.() // the shard was compacted
      return isGone && putOff !== undefined
    }
    this.current = { shard, partialShard }
    run(partialShard && selected?.selection.until, partialShard && selected?.selection.next)
    this.current = undefined
    return true
  }

  /** @returns null if the selection is no longer sufficient */
  #partialShard (
    shard: number,
    need: RecordsNeeded,
    { reader, selection }: Selected
  ): Shard | null {
    const { readers, needsWhole, beginPartialShard } = this.#parts
    if (needsWhole(shard, 'isChange' in need) || !readers.isCurrent(shard, reader)) return null
    const needsAll = need.kind === 'above' && need.most === undefined
    if (needsAll && !covers(selection.until ?? EMPTY_VECTOR, reader.stateVector)) return null
    const records = need.kind === 'keys'
      ? new Map(need.keys.map(key => [key, selection.records.get(key) as readonly Entry[]]))
      : selection.records
    const empty = beginPartialShard(shard)
    reader.fillPartialShard(
      empty.found,
      { ...selection, records },
      horizonWith(this.#context.table.coldMetadata.get(shard), reader.source.snapshot)
    )
    empty.isFilled = true
    return empty.found
  }
}
