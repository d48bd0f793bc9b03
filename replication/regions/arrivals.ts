/**
 * Applies the entries of another region. The forwarder merges a diff, and publishes it as its own
 * delta. A diff omits what the requester's entries have superseded. The delta therefore names those
 * entries as its causal dependency, and a replica that lacks one fetches it first (SPEC E2).
 *
 * A full resync, and a diff that is too large for a delta, are only merged. The other replicas get
 * them through anti-entropy.
 */
import type { TombstoneArchive } from '../../engine/archive/archive.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { decodeStateVector, meet, type StateVector } from '../../engine/base/state-vector.js'
import { plainParts, plainRuns } from '../../engine/cold/blind-writes.js'
import { UnavailableError, UpdateRefusedError } from '../../engine/errors.js'
import { writerSummaryOf, joinWriterSummaries, expandWriterSummaries } from '../../engine/garbage/eras.js'
import { canPatch, decodeHorizon, type Horizon } from '../../engine/garbage/floor.js'
import { withDependency } from '../../engine/log/premise.js'
import { entriesIn } from '../../engine/log/run.js'
import { UPDATE_FORM } from '../../engine/log/update.js'
import type { MergeResult, UpdateOrRuns } from '../../engine/shard.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import { decodeOrRefuse } from '../sketch/round-bytes.js'
import type { LocalWrites } from '../writes/local-writes.js'

export interface RegionDiffApplierParts {
  readonly shards: ShardSet
  readonly writes: Pick<LocalWrites, 'takeUpdate'>
}

export interface RegionDiff {
  readonly update: UpdateOrRuns
  /** The sender's state vector. */
  readonly known: Uint8Array
  readonly horizon: Uint8Array | null
  /** The compacted tombstones of that GC horizon, if they were fetched separately. */
  readonly archive?: TombstoneArchive
}

export interface Arrival {
  readonly shard: number
  /** The local state vector of the shard at the time of the request. */
  readonly since: StateVector
  readonly diff: RegionDiff | undefined
  readonly eras: readonly Uint8Array[]
}

export class RegionDiffApplier {
  /** The number of new entries since the node started. */
  entries = 0
  /** The number of full resyncs, of shards that were below the GC horizon of the other region. */
  resets = 0

  constructor (readonly context: CacheContext, readonly parts: RegionDiffApplierParts) {}

  /**
   * Calls `work` in its own time slice, once `take` needs no disk read. Of a cold shard it reads
   * only as much as for a delta (SPEC S16). A child shard is materialized first (SPEC R61).
   * @throws whatever `work` throws; BusyError, UnreadShardError or StoreError if `work` was not
   *   called
   */
  async withRecords (arrival: Arrival, work: () => void): Promise<void> {
    const { shard } = arrival
    const { ports, limits } = this.context
    const { shards } = this.parts
    const turns = timeSlicerOf(ports)
    const whole = () => shards.during(shard, () => turns.runWithPriority(work))
    await turns.runWithPriority((): Promise<void> | void => {
      if (shards.isInSplit(shard)) return whole()
      if (!shards.isSpilled(shard)) return work()
      const update = this.#plainUpdateOf(arrival)
      if (update === null) return whole()
      if (shards.mergesAtOnce(shard, update)) return work()
      const runs = plainRuns(shards.horizon(shard), update, limits)
      const keys = runs && [...new Set(entriesIn(runs).map(({ key }) => key))]
      return keys === null || keys.length > limits.maxExcerptItems
        ? whole()
        : shards.withShard(shard, { kind: 'keys', keys, isChange: true }, work)
    })
  }

  /** @returns null if the diff has blocks, copies, a GC horizon or writer summaries */
  #plainUpdateOf ({ diff, eras, since }: Arrival): Uint8Array | null {
    if (diff?.horizon !== null || eras.length > 0 || Array.isArray(diff.update)) return null
    const delta = withDependency({ dependency: since, update: diff.update })
    return plainParts(delta, this.context.limits).update === delta ? null : diff.update
  }

  /**
   * Call it within `withRecords`.
   * @throws UnavailableError if the diff must be requested again; UpdateRefusedError,
   *   EnvelopeError, BusyError
   */
  take (arrival: Arrival): void {
    const { limits } = this.context
    const { shard, diff } = arrival
    const writerSummaries = decodeOrRefuse(
      'a summary of retired writers',
      () => arrival.eras.map(it => decodeStateVector(it, limits))
    )
    const result = diff === undefined ? undefined : this.#merge(arrival, diff, writerSummaries)
    if (result?.outcome === 'refused') {
      throw new UpdateRefusedError(result.reason, `shard ${shard} refused the diff`)
    }
    if (result?.outcome === 'gap') {
      throw new UnavailableError(`shard ${shard} lacks earlier updates that the diff depends on`)
    }
    if (result?.outcome === 'merged') this.entries += result.entries
    for (const dependency of writerSummaries) {
      this.parts.writes.takeUpdate(shard, withDependency({ dependency, update: null }))
    }
  }

  #merge (
    { shard, since }: Arrival,
    { update, known, horizon, archive }: RegionDiff,
    writerSummaries: readonly StateVector[]
  ): MergeResult {
    const { limits } = this.context
    const { shards, writes } = this.parts
    if (!Array.isArray(update) && update[0] !== UPDATE_FORM) {
      return { outcome: 'refused', reason: 'form' }
    }
    shards.assertCapacity()
    if (horizon !== null) {
      const whole = { ...this.#horizonOf(shard, horizon), ...archive && { archive } }
      const result = shards.reset(shard, update, whole)
      if (result.outcome === 'merged') this.resets++
      return result
    }
    const own = shards.horizon(shard)
    const theirs = expandWriterSummaries(
      joinWriterSummaries(own.eras, writerSummaries.map(writerSummaryOf)),
      decodeOrRefuse('a state vector', () => decodeStateVector(known, limits))
    )
    // The sender may still have records that were deleted here. It gets a full resync when it
    // fetches from this region.
    if (!canPatch(own, theirs)) {
      throw new UnavailableError(
        `the other region has not yet received some deletes in shard ${shard}`
      )
    }
    const dependency = meet(since, theirs)
    if (!shards.hasSeen(shard, dependency)) return { outcome: 'gap' }
    if (Array.isArray(update)) return shards.merge(shard, update)
    const delta = dependency.size === 0 ? update : withDependency({ dependency, update })
    return delta.length > limits.maxDeltaBytes
      ? shards.merge(shard, update)
      : writes.takeUpdate(shard, delta)
  }

  /**
   * Decodes a GC horizon, and rejects one from the future. A forgotten delete outranks older writes
   * to all keys of its shard (write/standing.ts). One with a future timestamp would block those
   * writes here too, and a GC horizon is never lowered (SPEC R56).
   * @throws UnavailableError, EnvelopeError
   */
  #horizonOf (shard: number, bytes: Uint8Array): Horizon {
    const { limits, membership: { time } } = this.context
    const horizon = decodeOrRefuse('a record of purged tombstones', () => decodeHorizon(bytes, limits))
    const aheadMs = horizon.forgotten / VERSION_UNITS_PER_MS - time.nowMs()
    if (aheadMs <= limits.maxFutureMs) return horizon
    throw new UnavailableError(
      `the other region has purged tombstones of shard ${shard} whose timestamps are ` +
        `${Math.round(aheadMs / 1000)} s in the future, which would block all writes to that ` +
        'shard here. Wait that long, or restart that region with empty disks'
    )
  }
}
