/**
 * How entries of another region enter this one: its forwarder merges a diff, and publishes it as a
 * delta of its own. A diff leaves out what entries of the asker have superseded. So the delta has
 * these as its premise, and a replica that lacks one of them fetches that first (SPEC E2).
 *
 * A reset, and a diff that is larger than a delta, are only merged. The other replicas get them by
 * anti-entropy.
 */
import type { TombstoneArchive } from '../../engine/archive/archive.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { decodeStateVector, meet, type StateVector } from '../../engine/base/state-vector.js'
import { plainParts, plainRuns } from '../../engine/cold/blind-writes.js'
import { UnavailableError, UpdateRefusedError } from '../../engine/errors.js'
import { eraOf, joinEras, spelledOut } from '../../engine/garbage/eras.js'
import { canPatch, decodeFloor, type Floor } from '../../engine/garbage/floor.js'
import { withPremise } from '../../engine/log/premise.js'
import { entriesIn } from '../../engine/log/run.js'
import { UPDATE_FORM } from '../../engine/log/update.js'
import type { MergeResult, UpdateOrRuns } from '../../engine/shard.js'
import { turnsOf } from '../../engine/turns.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import { shaped } from '../sketch/round-bytes.js'
import type { LocalWrites } from '../writes/local-writes.js'

export interface ArrivalsParts {
  readonly shards: ShardSet
  readonly writes: Pick<LocalWrites, 'takeUpdate'>
}

export interface RegionDiff {
  readonly update: UpdateOrRuns
  /** All that its sender has seen. */
  readonly known: Uint8Array
  readonly floor: Uint8Array | null
  /** The compacted tombstones of that floor, if they came in pieces. */
  readonly archive?: TombstoneArchive
}

export interface Arrival {
  readonly shard: number
  /** All that the shard had seen when it was asked for. */
  readonly since: StateVector
  readonly diff: RegionDiff | undefined
  readonly eras: readonly Uint8Array[]
}

export class Arrivals {
  /** New ones, since the node started. */
  entries = 0
  /** Shards that came whole, because they lay below the floor of the other region. */
  resets = 0

  constructor (readonly context: CacheContext, readonly parts: ArrivalsParts) {}

  /**
   * Calls `work`, in a turn of its own, once `take` needs no read. Of a cold shard only so much is
   * read as for a delta (SPEC S16). An heir is made first (SPEC R61).
   * @throws what `work` throws; BusyError, UnreadShardError or StoreError where it was not called
   */
  async withRecords (arrival: Arrival, work: () => void): Promise<void> {
    const { shard } = arrival
    const { ports, limits } = this.context
    const { shards } = this.parts
    const turns = turnsOf(ports)
    const whole = () => shards.during(shard, () => turns.runAhead(work))
    await turns.runAhead((): Promise<void> | void => {
      if (shards.isInSplit(shard)) return whole()
      if (!shards.isSpilled(shard)) return work()
      const update = this.#plainUpdateOf(arrival)
      if (update === null) return whole()
      if (shards.mergesAtOnce(shard, update)) return work()
      const runs = plainRuns(shards.floor(shard), update, limits)
      const keys = runs && [...new Set(entriesIn(runs).map(({ key }) => key))]
      return keys === null || keys.length > limits.maxExcerptItems
        ? whole()
        : shards.visit(shard, { kind: 'keys', keys, isChange: true }, work)
    })
  }

  /** @returns null where it has blocks, copies, a floor or eras */
  #plainUpdateOf ({ diff, eras, since }: Arrival): Uint8Array | null {
    if (diff?.floor !== null || eras.length > 0 || Array.isArray(diff.update)) return null
    const delta = withPremise({ premise: since, update: diff.update })
    return plainParts(delta, this.context.limits).update === delta ? null : diff.update
  }

  /**
   * Call it within `withRecords`.
   * @throws UnavailableError where it is to be asked for again; UpdateRefusedError, EnvelopeError,
   *   BusyError
   */
  take (arrival: Arrival): void {
    const { limits } = this.context
    const { shard, diff } = arrival
    const eras = shaped(
      'a summary of retired writers',
      () => arrival.eras.map(it => decodeStateVector(it, limits))
    )
    const result = diff === undefined ? undefined : this.#merge(arrival, diff, eras)
    if (result?.outcome === 'refused') {
      throw new UpdateRefusedError(result.reason, `shard ${shard} refused the diff`)
    }
    if (result?.outcome === 'gap') {
      throw new UnavailableError(`shard ${shard} lacks earlier updates that the diff depends on`)
    }
    if (result?.outcome === 'merged') this.entries += result.entries
    for (const premise of eras) {
      this.parts.writes.takeUpdate(shard, withPremise({ premise, update: null }))
    }
  }

  #merge (
    { shard, since }: Arrival,
    { update, known, floor, archive }: RegionDiff,
    eras: readonly StateVector[]
  ): MergeResult {
    const { limits } = this.context
    const { shards, writes } = this.parts
    if (!Array.isArray(update) && update[0] !== UPDATE_FORM) {
      return { outcome: 'refused', reason: 'form' }
    }
    shards.assertRoom()
    if (floor !== null) {
      const whole = { ...this.#floorOf(shard, floor), ...archive && { archive } }
      const result = shards.reset(shard, update, whole)
      if (result.outcome === 'merged') this.resets++
      return result
    }
    const own = shards.floor(shard)
    const theirs = spelledOut(
      joinEras(own.eras, eras.map(eraOf)),
      shaped('a state vector', () => decodeStateVector(known, limits))
    )
    // It may still have records that were deleted here. It is reset when it asks in turn.
    if (!canPatch(own, theirs)) {
      throw new UnavailableError(
        `the other region has not yet received some deletes in shard ${shard}`
      )
    }
    const premise = meet(since, theirs)
    if (!shards.hasSeen(shard, premise)) return { outcome: 'gap' }
    if (Array.isArray(update)) return shards.merge(shard, update)
    const delta = premise.size === 0 ? update : withPremise({ premise, update })
    return delta.length > limits.maxDeltaBytes
      ? shards.merge(shard, update)
      : writes.takeUpdate(shard, delta)
  }

  /**
   * A forgotten delete stands above the writes of all keys of its shard (write/standing.ts). One
   * that is dated ahead would stop these here too, and no floor is ever lowered (SPEC R56).
   * @throws UnavailableError, EnvelopeError
   */
  #floorOf (shard: number, bytes: Uint8Array): Floor {
    const { limits, membership: { time } } = this.context
    const floor = shaped('a record of purged tombstones', () => decodeFloor(bytes, limits))
    const aheadMs = floor.forgotten / VERSION_UNITS_PER_MS - time.nowMs()
    if (aheadMs <= limits.maxFutureMs) return floor
    throw new UnavailableError(
      `the other region has purged tombstones of shard ${shard} whose timestamps are ` +
        `${Math.round(aheadMs / 1000)} s in the future, which would block all writes to that ` +
        'shard here. Wait that long, or restart that region with empty disks'
    )
  }
}
