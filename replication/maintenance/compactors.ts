/**
 * The two background compactions that the first owner of a placement group runs: of operations, and
 * of writers that have ended.
 *
 * Operation compaction summarizes the operations on counters, maxima and minima (SPEC E32). It runs
 * only in the leading region. Two nodes at once would only waste work. A summary does not record
 * which increments it includes, so every copy of them must have been seen before. It therefore
 * waits until all replicas have them, and no store that may have a copy is offline.
 */
import { pause } from '../../engine/async/timers.js'
import { chunksOf } from '../../engine/base/collections.js'
import { hash32 } from '../../engine/base/hash.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import type { CompactionTimes } from '../../engine/fields/aggregates.js'
import type { Timer } from '../../engine/ports.js'
import { runInSlices, timeSlicerOf, type Steps } from '../../engine/time-slices.js'
import { nextWriterSummary } from '../../engine/tombstone-gc.js'
import { onlyIfResident } from '../../storage/residency.js'
import type { CacheContext } from '../contexts.js'
import { isUnreachable } from '../peers/peer-client.js'
import type { LocalWrites } from '../writes/local-writes.js'
import { ColdShardBackoff, isFirstOwner, PeriodicTask, Stability,
  type StabilityParts } from './stability.js'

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
        if (
          !shards.isOversize(shard) || !await shards.compactColdOperations(shard, options, isWanted)
        ) {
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
    const { liveEntries, keys, claimedFields } = shards.coldMetadata.get(shard).facts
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
      : shards.coldMetadata.get(shard).facts
    this.#compactEntries.set(shard, liveEntries)
  }

  close (): void {
    this.#rounds.close()
  }
}

/*
 * Writer compaction keeps state vectors and cursors short, however often nodes restart (SPEC E29,
 * E30). An incarnation that has ended goes through these stages:
 *
 *   ended --entries rewritten--> owns nothing --retired--> in the GC horizon --> in a summary
 *
 * The first ready owner does the work, and the other replicas merge its deltas. If two do it at
 * once, they only make needless copies. Each stage waits for the replicas and consumer groups that
 * it would force to resync, until a shard lists more than limits.maxWaitingIncarnations.
 *
 * A rewritten entry replaces its original on all replicas, even if it is damaged. So writer
 * compaction waits for a scrub of the shard, up to the same limit (SPEC R38).
 *
 * The first rounds after a start come early, because a node that keeps crashing needs them most.
 * Each incarnation begins at a different shard, so that short runs eventually cover all of them.
 */

export interface WriterCompactorParts extends StabilityParts {
  readonly writes: Pick<LocalWrites, 'takeUpdate'>
}

/** See Scrub.mayCopy. */
type MayCopy = (shard: number) => Promise<boolean>

/** `unscrubbed`: a writer compaction is due, but waits until the shard has been scrubbed. */
type CompactionOutcome = 'done' | 'unscrubbed'

/**
 * The speed at which a cache rewrites the entries of ended incarnations: a third of a slow link.
 */
const MAX_COMPACTION_BYTES_PER_MS = 333
/**
 * The delay before the first check for ended incarnations. It doubles each time, up to
 * collectIntervalMs.
 */
const FIRST_INCARNATION_CHECK_MS = 1000
/** The shortest pause with which writer compactions keep to MAX_COMPACTION_BYTES_PER_MS. */
const MIN_COMPACTION_PAUSE_MS = 50

export class WriterCompactor {
  readonly #context: CacheContext
  readonly #parts: WriterCompactorParts
  readonly #mayCopy: MayCopy
  readonly #stability: Stability
  readonly #coldBackoff = new ColdShardBackoff()
  #timer: Timer | undefined
  #owedPauseMs = 0
  #closed = false

