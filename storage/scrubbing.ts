/**
 * Reads and repairs the contents of a cache's shards for the scrub, wherever they are.
 *
 *   shard      read from               repaired
 *   resident   memory, and the store   in memory; a compaction then stores it
 *   cold       the store               as a temporary shard
 *   oversize   the store               by a cold compaction
 *
 * Invariant: only a snapshot brings a repair into the store. So after a kill, the shard is either
 * unchanged or fully repaired.
 */
import { pause } from '../engine/async/timers.js'
import type { StateVector } from '../engine/base/state-vector.js'
import { redeliveries } from '../engine/blocks/writer-compaction.js'
import { heapOfEntry, heapOfKey } from '../engine/cold/heap-size.js'
import { blocksOf, DamageError, eachStored } from '../engine/cold/partial-shard.js'
import { LargeMap } from '../engine/collections.js'
import { ClosedError, StoreError, UpdateRefusedError } from '../engine/errors.js'
import type { Limits } from '../engine/limits.js'
import { decodeUpdate, entriesIn, runsOf, UPDATE_FORM, type Run } from '../engine/log/update.js'
import { limitsOfStored } from '../engine/merge.js'
import { bytesOfEntry, type Entry } from '../engine/record/entry.js'
import { scrubResident } from '../engine/scrub-pass.js'
import { bucketsFor, differingBuckets, ShardChecksums, type ChecksumParams, type RecordRepair,
  type Sums } from '../engine/scrub.js'
import { Shard } from '../engine/shard.js'
import { runInSlices, timeSlicerOf, type SlicerPorts } from '../engine/time-slices.js'
import { EMPTY_ARCHIVE } from '../engine/tombstones/archive.js'
import { NO_HORIZON } from '../engine/tombstones/horizon.js'
import { onlyIfResident } from './residency.js'
import type { ShardSet } from './shard-set.js'
import type { ColdShards } from './spilling/cold-shards.js'
import { mergeStored } from './spilling/hydration.js'
import { eachOfDeltaLog, type OpenedShard } from './spilling/readers.js'

/*
 * Feeds the stored entries of a shard into a tally, reading every blob (SPEC R39). As in a cold
 * compaction, only the records that the delta log touches are in memory. The shard is not hydrated,
 * and the pass does not count as a use of it.
 */

/** The share of a cold shard that a pass may keep in memory, as in storage/spilling/oversize.ts. */
const TOUCHED_SHARE = 1 / 4

export interface ShardPass {
  readonly shard: number
  readonly cut: StateVector
  readonly take: (entry: Entry) => void
  readonly pace: ScrubThrottle
}

/**
 * - `unread`: all blobs are intact, but the delta log is too large or has more than updates, or the
 *   shard cannot be compared at this cut.
 * - `replaced`: a compaction replaced the snapshot during the pass.
 */
export type StoredOutcome = 'read' | 'unread' | 'replaced' | 'damaged'

/** @throws StoreError, ClosedError; UpdateRefusedError for intact bytes that cannot be read */
async function passStored (cold: ColdShards, pass: ShardPass): Promise<StoredOutcome> {
  let began: string | undefined
  const snapshotOf = async ({ source }: OpenedShard) => source.snapshot?.checksums.join() ?? ''
  try {
    return await cold.stored.open(pass.shard, async opened => {
      began = await snapshotOf(opened)
      const source = { ...opened.source, inTurn: pass.pace.inTurn }
      return await readEntries(cold, { ...opened, source, later: [...opened.later] }, pass)
    })
  } catch (error) {
    if (!(error instanceof DamageError)) throw error
  }
  if (began === undefined) return 'damaged'
  // A block of a later snapshot also fails its checksum.
  return began === await cold.stored.open(pass.shard, snapshotOf) ? 'damaged' : 'replaced'
}

async function readEntries (
  cold: ColdShards,
  opened: OpenedShard,
  { shard, cut, take, pace }: ShardPass
): Promise<StoredOutcome> {
  const { source, source: { limits, snapshot, inTurn } } = opened
  const touched = await touchedKeys(cold, shard, opened)
  const silent = { onDelta: () => {}, onEvent: () => {} }
  const incarnation = cold.context.table.incarnationOf(shard)
  const partialShard = new Shard({ limits, shard, incarnation, ...silent })
  const touchedOf = ({ incarnation: writer, clock, length, entries }: Run): Run[] => {
    const kept: Entry[] = []
    for (const entry of entries ?? []) {
      if (touched?.get(entry.key) === true) kept.push(entry)
      else take(entry)
    }
    return runsOf(writer, clock, clock + length, kept)
  }
  for await (const { update } of blocksOf(source, 'all')) {
    await inTurn(() => {
      if (touched === null) pace.countBytes(update.length)
      else mergeStored(partialShard, decodeUpdate(update, limits).flatMap(touchedOf))
    })
  }
  if (touched === null) return 'unread'
  // Stored deltas have been checked against the compacted tombstones already.
  partialShard.restoreHorizon({ ...snapshot?.horizon ?? NO_HORIZON, archive: EMPTY_ARCHIVE })
  await runInSlices(
    eachOfDeltaLog(opened, delta => mergeStored(partialShard, delta), () => {}),
    pace,
    pace
  )
  return await runInSlices(scrubResident(partialShard, cut, take), pace, pace) === true
    ? 'read'
    : 'unread'
}

