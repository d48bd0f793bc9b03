/**
 * Hydration loads a cold shard into memory while its delta log keeps growing. The result has to
 * match the shard's metadata. If it does not, the store is damaged (SPEC S20):
 *
 *   read --matches the metadata--> resident
 *     +--> the store quarantines the damage --> read what is left --> resident, but not in sync
 *
 * Invariant: a shard that has lost entries writes under a new incarnation, because other replicas
 * have its old dots.
 */
import { Semaphore } from '../../engine/async/concurrency.js'
import { sameVector } from '../../engine/base/state-vector.js'
import { asError } from '../../engine/base/thrown.js'
import { blocksOf, DamageError } from '../../engine/cold/partial-shard.js'
import { horizonWith, knownInMetadata } from '../../engine/cold/shard-metadata.js'
import type { Limits } from '../../engine/limits.js'
import { PURGE_FORM } from '../../engine/log/update.js'
import type { Shard, UpdateOrRuns } from '../../engine/shard.js'
import { runInSlices } from '../../engine/time-slices.js'
import { NO_HORIZON } from '../../engine/tombstones/horizon.js'
import { unreadableShard, whyRefused } from '../loading.js'
import { onlyIfResident } from '../residency.js'
import type { ShardDamage } from '../store.js'
import type { EmptyShard, SpillingContext } from './context.js'
import { eachOfDeltaLog, type StoredShardReads } from './readers.js'

/** After a failed repair, back off so that repairs take at most a tenth of the store's time. */
const BACKOFF_FACTOR = 10

export interface HydratorParts {
  readonly stored: StoredShardReads
  readonly begin: (shard: number, incarnation: number) => EmptyShard
  /** Discards a shard from `begin` that is not used after all. */
  readonly discard: (shard: number) => void
  /** See ShardSetListener.onLoss. */
  readonly onLoss: (shard: number) => void
  /** Called when a cold shard is damaged, and has to be hydrated now. */
  readonly onDamaged: (shard: number) => void
}

export class Hydrator {
  /** Cold shards that accept no deltas, because these would follow a gap in the delta log. */
  readonly damaged = new Set<number>()
  /**
   * Cold shards whose delta log had a purge at startup. Only a hydration can replay a purge, so
   * nothing else reads these shards, and their metadata lacks the newest version of the GC horizon.
   */
  readonly withPurges = new Set<number>()
  readonly #context: SpillingContext
  readonly #parts: HydratorParts
  readonly #repairs = new Semaphore(1)
  #backoff: { readonly error: Error, readonly untilMs: number } | undefined

  constructor (context: SpillingContext, parts: HydratorParts) {
    this.#context = context
    this.#parts = parts
  }

  /** Does nothing if the shard is not cold, or is dropped meanwhile. @throws StoreError */
  async run (shard: number): Promise<void> {
    const { table, persister, isRunning } = this.#context
    const incarnation = table.incarnationOf(shard)
    const isWanted = (): boolean =>
      isRunning() && table.isSpilled(shard) && table.incarnationOf(shard) === incarnation
    try {
      if (isWanted() && !this.damaged.has(shard)) await this.#read(shard, isWanted, true)
    } catch (error) {
      if (!(error instanceof DamageError)) throw error
    }
    if (!isWanted()) return
    this.damaged.add(shard)
    await persister.synced().catch(() => {}) // a salvage finds only deltas that were stored
    await this.repairStore(shard)
    if (isWanted()) await this.#read(shard, isWanted, false)
  }

  /** Runs ColdReads.mend. A resident shard has lost nothing, and is simply stored again. */
  async repairStore (suspect?: number | 'all'): Promise<void> {
    const { table, compactions, persister, onEvent, isRunning } = this.#context
    // The quarantine takes all blocks of a damaged shard, also the intact tombstone pages.
    if (typeof suspect === 'number') onlyIfResident(table.at(suspect))?.loadArchive()
    for (const { shard, blobs } of await this.#repaired(suspect)) {
      onEvent({ type: 'shard-damaged', shard, blobs })
      if (!isRunning() || table.at(shard).state === 'absent') continue
      persister.deltaLogs.needsCompaction(shard)
      if (table.isSpilled(shard)) {
        this.damaged.add(shard)
        this.#parts.onDamaged(shard)
      } else {
        compactions.restart(shard)
        compactions.soon(shard)
      }
    }
  }