  constructor (context: CacheContext, parts: WriterCompactorParts, mayCopy: MayCopy) {
    this.#context = context
    this.#parts = parts
    this.#mayCopy = mayCopy
    this.#stability = new Stability(context, parts)
    parts.held.listen({ taken: () => {}, dropped: () => {}, synced: group => this.#ready(group) })
    this.#plan(FIRST_INCARNATION_CHECK_MS)
  }

  /**
   * Starts a round at once if a group that has just become ready needs it. This process may crash
   * before any timer fires, as its predecessors did.
   */
  #ready (group: number): void {
    if (this.#timer === undefined) return // a round is under way
    if (!this.#context.topology.shardsOf(group).some(shard => this.#hasTooManyWriters(shard))) {
      return
    }
    this.#timer.cancel()
    this.#round(FIRST_INCARNATION_CHECK_MS)
  }

  #plan (wantedMs: number): void {
    if (this.#closed) return
    const delayMs = Math.min(wantedMs, this.#context.timing.collectIntervalMs)
    this.#timer = this.#context.ports.timers.after(delayMs, () => this.#round(delayMs * 2))
  }

  #round (nextMs: number): void {
    this.#timer = undefined
    void Promise.resolve().then(() => this.#run()).then(() => this.#plan(nextMs))
  }

  /** Never rejects: what fails is reported, and the next round tries again. */
  async #run (): Promise<void> {
    const { topology, limits, ports } = this.#context
    const slicer = timeSlicerOf(ports)
    for (const group of this.#rotated([...this.#parts.held.all])) {
      if (!this.#isInCharge(group) || !this.#parts.shards.cursors.isRead(group)) continue
      const long = topology.shardsOf(group).filter(shard => this.#mayBeLong(shard))
      for (const page of chunksOf(this.#rotated(long), limits.maxShardsPerCollection)) {
        if (!this.#isInCharge(group)) break
        const seen = this.#parts.regions?.leads === false
          ? undefined
          : await this.#stability.seenByReplicas(group, page).catch(this.#failed)
        for (const shard of page) {
          if (this.#parts.shards.isDeferred(shard)) continue
          const shorten = (isScrubbed: boolean) =>
            this.#parts.shards.during(
              shard,
              () => this.#shorten(shard, seen?.get(shard), isScrubbed)
            )
              .catch(this.#failed)
          // Outside `during`: the scrub waits for peers, and may need to load a shard itself.
          if (await shorten(false) !== 'unscrubbed' || !await this.#mayCopy(shard)) continue
          if (this.#isInCharge(group)) await shorten(true)
        }
      }
      if (slicer.isOver()) await slicer.next()
    }
  }

  readonly #failed = (error: unknown): undefined => {
    const { cache, onEvent } = this.#context
    if (this.#closed || isUnreachable(error)) return
    onEvent({ type: 'upkeep-failed', cache, work: 'incarnations', error })
  }

  #isInCharge (group: number): boolean {
    return !this.#closed && isFirstOwner(this.#context, this.#parts, group)
  }

  #rotated (all: readonly number[]): number[] {
    const first = hash32(all.join(), this.#context.self.incarnation) % all.length
    return [...all.slice(first), ...all.slice(0, first)]
  }

  #hasTooManyWriters (shard: number): boolean {
    const found = onlyIfResident(this.#parts.shards.at(shard))
    return found !== undefined && this.#context.limits.maxWaitingIncarnations <
        Math.max(found.loggedIncarnations, found.horizon.below.size)
  }

  #mayBeLong (shard: number): boolean {
    const { maxEndedIncarnations, membersPerEra } = this.#context.limits
    const { coldMetadata } = this.#parts.shards
    if (coldMetadata.has(shard)) {
      const { stateVector, horizon } = coldMetadata.get(shard)
      const isLong = stateVector.size > maxEndedIncarnations || horizon.below.size >= membersPerEra
      return this.#coldBackoff.isDue(shard, isLong)
    }
    const found = onlyIfResident(this.#parts.shards.at(shard))
    return found !== undefined &&
      (found.loggedIncarnations > maxEndedIncarnations || found.horizon.below.size >= membersPerEra)
  }

  async #shorten (
    shard: number,
    byReplicas: StateVector | undefined,
    isScrubbed: boolean
  ): Promise<CompactionOutcome> {
    const { ports, topology } = this.#context
    const { shards, writes } = this.#parts
    const found = onlyIfResident(shards.at(shard))
    const deltas = this.#deltas(shard, byReplicas, isScrubbed)
    let outcome: CompactionOutcome = 'done'
    const step = (): boolean => {
      const isSame = onlyIfResident(shards.at(shard)) === found // not dropped and fetched again
      if (!isSame || !this.#isInCharge(topology.groupOf(shard))) return false
      const { done, value: delta } = deltas.next()
      if (done === true) {
        outcome = delta
        return false
      }
      writes.takeUpdate(shard, delta)
      this.#owedPauseMs += delta.length / MAX_COMPACTION_BYTES_PER_MS
      return true
    }
    while (await timeSlicerOf(ports).run(step)) {
      if (this.#owedPauseMs < MIN_COMPACTION_PAUSE_MS) continue
      await pause(ports.timers, Math.ceil(this.#owedPauseMs))
      this.#owedPauseMs = 0
    }
    return outcome
  }

  /** @param byReplicas undefined while a replica is missing */
  *#deltas (
    shard: number,
    byReplicas: StateVector | undefined,
    isScrubbed: boolean
  ): Generator<Uint8Array, CompactionOutcome> {
    const { cache, onEvent } = this.#context
    const { shards } = this.#parts
    const hasTooManyWriters = this.#hasTooManyWriters(shard)
    const seen = hasTooManyWriters ? shards.known(shard) : byReplicas
    if (seen === undefined) return 'done'
    const inUse = this.#stability.inUse(shard)
    const ended = new Map(
      [...this.#stability.retirable(shard, seen)].filter(([id]) => !inUse.has(id))
    )
    // The previous incarnation may have stopped in the middle of a writer compaction.
    yield* this.#writerSummaries(shard, ended)
    for (const { delta, entries } of shards.compactWriters(shard, ended)) {
      if (!isScrubbed && !hasTooManyWriters) return 'unscrubbed'
      onEvent({ type: 'entries-taken-over', cache, shard, entries })
      yield delta
    }
    yield* this.#writerSummaries(shard, ended)
    return 'done'
  }

  *#writerSummaries (shard: number, ended: StateVector): Generator<Uint8Array, void> {
    const { shards } = this.#parts
    shards.retire(shard, ended, new Set())
    for (let left = shards.horizon(shard).below.size; left > 0; left--) {
      const writerSummary = nextWriterSummary(
        shards.horizon(shard),
        shards.stateVector(shard),
        this.#context.limits
      )
      if (writerSummary === null) return
      yield writerSummary
    }
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
  }
}
