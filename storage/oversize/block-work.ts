/**
 * Upkeep on a cold shard that is too large to be a guest (SPEC S24). It makes passes over the
 * blocks, and keeps only the records that it touches. Calls and deltas go on meanwhile.
 *
 *   begun --> done
 *     +--> the shard is hydrated or dropped, or the node closes: nothing is left to do
 *     +--> damage, or too many records are touched or busy: the caller takes the shard as a guest
 */
import { eachStored, gatherKeys } from '../../engine/cold/passes.js'
import { DamageError, type BlockSource } from '../../engine/cold/block-reads.js'
import type { ColdShards } from '../spilling/cold-shards.js'
import type { Entry } from '../../engine/record/entry.js'
import { LargeMap } from '../../engine/large-map.js'
import { eachOfTail, type OpenedShard } from '../spilling/stored-shards.js'
import { decodeUpdate } from '../../engine/log/update.js'
import { entriesIn, type Run } from '../../engine/log/run.js'
import { eachInSteps, inTurns, type Steps } from '../../engine/steps.js'
import { limitsOfStored } from '../../engine/merge/merging.js'

/** Of a shard's records, or as many as a guest has. With more, a hydration takes little more. */
const TOUCHED_SHARE = 1 / 4

class WorkEnded extends Error {
  constructor (readonly isDone: boolean) {
    super()
  }
}

export class BlockWork {
  /** Each of its turns ends the work where that is wanted no longer. */
  readonly source: BlockSource
  readonly #opened: OpenedShard
  readonly #isWanted: () => boolean
  readonly #touched: LargeMap<string, true>
  /** So many of the later deltas count as the tail. */
  readonly #early: number
  #taken: number
  #room: number

  private constructor (
    readonly cold: ColdShards,
    readonly shard: number,
    opened: OpenedShard,
    isWanted: () => boolean
  ) {
    const { table, limits } = cold.context
    const { source } = this.#opened = opened
    this.#isWanted = isWanted
    this.#early = this.#taken = opened.later.length
    this.#touched = new LargeMap(limits.maxKeysPerTable)
    this.#room = table.rows.get(shard).facts.keys *
      Math.max(TOUCHED_SHARE, cold.guestBytes / cold.guessedBytes(shard))
    this.source = { ...source, inTurn: piece => source.inTurn(() => this.now(piece)) }
  }

  /** @returns false where it takes the whole shard. @throws StoreError */
  static async run (
    cold: ColdShards,
    shard: number,
    isWanted: () => boolean,
    work: (work: BlockWork) => Promise<void>
  ): Promise<boolean> {
    const { table, isRunning } = cold.context
    const incarnation = table.incarnationOf(shard)
    const isThere = (): boolean =>
      isRunning() && table.isSpilled(shard) && table.incarnationOf(shard) === incarnation &&
      !cold.hydrations.has(shard) && !cold.needsWhole(shard, false) && isWanted()
    while (cold.inBlockWork.has(shard)) await cold.inBlockWork.get(shard)
    if (!cold.isOversize(shard) || !isThere()) return !isWanted()
    const working = cold.visits.pinned(shard, () =>
      cold.stored.open(shard, async opened => {
        if (isThere()) await work(new BlockWork(cold, shard, opened, isThere))
      }))
    cold.inBlockWork.set(shard, working.catch(() => {}).then(() => cold.inBlockWork.delete(shard)))
    try {
      await working
      return true
    } catch (error) {
      if (error instanceof WorkEnded) return error.isDone
      if (error instanceof DamageError || !isThere()) return !isThere()
      throw error
    }
  }

  /** Does a piece of the work in this turn. */
  now<T> (piece: () => T): T {
    return this.#isWanted() ? piece() : this.end()
  }

  /** Ends the work. It is left to the next round, unless it takes the whole shard. */
  end (takesWhole = false): never {
    throw new WorkEnded(!takesWhole)
  }

  async inTurns<T> (steps: Steps<T>): Promise<T> {
    const done = await inTurns(steps, this.cold.context, {
      goesAhead: true,
      isWanted: this.#isWanted
    })
    return this.now(() => done as T)
  }

  readonly touch = ({ key }: Entry): void => {
    if (this.has(key)) return
    if (--this.#room < 0) this.end(true)
    this.#touched.set(key, true)
  }

  readonly has = (key: string): boolean => this.#touched.get(key) === true

  get keys (): Iterable<string> {
    return this.#touched.keys()
  }

  /** Goes through the tail as it was when the work began. */
  eachDelta (take: (runs: Run[]) => void): Promise<void> {
    const tail = { ...this.#opened, later: this.#opened.later.slice(0, this.#early) }
    return this.inTurns(eachOfTail(tail, delta => take(this.#decoded(delta)), () => {}))
  }

  eachOfTail (visit: (entry: Entry) => void): Promise<void> {
    return this.eachDelta(runs => entriesIn(runs).forEach(visit))
  }

  /** Visits all entries of the blocks and the tail, also those that later ones supersede. */
  async eachEntry (visit: (entry: Entry) => void): Promise<void> {
    await eachStored(this.source, 'indexed', visit)
    await eachStored(this.source, 'late', visit)
    await this.eachOfTail(visit)
  }

  /** Gathers the touched records, and calls `change` in visits, each of some of them. */
  async changeTouched (change: () => void): Promise<void> {
    const { table, limits } = this.cold.context
    const gathered = await gatherKeys(this.source, this)
    const visit = async (keys: string[]): Promise<void> => {
      const need = { kind: 'gathered', keys, gathered, isChange: true } as const
      await table.visit(this.shard, need, () => this.now(change))
    }
    const keys: string[] = []
    for (const key of this.keys) {
      if (keys.push(key) >= limits.maxExpiredPerSweep) await visit(keys.splice(0))
    }
    if (keys.length > 0) await visit(keys)
  }

  get hasLater (): boolean {
    return this.#taken < this.#opened.later.length
  }

  /** The deltas that have come since the work began, or since the last call. */
  takeLater (): Run[][] {
    const later = this.#opened.later.slice(this.#taken)
    this.#taken += later.length
    return later.map(delta => this.#decoded(delta))
  }

  /** The keys of the deltas that have come since the work began. */
  async busyKeys (): Promise<Set<string>> {
    const keys = new Set<string>()
    const note = (delta: Uint8Array): void => {
      for (const { key } of entriesIn(this.#decoded(delta))) keys.add(key)
    }
    await this.inTurns(eachInSteps(this.#opened.later.slice(this.#early), this.source.limits, note))
    return keys
  }

  #decoded (delta: Uint8Array): Run[] {
    return decodeUpdate(delta, limitsOfStored(this.source.limits))
  }
}
