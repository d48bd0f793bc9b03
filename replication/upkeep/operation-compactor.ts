/**
 * Operation compaction summarizes the operations on counters, maxima and minima (SPEC E32). The
 * first owner of a placement group does it, in the leading region. Two nodes at once would only
 * waste work.
 *
 * A summary does not record which increments it includes, so every copy of them must have been seen
 * before. It therefore waits until all replicas have them, and no store that may have a copy is
 * offline.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { chunksOf } from '../../engine/base/pieces.js'
import { EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import type { CompactionTimes } from '../../engine/fields/summaries.js'
import { runInSlices, type Steps } from '../../engine/steps.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { CacheContext } from '../contexts.js'
import { isUnreachable } from '../peers/peer-client.js'
import { ColdShardBackoff } from './cold-looks.js'
import { isFirstOwner } from './first-owner.js'
import { Stability, type StabilityParts } from './stability.js'
import { PeriodicTask } from './periodic.js'

/** A cold shard is loaded once its entries have grown by this factor. */
const COLD_GROWTH = 1.25

/** Calls with a longer timeout than this are rare. */
const CALL_MS = 60_000

export class OperationCompactor {
  readonly #context: CacheContext
  readonly #parts: StabilityParts
  readonly #stability: Stability
  readonly #coldBackoff = new ColdShardBackoff()
  /** By shard with operations, how many entries it had when nothing was left to compact. */
  readonly #compactEntries = new Map<number, number>()
  /** See CompactionTimes.inDoubtUntil. It is set while a node is out of view. */
  #inDoubtUntil: number | undefined
  /** The ids of the stores that were offline in the last round. */
  #absent: ReadonlySet<string> = new Set()
  readonly #rounds: PeriodicTask

  constructor (context: CacheContext, parts: StabilityParts) {
    this.#context = context
    this.#parts = parts
    this.#stability = new Stability(context, parts)
    this.#rounds = new PeriodicTask(
      context.ports.timers,
      context.timing.collectIntervalMs,
      () => this.#run()
    )
  }

  /** Never rejects: what fails is reported, and the next round tries again. */
  async #run (): Promise<void> {
    const { cache, onEvent } = this.#context
    this.#noteAbsences()
    for (const group of this.#parts.held.all) {
      await this.#compact(group).catch((error: unknown) => {
        if (this.#rounds.isClosed || isUnreachable(error)) return
        onEvent({ type: 'upkeep-failed', cache, work: 'operations', error })
      })
    }
  }

  /**
   * Only calls that were in flight when a node vanished can have an attempt on each side. The node
   * is given up after some minutes, but may be partitioned and not dead.
   */
  #noteAbsences (): void {
    const { roster } = this.#parts
    const absent = new Set(roster.absent.map(({ id }) => id))
    if (roster.areAllInView) this.#inDoubtUntil = undefined
    else if (this.#inDoubtUntil === undefined || !absent.isSubsetOf(this.#absent)) {
      const marginMs = this.#context.limits.retryMarginMs + CALL_MS
      this.#inDoubtUntil = this.times().now + marginMs * VERSION_UNITS_PER_MS
    }
    this.#absent = absent
  }

  async #compact (group: number): Promise<void> {
    const { topology, limits } = this.#context
    const { shards, roster, regions } = this.#parts
    const isWanted = (): boolean =>
      !this.#rounds.isClosed && regions?.leads !== false &&
      isFirstOwner(this.#context, this.#parts, group)
    if (!isWanted()) return
    const run = <T>(steps: Steps<T>) => runInSlices(steps, this.#context, { isWanted })
    for (const some of chunksOf(topology.shardsOf(group), limits.maxShardsPerCollection)) {
      await timeSlicerOf(this.#context.ports).next() // other work goes first
      const page: number[] = []
      for (const shard of some) {
        if (await run(this.#hasWork(shard)) === true) page.push(shard)
      }
      if (page.length === 0 || !isWanted()) continue
      const seen = roster.absent.length === 0
        ? await this.#stability.seenByReplicas(group, page)
        : new Map<number, StateVector>()
      for (const shard of page) {
        if (!isWanted() || shards.isDeferred(shard)) continue
        const options = { ...this.times(), stable: seen.get(shard) ?? EMPTY_VECTOR }
        if (!shards.isOversize(shard) || !await shards.compactColdOperations(shard, options, isWanted)) {
          await shards.during(shard, () => run(shards.compacting(shard, options)))
        }
        if (seen.has(shard)) this.#noteCompact(shard)
      }
    }
  }

  times (): CompactionTimes {
    const { timing, membership } = this.#context
    return {
      now: Math.floor(membership.time.nowMs() * VERSION_UNITS_PER_MS),
      replayWindow: timing.replayWindowMs * VERSION_UNITS_PER_MS,
      minAge: timing.tombstoneMinAgeMs * VERSION_UNITS_PER_MS,
      inDoubtUntil: this.#inDoubtUntil ?? -1
    }
  }

  *#hasWork (shard: number): Steps<boolean> {
    const { shards } = this.#parts
    const residency = shards.at(shard)
    if (residency.state === 'resident') {
      const scan = residency.shard.hasCompactable(this.times())
      return (yield* shards.whileResident(residency.shard, scan)) === true
    }
    if (residency.state === 'absent' || shards.isDeferred(shard)) return false
    const { liveEntries, keys, claimedFields } = shards.rows.get(shard).facts
    if (claimedFields?.length === 0) return false
    const least = Math.min(this.#compactEntries.get(shard) ?? keys, liveEntries)
    this.#compactEntries.set(shard, least)
    const most = least * COLD_GROWTH + this.#context.limits.minClaimsToCompact
    return this.#coldBackoff.isDue(shard, liveEntries > most)
  }

  #noteCompact (shard: number): void {
    const { shards } = this.#parts
    const residency = shards.at(shard)
    if (residency.state === 'absent') return
    const { liveEntries } = residency.state === 'resident'
      ? residency.shard
      : shards.rows.get(shard).facts
    this.#compactEntries.set(shard, liveEntries)
  }

  close (): void {
    this.#rounds.close()
  }
}
