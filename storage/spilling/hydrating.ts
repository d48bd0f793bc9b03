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
import { BURIAL_FORM } from '../../engine/log/premise.js'
import { NO_FLOOR } from '../../engine/garbage/floor.js'
import type { Shard, UpdateOrRuns } from '../../engine/shard.js'
import { eachOfTail, type StoredShardReads } from './stored-shards.js'
import { blocksOf } from '../../engine/cold/passes.js'
import { inTurns } from '../../engine/steps.js'
import { floorWith, knownInRow } from '../../engine/cold/shard-row.js'
import { sameVector } from '../../engine/base/state-vector.js'
import { unreadableShard, whyRefused } from '../loading.js'
import { Semaphore } from '../../engine/calls/semaphore.js'
import type { ShardDamage } from '../cold-reads.js'
import { asError } from '../../engine/base/thrown.js'

/** Mends that fail take one of so many parts of the store's time. */
const REST_TIMES = 10

export interface HydratingParts {
  readonly stored: StoredShardReads
  readonly begin: (shard: number, incarnation: number) => EmptyShard
  /** The shard that was begun is not used. */
  readonly discard: (shard: number) => void
  /** As ShardSetListener.onLoss. */
  readonly onLoss: (shard: number) => void
  /** A cold shard is damaged, and has to be hydrated now. */
  readonly onDamaged: (shard: number) => void
}

export class Hydrating {
  /** Cold shards that take nothing into their tails: it would lie behind a hole. */
  readonly damaged = new Set<number>()
  /**
   * Cold shards that the last life left with a burial in their tails. Only a hydration can repeat
   * it, so nothing else reads them, and their rows lack the newest version of the floor.
   */
  readonly withBurials = new Set<number>()
  readonly #context: SpillingContext
  readonly #parts: HydratingParts
  readonly #mends = new Semaphore(1)
  #rest: { readonly error: Error, readonly untilMs: number } | undefined

  constructor (context: SpillingContext, parts: HydratingParts) {
    this.#context = context
    this.#parts = parts
  }

  /** Does nothing where the shard is not cold, or is dropped meanwhile. @throws StoreError */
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

  /** As ColdReads.mend. A resident shard has lost nothing, and is stored anew. */
  async mend (suspect?: number | 'all'): Promise<void> {
    const { table, folds, persister, onEvent, isRunning } = this.#context
    // The quarantine takes all blocks of a damaged shard, also the intact tombstone pages.
    if (typeof suspect === 'number') onlyIfResident(table.at(suspect))?.loadArchive()
    for (const { shard, blobs } of await this.#mended(suspect)) {
      onEvent({ type: 'shard-damaged', shard, blobs })
      if (!isRunning() || table.at(shard).state === 'absent') continue
      persister.tails.needsFold(shard)
      if (table.isSpilled(shard)) {
        this.damaged.add(shard)
        this.#parts.onDamaged(shard)
      } else {
        folds.restart(shard)
        folds.soon(shard)
      }
    }
  }

  /** One at a time, with a rest after a failure: each may read all of the store. */
  #mended (suspect: number | 'all' | undefined): Promise<readonly ShardDamage[]> {
    const { cold, ports: { clock } } = this.#context
    return this.#mends.run(async () => {
      const fromMs = clock.monotonicMs()
      if (this.#rest !== undefined && fromMs < this.#rest.untilMs) throw this.#rest.error
      return await cold.mend(suspect).catch((error: unknown) => {
        this.#rest = {
          error: asError(error),
          untilMs: fromMs + (clock.monotonicMs() - fromMs) * REST_TIMES
        }
        throw error
      })
    })
  }

  /** @param isWhole whether the store is taken to have all of it. @throws DamageError if not */
  async #read (shard: number, isWanted: () => boolean, isWhole: boolean): Promise<void> {
    const { table, drawIncarnation } = this.#context
    const { stored, begin, discard } = this.#parts
    const row = table.rows.get(shard)
    const empty = begin(shard, isWhole ? table.incarnationOf(shard) : drawIncarnation())
    const { found } = empty
    try {
      await stored.open(shard, async opened => {
        // Key pages are read too: excerpts would meet their damage again and again.
        for await (const { update } of blocksOf(opened.source, 'all')) {
          if (!isWanted()) return
          await opened.source.inTurn(() => mergeStored(found, update))
        }
        const { snapshot } = opened.source
        const isAsRow = isWhole && !this.withBurials.has(shard)
        found.restoreFloor(isAsRow ? floorWith(row, snapshot) : snapshot?.floor ?? NO_FLOOR)
        const take = (delta: Uint8Array) =>
          delta[0] === BURIAL_FORM ? found.repeatBurial(delta) : mergeStored(found, delta)
        const steps = eachOfTail(opened, take, () => this.#end(empty, isWhole))
        await inTurns(steps, this.#context, { inTurn: opened.source.inTurn, isWanted })
      })
    } finally {
      if (table.isSpilled(shard)) discard(shard)
    }
  }

  #end (empty: EmptyShard, isWhole: boolean): void {
    const { table, folds, persister, onEvent } = this.#context
    const { found, found: { shard } } = empty
    const row = table.rows.get(shard)
    const hasAll = sameVector(found.stateVector, row.stateVector) &&
      sameVector(found.known, knownInRow(row))
    if (isWhole && !hasAll) {
      throw new DamageError(`some writes to shard ${shard} are missing from the store`)
    }
    if (!isWhole) table.writeAs(shard, found.incarnation)
    empty.isFilled = true
    table.warm(found)
    if (this.damaged.delete(shard)) folds.soon(shard)
    const isTold = !persister.tails.isPlain(shard)
    if (this.withBurials.delete(shard)) persister.tails.needsFold(shard)
    if (hasAll) return
    // No checksum tells of the last deltas of a tail where they are gone.
    if (!isTold) onEvent({ type: 'shard-damaged', shard, blobs: 1 })
    this.#parts.onLoss(shard)
  }
}

/** @throws StoreError for intact bytes that this release cannot read: they stay as they are */
export function mergeStored (found: Shard, update: UpdateOrRuns): void {
  const result = found.merge(update, true)
  if (result.outcome === 'refused') throw unreadableShard(found.shard, whyRefused(result), 0)
}