/** @returns null if the keys would take too much memory, or the delta log has more than updates */
async function touchedKeys (
  cold: ColdShards,
  shard: number,
  opened: OpenedShard
): Promise<LargeMap<string, true> | null> {
  const { source, source: { limits } } = opened
  const keys = new LargeMap<string, true>(limits.maxKeysPerTable)
  const ofCold = cold.context.table.isSpilled(shard) ? cold.guessedBytes(shard) * TOUCHED_SHARE : 0
  let capacity = Math.max(cold.temporaryShardBytes, ofCold)
  const touch = (entry: Entry): void => {
    if (capacity < 0 || keys.get(entry.key) === true) return
    capacity -= heapOfEntry(entry) + heapOfKey(entry.key)
    keys.set(entry.key, true)
  }
  const touchAll = (delta: Uint8Array): void => {
    if (delta[0] !== UPDATE_FORM) capacity = -1
    if (capacity >= 0) entriesIn(decodeUpdate(delta, limitsOfStored(limits))).forEach(touch)
  }
  await runInSlices(eachOfDeltaLog(opened, touchAll, () => {}), cold.context, source)
  await eachStored(source, 'late', touch)
  return capacity < 0 ? null : keys
}

/**
 * `unknown`: the checksums are valid but no comparison was possible, or the shard is being stored
 * again. `none`: the store was not checked.
 */
export type StoreFinding = 'same' | 'differs' | 'unknown' | 'none'

interface RepairListener {
  /** Merges a delta locally, and sends it to the other replicas. */
  readonly publish: (delta: Uint8Array) => void
  /**
   * Not called if nothing changed. The argument says whether consumers get all repaired records
   * again.
   */
  readonly onStored: (isDeliveredAgain: boolean) => void
}

/** The shortest pause of a scrub, also used while it waits for a delta or a compaction. */
export const SCRUB_PAUSE_MS = 10

export class ShardContents {
  readonly #shards: ShardSet
  readonly #pace: ScrubThrottle

  constructor (shards: ShardSet, pace: ScrubThrottle) {
    this.#shards = shards
    this.#pace = pace
  }