  /** Runs one repair at a time, with a backoff after a failure: each may read the whole store. */
  #repaired (suspect: number | 'all' | undefined): Promise<readonly ShardDamage[]> {
    const { cold, ports: { clock } } = this.#context
    return this.#repairs.run(async () => {
      const fromMs = clock.monotonicMs()
      if (this.#backoff !== undefined && fromMs < this.#backoff.untilMs) throw this.#backoff.error
      return await cold.mend(suspect).catch((error: unknown) => {
        this.#backoff = {
          error: asError(error),
          untilMs: fromMs + (clock.monotonicMs() - fromMs) * BACKOFF_FACTOR
        }
        throw error
      })
    })
  }

  /**
   * @param isWhole whether the store is expected to have the whole shard
   * @throws DamageError if it is expected to, and does not
   */
  async #read (shard: number, isWanted: () => boolean, isWhole: boolean): Promise<void> {
    const { table, drawIncarnation } = this.#context
    const { stored, begin, discard } = this.#parts
    const row = table.coldMetadata.get(shard)
    const empty = begin(shard, isWhole ? table.incarnationOf(shard) : drawIncarnation())
    const { found } = empty
    try {
      await stored.open(shard, async opened => {
        // Key pages are read too. Otherwise cold reads would run into their damage again and again.
        for await (const { update } of blocksOf(opened.source, 'all')) {
          if (!isWanted()) return
          await opened.source.inTurn(() => mergeStored(found, update))
        }
        const { snapshot } = opened.source
        const matchesMetadata = isWhole && !this.withPurges.has(shard)
        found.restoreHorizon(
          matchesMetadata ? horizonWith(row, snapshot) : snapshot?.horizon ?? NO_HORIZON
        )
        const take = (delta: Uint8Array) =>
          delta[0] === PURGE_FORM ? found.repeatPurge(delta) : mergeStored(found, delta)
        const steps = eachOfDeltaLog(opened, take, () => this.#end(empty, isWhole))
        await runInSlices(steps, this.#context, { inTurn: opened.source.inTurn, isWanted })
      })
    } finally {
      if (table.isSpilled(shard)) discard(shard)
    }
  }

  #end (empty: EmptyShard, isWhole: boolean): void {
    const { table, compactions, persister, onEvent } = this.#context
    const { found, found: { shard } } = empty
    const row = table.coldMetadata.get(shard)
    const hasAll = sameVector(found.stateVector, row.stateVector) &&
      sameVector(found.known, knownInMetadata(row))
    if (isWhole && !hasAll) {
      throw new DamageError(`some writes to shard ${shard} are missing from the store`)
    }
    if (!isWhole) table.writeAs(shard, found.incarnation)
    empty.isFilled = true
    table.markResident(found)
    if (this.damaged.delete(shard)) compactions.soon(shard)
    const isReported = !persister.deltaLogs.isPlain(shard)
    if (this.withPurges.delete(shard)) persister.deltaLogs.needsCompaction(shard)
    if (hasAll) return
    // No checksum reveals deltas that are missing from the end of a delta log.
    if (!isReported) onEvent({ type: 'shard-damaged', shard, blobs: 1 })
    this.#parts.onLoss(shard)
  }
}

/** @throws StoreError for intact bytes that this release cannot read. They are left unchanged */
export function mergeStored (found: Shard, update: UpdateOrRuns): void {
  const result = found.merge(update, true)
  if (result.outcome === 'refused') throw unreadableShard(found.shard, whyRefused(result), 0)
}

/*
 * The queue of hydrations (SPEC S18). A shard is hydrated once however many callers ask for it,
 * only a few run at a time, and those that a caller waits for go first.
 */

interface Hydration {
  readonly done: Promise<void>
  readonly begin: (work: Promise<void>) => void
  readonly bytes: number
}

export interface HydrationQueueOptions {
  readonly limits: Limits
  readonly hydrate: (shard: number) => Promise<void>
  /** Estimates the memory that a shard will take. */
  readonly bytesOf: (shard: number) => number
  /** Whether spilling is behind. Call `next` once it has caught up. */
  readonly isPressed: () => boolean
}

export class HydrationQueue {
  readonly #options: HydrationQueueOptions
  readonly #all = new Map<number, Hydration>()
  readonly #urgent = new Set<number>()
  readonly #others = new Set<number>()
  #running = 0
  #runningBytes = 0

  constructor (options: HydrationQueueOptions) {
    this.#options = options
  }

  /** The number of queued and running hydrations. */
  get size (): number {
    return this.#all.size
  }

  has (shard: number): boolean {
    return this.#all.has(shard)
  }

  /** @throws what `hydrate` throws */
  add (shard: number, isUrgent: boolean): Promise<void> {
    let hydration = this.#all.get(shard)
    if (hydration === undefined) {
      let begin: Hydration['begin'] = () => {}
      const done = new Promise<void>(resolve => begin = resolve)
      this.#all.set(shard, hydration = { done, begin, bytes: this.#options.bytesOf(shard) })
      this.#others.add(shard)
    }
    if (isUrgent && this.#others.delete(shard)) this.#urgent.add(shard)
    this.next()
    return hydration.done
  }

  /** Starts as many hydrations as the limits allow. */
  next (): void {
    const { limits: { maxHydrations, maxHydratingBytes }, isPressed } = this.#options
    for (const shard of this.#urgent) {
      // One large shard that no caller waits for must not keep all callers waiting.
      const isFull = this.#runningBytes >= maxHydratingBytes || isPressed()
      if (this.#running >= maxHydrations || (isFull && this.#running > 1)) return
      this.#begin(shard)
    }
    for (const shard of this.#others) {
      const isFull = this.#runningBytes >= maxHydratingBytes || isPressed()
      if (isFull || this.#running >= maxHydrations / 2) return
      this.#begin(shard)
    }
  }

  #begin (shard: number): void {
    const { begin, bytes } = this.#all.get(shard) as Hydration
    this.#urgent.delete(shard)
    this.#others.delete(shard)
    this.#running++
    this.#runningBytes += bytes
    begin(
      this.#options.hydrate(shard).finally(() => {
        this.#running--
        this.#runningBytes -= bytes
        this.#all.delete(shard)
        this.next()
      })
    )
  }
}
