/**
 * Work that waits for records of a cold shard (SPEC S16). Each shard has a line. The records of its
 * first visits are read together, and each work is done on a partial shard. Where no partial shard
 * will do, the shard is hydrated.
 *
 *   invariants   1. the visits of a shard are done, or fail for their read, in the order in which
 *                   they came: so a program reads what it wrote, and deltas keep their order. A
 *                   peer's read of a small shard has a line of its own: it needs nothing that waits
 *                2. a visit that has failed, or timed out, is never done
 *                3. a shard is not spilled while a visit waits for it
 *                4. a stretch of the log is visited under the GC horizon by which it was chosen
 */
import { BusyError } from '../../engine/errors.js'
import { DamageError, mostBytesForAnyKeys } from '../../engine/cold/block-reads.js'
import { Deadlines } from '../../engine/calls/deadlines.js'
import { EMPTY_VECTOR, covers, sameVector } from '../../engine/base/state-vector.js'
import type { EmptyShard, SpillingContext } from './spilling-context.js'
import type { Entry } from '../../engine/record/entry.js'
import type { HydrationQueue } from './hydration-queue.js'
import { UnreadShardError, keysPerColdRead, type RecordsNeeded, type ShardCallback } from '../residency/residency.js'
import type { KeyWindows } from './key-windows.js'
import type { ColdReaders } from './readers.js'
import type { Selection } from '../../engine/cold/excerpt.js'
import type { SnapshotReader } from '../../engine/cold/snapshot-reader.js'
import type { Selected } from './key-readers.js'
import { Semaphore } from '../../engine/calls/semaphore.js'
import type { Shard } from '../../engine/shard.js'
import { ShardReadQueue, keysNeeded, type PendingRead } from './visit-line.js'
import type { ColdReadOptions } from '../residency/shard-access.js'
import { asError, messageOf } from '../../engine/base/thrown.js'
import { horizonWith } from '../../engine/cold/shard-row.js'
import { intervals } from '../../engine/timing.js'
import { timeSlicerOf } from '../../engine/turns.js'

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

  /** See ShardAccess.withShard. */
  add<T> (shard: number, need: RecordsNeeded, work: ShardCallback<T>, terms: ColdReadOptions<T>): Promise<T> {
    const { limits, table } = this.#context
    if (this.waiting >= limits.maxColdWaits) {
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
        below: need.kind === 'above' ? table.horizon(shard).below : undefined,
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
    this.#parts.keep(shard, clock.monotonicMs() < lateMs ? 0 : 2 * intervals.refusedRestMs)
  }

  #enter (shard: number, read: PendingRead): void {
    const { need } = read
    // A large shard gets no separate queue: its cold compaction ends by waiting in the main queue
    // for all reads of the old blocks.
    if (need.kind === 'above' && need.isForPeer === true && this.#parts.isSmall(shard)) {
      const own = new ShardReadQueue()
      own.push(read)
      const serve = () => this.#context.turns.withPriority(shard, () => this.#serve(shard, own, true))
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
    const [turns, inTurn] = [timeSlicerOf(ports), this.#context.turns.of(shard)]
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
        } while (left.coldReads > 0 && !turns.isOver())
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
      table.isSpilled(shard) && below !== undefined && !sameVector(below, table.horizon(shard).below)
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
  #partialShard (shard: number, need: RecordsNeeded, { reader, selection }: Selected): Shard | null {
    const { readers, needsWhole, beginPartialShard } = this.#parts
    if (needsWhole(shard, 'isChange' in need) || !readers.isCurrent(shard, reader)) return null
    const needsAll = need.kind === 'above' && need.most === undefined
    if (needsAll && !covers(selection.until ?? EMPTY_VECTOR, reader.stateVector)) return null
    const records = need.kind === 'keys'
      ? new Map(need.keys.map(key => [key, selection.records.get(key) as readonly Entry[]]))
      : selection.records
    const empty = beginPartialShard(shard)
    reader.makeExcerpt(
      empty.found,
      { ...selection, records },
      horizonWith(this.#context.table.rows.get(shard), reader.source.snapshot)
    )
    empty.isFilled = true
    return empty.found
  }
}