  bucketsOf (shard: number): number {
    const at = this.#shards.at(shard)
    const counts = at.state === 'cold' ? at.facts.counts : onlyIfResident(at)
    return bucketsFor(counts?.liveEntries ?? 0, this.#pace.limits)
  }

  /**
   * Computes the shard's checksums. Damage found in a cold shard is quarantined, as by any read
   * (SPEC S20).
   * @returns null if the shard cannot be compared at this cut
   * @throws StoreError, ClosedError, UpdateRefusedError
   */
  async sums (
    shard: number,
    terms: ChecksumParams,
    onCounted?: (entry: Entry, bucket: number) => void
  ): Promise<Sums | null> {
    const [shards, pace, cold] = [this.#shards, this.#pace, this.#shards.cold]
    const tally = new ShardChecksums(terms, pace.limits, onCounted)
    const pass = this.#passOf(shard, terms, tally)
    const found = onlyIfResident(shards.at(shard))
    if (found !== undefined) {
      const steps = shards.whileResident(found, scrubResident(found, terms.cut, pass.take))
      return await runInSlices(steps, pace, pace) === true ? tally.sums : null
    }
    if (cold === undefined || !shards.isSpilled(shard) || shards.isDeferred(shard)) return null
    const outcome = await passStored(cold, pass)
    if (outcome === 'damaged') await cold.during(shard, async () => {}, false)
    return outcome === 'read' ? tally.sums : null
  }

  #passOf (shard: number, { cut }: ChecksumParams, tally: ShardChecksums) {
    const pace = this.#pace
    const take = (entry: Entry): void => {
      pace.count(entry)
      tally.take(entry)
    }
    return { shard, cut, pace, take }
  }

  /**
   * Compares a resident shard with its stored copy. Damaged blobs are quarantined, and the shard is
   * stored again.
   * @throws the same errors as `sums`
   */
  async checkStore (shard: number): Promise<StoreFinding> {
    const { compactions, context: { persister } } = this.#shards
    const [cold, found] = [this.#shards.cold, onlyIfResident(this.#shards.at(shard))]
    if (cold === undefined || found === undefined || persister.isFailing) return 'none'
    const isBehind = compactions.isPending(shard)
    const terms = { cut: new Map(found.known), buckets: this.bucketsOf(shard), leftOut: NONE }
    const tally = new ShardChecksums(terms, this.#pace.limits)
    const resume = compactions.pause(shard)
    const outcome = await passStored(cold, this.#passOf(shard, terms, tally))
      .catch((error: unknown) => {
        if (error instanceof UpdateRefusedError) return 'malformed' as const
        throw error
      }).finally(resume)
    const isHere = (): boolean => onlyIfResident(this.#shards.at(shard)) === found
    if (!isHere()) return 'none'
    if (outcome === 'damaged') await cold.hydrating.repairStore(shard)
    // If the store has found the damage itself, a repair is already in progress.
    if (outcome === 'damaged' && compactions.isPending(shard)) return 'unknown'
    if (outcome === 'damaged' || outcome === 'malformed') return 'differs'
    const stored = outcome === 'read' && !isBehind ? tally.sums : null
    const inMemory = stored && await this.sums(shard, terms)
    if (stored === null || inMemory === null || !isHere()) return 'unknown'
    return differingBuckets(stored, inMemory).length === 0 ? 'same' : 'differs'
  }

  /**
   * Repairs records, and resolves like `storeAgain`.
   * @throws StoreError, ClosedError; what `publish` throws
   */
  async repair (
    shard: number,
    repairing: RecordRepair,
    { publish, onStored }: RepairListener
  ): Promise<void> {
    const shards = this.#shards
    if (shards.isOversize(shard)) {
      // Nothing is redelivered: each replica would have to load the whole shard for the copies.
      const isRepaired = await shards.coldMaintenance?.repair(shard, repairing)
      if (isRepaired === true) await this.#whenStored(shard, () => onStored(false))
      if (isRepaired !== undefined) return
    }
    await shards.during(shard, async () => {
      const found = onlyIfResident(shards.at(shard))
      if (this.#pace.isClosed || found?.repair(repairing) !== true) return
      let isDeliveredAgain = false
      const stored = this.storeAgain(shard, () => onStored(isDeliveredAgain))
      stored.catch(() => {}) // it is awaited below, unless `publish` throws
      const child = shards.context.drawIncarnation()
      // Corruption may have turned a key into that of a record in another shard. Consumers would
      // delete that record.
      const keys = [...repairing.records.keys()].filter(key =>
        shards.topology.shardOf(key) === shard
      )
      const deltas = redeliveries(found, keys, child)
      deltas.forEach(publish)
      isDeliveredAgain = deltas.length > 0 && keys.length === repairing.records.size
      await stored
    })
  }

  /**
   * Resolves once the store has the current state of a resident shard. That may take hours if the
   * store fails or a transfer holds the compaction back. In that case it resolves at once and calls
   * `onStored` later, because the scrub and all writer compactions of the cache wait for it.
   * @throws ClosedError
   */
  storeAgain (shard: number, onStored: () => void): Promise<void> {
    const { compactions } = this.#shards
    compactions.restart(shard)
    compactions.soon(shard)
    return this.#whenStored(shard, onStored)
  }

  #whenStored (shard: number, onStored: () => void): Promise<void> {
    return new Promise((goOn, fail) => {
      this.#untilStored(shard, goOn).then(onStored).then(goOn, fail)
    })
  }

  async #untilStored (shard: number, onHeldUp: () => void): Promise<void> {
    const { compactions, context: { persister } } = this.#shards
    while (await this.#pace.inTurn(() => compactions.isPending(shard))) {
      compactions.hurry(shard)
      if (compactions.isHeld(shard)) onHeldUp()
      await pause(this.#pace.ports.timers, SCRUB_PAUSE_MS)
    }
    for (;;) {
      try {
        return await persister.synced()
      } catch (error) {
        if (!(error instanceof StoreError)) throw error
        onHeldUp() // the persister has reported it, and retries after a backoff
      }
    }
  }
}

const NONE: ReadonlySet<number> = new Set()

/* Limits the scrub rate of a cache, for its own rounds and the requests of peers together. */

/** The fixed cost of an entry, expressed in bytes. */
const ENTRY_BYTES = 128

export class ScrubThrottle {
  isClosed = false
  #owedMs = 0
  #pause: Promise<void> | undefined

  constructor (readonly ports: SlicerPorts, readonly limits: Limits) {}

  count (entry: Entry): void {
    this.countBytes(ENTRY_BYTES + bytesOfEntry(entry))
  }

  countBytes (bytes: number): void {
    this.#owedMs += bytes / this.limits.maxScrubBytesPerMs
  }

  /**
   * Runs a step behind all other work, after any pause that the rate requires. @throws ClosedError
   */
  readonly inTurn = async <T>(step: () => T): Promise<T> => {
    if (this.#owedMs >= SCRUB_PAUSE_MS && !this.isClosed) {
      const pauseMs = Math.ceil(this.#owedMs)
      await (this.#pause ??= pause(this.ports.timers, pauseMs).then(() => {
        this.#owedMs -= pauseMs
        this.#pause = undefined
      }))
    }
    return await timeSlicerOf(this.ports).run(() => {
      if (this.isClosed) throw new ClosedError('node')
      return step()
    })
  }
}
