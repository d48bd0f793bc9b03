/**
 * Reads one cold shard back, while its tail goes on growing. The shard has to come out as its row
 * says. Where it does not, the store is damaged (SPEC S20):
 *
 *   read --as the row says--> resident
 *     +--> the store sets the damage aside --> read what is left --> resident, and unproven
 *
 *   invariants   a shard that has lost entries writes under a new incarnation: others have its dots
 */
import { onlyIfResident } from '../residency/residency.js'
import { DamageError } from '../../engine/cold/block-reads.js'
import type { EmptyShard, SpillingContext } from './spilling-context.js'
import { PURGE_FORM } from '../../engine/log/premise.js'
import { NO_HORIZON } from '../../engine/garbage/floor.js'
import type { Shard, UpdateOrRuns } from '../../engine/shard.js'
import { eachOfDeltaLog, type StoredShardReads } from './stored-shards.js'
import { blocksOf } from '../../engine/cold/passes.js'
import { runInSlices } from '../../engine/steps.js'
import { horizonWith, knownInMetadata } from '../../engine/cold/shard-row.js'
import { sameVector } from '../../engine/base/state-vector.js'
import { unreadableShard, whyRefused } from '../loading.js'
import { Semaphore } from '../../engine/calls/semaphore.js'
import type { ShardDamage } from '../cold-reads.js'
import { asError } from '../../engine/base/thrown.js'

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
    await this.mend(shard)
    if (isWanted()) await this.#read(shard, isWanted, false)
  }

  /** Runs ColdReads.mend. A resident shard has lost nothing, and is simply stored again. */
  async mend (suspect?: number | 'all'): Promise<void> {
    const { table, compactions, persister, onEvent, isRunning } = this.#context
    // The quarantine takes all blocks of a damaged shard, also the intact tombstone pages.
    if (typeof suspect === 'number') onlyIfResident(table.at(suspect))?.loadArchive()
    for (const { shard, blobs } of await this.#repaired(suspect)) {
      onEvent({ type: 'shard-damaged', shard, blobs })
      if (!isRunning() || table.at(shard).state === 'absent') continue
      persister.tails.needsCompaction(shard)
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
    const row = table.rows.get(shard)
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
        found.restoreHorizon(matchesMetadata ? horizonWith(row, snapshot) : snapshot?.horizon ?? NO_HORIZON)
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
    const row = table.rows.get(shard)
    const hasAll = sameVector(found.stateVector, row.stateVector) &&
      sameVector(found.known, knownInMetadata(row))
    if (isWhole && !hasAll) {
      throw new DamageError(`some writes to shard ${shard} are missing from the store`)
    }
    if (!isWhole) table.writeAs(shard, found.incarnation)
    empty.isFilled = true
    table.warm(found)
    if (this.damaged.delete(shard)) compactions.soon(shard)
    const isReported = !persister.tails.isPlain(shard)
    if (this.withPurges.delete(shard)) persister.tails.needsCompaction(shard)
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
