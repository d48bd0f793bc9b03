/**
 * Maintenance on a cold shard that is too large to be a guest (SPEC S24). It makes passes over the
 * blocks, and keeps only the records that it touches. Calls and deltas go on meanwhile.
 *
 *   begun --> done
 *     +--> the shard is hydrated or dropped, or the node closes: nothing is left to do
 *     +--> damage, or too many records are touched or busy: the caller takes the shard as a guest
 */
import { eachStored, scanForKeys } from '../../engine/cold/passes.js'
import { DamageError, type BlockSource } from '../../engine/cold/block-reads.js'
import type { ColdShards } from '../spilling/cold-shards.js'
import type { Entry } from '../../engine/record/entry.js'
import { LargeMap } from '../../engine/large-map.js'
import { eachOfDeltaLog, type OpenedShard } from '../spilling/stored-shards.js'
import { decodeUpdate } from '../../engine/log/update.js'
import { entriesIn, type Run } from '../../engine/log/run.js'
import { eachInSteps, runInSlices, type Steps } from '../../engine/steps.js'
import { limitsOfStored } from '../../engine/merge/merging.js'

/**
 * Work may touch this share of a shard's records, or as many as fit into a temporary shard. Beyond
 * that, a hydration takes little more memory.
 */
const TOUCHED_SHARE = 1 / 4

class WorkEnded extends Error {
  constructor (readonly isDone: boolean) {
    super()
  }
}

export class BlockWork {
  /** Each of its time slices ends the work if that is no longer wanted. */
  readonly source: BlockSource
  readonly #opened: OpenedShard
  readonly #isWanted: () => boolean
  readonly #touched: LargeMap<string, true>
  /**
   * How many of `opened.later` existed when the work began. They count as part of the delta log.
   */
  readonly #early: number
  #taken: number
  #capacity: number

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
    this.#capacity = table.rows.get(shard).facts.keys *
      Math.max(TOUCHED_SHARE, cold.temporaryShardBytes / cold.guessedBytes(shard))
    this.source = { ...source, inTurn: step => source.inTurn(() => this.now(step)) }
  }

  /**
   * @returns false if the caller has to load the whole shard instead
   * @throws StoreError
   */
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
    const working = cold.coldReads.pinned(shard, () =>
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

  /** Runs one step in the current time slice, or ends the work if it is no longer wanted. */
  now<T> (step: () => T): T {
    return this.#isWanted() ? step() : this.end()
  }

  /** Aborts the work. It is left to the next round, unless it needs the whole shard. */
  end (takesWhole = false): never {
    throw new WorkEnded(!takesWhole)
  }

  async inTurns<T> (steps: Steps<T>): Promise<T> {
    const done = await runInSlices(steps, this.cold.context, {
      hasPriority: true,
      isWanted: this.#isWanted
    })
    return this.now(() => done as T)
  }

  readonly touch = ({ key }: Entry): void => {
    if (this.has(key)) return
    if (--this.#capacity < 0) this.end(true)
    this.#touched.set(key, true)
  }

  readonly has = (key: string): boolean => this.#touched.get(key) === true

  get keys (): Iterable<string> {
    return this.#touched.keys()
  }

  /** Iterates over the delta log as it was when the work began. */
  eachDelta (take: (runs: Run[]) => void): Promise<void> {
    const deltaLog = { ...this.#opened, later: this.#opened.later.slice(0, this.#early) }
    return this.inTurns(eachOfDeltaLog(deltaLog, delta => take(this.#decoded(delta)), () => {}))
  }

  eachOfDeltaLog (handle: (entry: Entry) => void): Promise<void> {
    return this.eachDelta(runs => entriesIn(runs).forEach(handle))
  }

  /** Iterates over all entries of the blocks and the delta log, including superseded ones. */
  async eachEntry (handle: (entry: Entry) => void): Promise<void> {
    await eachStored(this.source, 'indexed', handle)
    await eachStored(this.source, 'late', handle)
    await this.eachOfDeltaLog(handle)
  }

  /** Reads the touched records, and calls `change` in a cold read of each batch of them. */
  async changeTouched (change: () => void): Promise<void> {
    const { table, limits } = this.cold.context
    const gathered = await scanForKeys(this.source, this)
    const handle = async (keys: string[]): Promise<void> => {
      const need = { kind: 'gathered', keys, gathered, isChange: true } as const
      await table.withShard(this.shard, need, () => this.now(change))
    }
    const keys: string[] = []
    for (const key of this.keys) {
      if (keys.push(key) >= limits.maxExpiredPerSweep) await handle(keys.splice(0))
    }
    if (keys.length > 0) await handle(keys)
  }

  get hasLater (): boolean {
    return this.#taken < this.#opened.later.length
  }

  /** The deltas that have arrived since the work began, or since the last call. */
  takeLater (): Run[][] {
    const later = this.#opened.later.slice(this.#taken)
    this.#taken += later.length
    return later.map(delta => this.#decoded(delta))
  }

  /** The keys in the deltas that have arrived since the work began. */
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
