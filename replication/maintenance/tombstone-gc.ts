/**
 * Purges tombstones, periodically (TombstoneCollector) and on request (Erasure).
 *
 * At intervals each replica of a placement group finds out which entries of its shards are stable
 * (stability.ts), and applies these rules to its tombstones:
 *
 *   younger than tombstoneMinAgeMs    kept: an earlier event may still be in flight
 *   stable                            purged
 *   older than a week, and seen by    purged; a replica that has not seen it gets a full resync
 *   all consumer groups
 *   older than tombstoneMaxAgeMs      purged; lagging consumer groups are reset too
 *
 * Ages are measured in cluster time, not by the local clock.
 *
 * Nothing is stable while a group moves or a replica is missing. There is no leader: each replica
 * decides for itself, and replicas that purge later still agree on every record meanwhile. The same
 * round retires incarnations that own no live entry.
 */
import { chunksOf, dropOldest } from '../../engine/base/collections.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { covers, EMPTY_VECTOR, meet, type StateVector } from '../../engine/base/state-vector.js'
import { asError } from '../../engine/base/thrown.js'
import type { CompactionTimes } from '../../engine/fields/aggregates.js'
import type { Shard } from '../../engine/shard.js'
import { runInSlices, timeSlicerOf, type Steps } from '../../engine/time-slices.js'
import { hasSeen } from '../../engine/tombstones/horizon.js'
import { idleCheck, type Retention } from '../../engine/tombstones/purge-rules.js'
import { keepsDeleted } from '../../engine/write/operation-compaction.js'
import { WHOLE_SHARD, type ColdGcRequest } from '../../storage/residency.js'
import type { Persister } from '../../storage/write-behind.js'
import type { CacheContext } from '../contexts.js'
import { isUnreachable, type PeerClient } from '../peers/peer-client.js'
import { fetchTombstones } from '../peers/peer-protocol.js'
import { ColdShardBackoff, PeriodicTask, Stability, type StabilityParts } from './stability.js'

/** An archive is rewritten once its oldest tombstone is overdue by this share of its retention. */
const OVERDUE_SHARE = 1 / 8

export interface CollectorParts extends StabilityParts {
  readonly client: Pick<PeerClient, 'ask'>
}

/**
 * Incarnations that a shard lists before it retires those without live entries. Each costs 10
 * bytes in every cursor.
 */
export const MAX_IDLE_INCARNATIONS = 16
/**
 * How long tombstones wait for a replica or region that has not seen them. It then gets a full
 * resync, with the compacted tombstones.
 */
const REPLICA_TOMBSTONE_WAIT_MS = 7 * 86_400_000

export class TombstoneCollector {
  readonly #context: CacheContext
  readonly #parts: CollectorParts
  readonly #stability: Stability
  readonly #coldBackoff = new ColdShardBackoff()
  readonly #rounds: PeriodicTask

  constructor (context: CacheContext, parts: CollectorParts) {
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
    for (const group of this.#parts.held.all) {
      if (this.#rounds.isClosed) return
      await this.#collect(group).catch((error: unknown) => this.#failed(error))
    }
  }

  #failed (error: unknown): void {
    const { cache, onEvent } = this.#context
    if (this.#rounds.isClosed || isUnreachable(error)) return
    onEvent({ type: 'upkeep-failed', cache, work: 'tombstones', error })
  }

  async #collect (group: number): Promise<void> {
    const { topology, ports, timing, limits, membership } = this.#context
    const { held, shards, regions } = this.#parts
    const slicer = timeSlicerOf(ports)
    if (held.phase(group) !== 'ready' || !shards.cursors.isRead(group)) return
    const isWanted = (): boolean => !this.#rounds.isClosed && held.phase(group) === 'ready'
    this.#stability.abandonedIn(group) // the first of its two checks must not wait for a tombstone
    const nowMs = membership.time.nowMs()
    const before = (nowMs - timing.tombstoneMinAgeMs) * VERSION_UNITS_PER_MS
    const retention = this.#retention(nowMs)
    for (const some of chunksOf(topology.shardsOf(group), limits.maxShardsPerCollection)) {
      if (this.#rounds.isClosed) return
      await slicer.next() // other work goes first
      const page: number[] = []
      // Searching for tombstones scans the records of a shard, and so does purging them.
      for (const shard of some) {
        const scan = this.#hasWork(shard, before)
        const hasWork = await runInSlices(scan, this.#context, { isWanted }) === true
        if (regions?.pins.isPinned(shard) !== true && hasWork) page.push(shard)
        await this.#tidyArchive(shard, retention, !hasWork, isWanted)
      }
      if (this.#rounds.isClosed || page.length === 0) continue
      const seen = await this.#stability.seenByReplicas(group, page).catch((error: unknown) => {
        this.#failed(error)
        return new Map<number, StateVector>()
      })
      for (const shard of page) {
        if (shards.isDeferred(shard)) continue
        const terms = () => this.#terms(shard, seen.get(shard) ?? EMPTY_VECTOR, nowMs)
        const order = { before, retention, terms, isWanted }
        if (shards.isOversize(shard) && await shards.collectCold(shard, order)) continue
        await shards.during(
          shard,
          () => runInSlices(this.#drop(shard, order), this.#context, { isWanted })
        )
      }
    }
  }

  #retention (nowMs: number): Retention {
    const { deleteMemoryMs: deleteMs, replayWindowMs: expiryMs } = this.#context.timing
    const ago = (times: number) => ({
      deleteS: (nowMs - deleteMs * times) / 1000,
      expiryS: (nowMs - expiryMs * times) / 1000
    })
    return { due: ago(1 + OVERDUE_SHARE), before: ago(1) }
  }

  /** Never rejects. */
  async #tidyArchive (
    shard: number,
    retention: Retention,
    isIdle: boolean,
    isWanted: () => boolean
  ): Promise<void> {
    const { shards } = this.#parts
    try {
      if (shards.pageReader?.isIncomplete(shard) === true) await this.#refetch(shard)
      await runInSlices(shards.maintainingArchive(shard, retention, isIdle), this.#context, {
        isWanted
      })
    } catch (error) {
      this.#failed(error)
    }
  }

  /** Replaces damaged pages of compacted tombstones from a replica that is in sync. */
  async #refetch (shard: number): Promise<void> {
    const { shards, peers, client } = this.#parts
    const group = this.#context.topology.groupOf(shard)
    const peer = peers.all().find(each => peers.groupAt(each, group)?.phase === 'ready')
    if (peer === undefined) return
    const archive = await fetchTombstones(after => client.ask(peer, 'tombstones', { shard, after }))
    if (this.#rounds.isClosed || shards.at(shard).state === 'absent') return
    await shards.withShard(shard, WHOLE_SHARD, () => shards.restoreTombstones(shard, archive))
    await shards.context.persister.synced()
    shards.pageReader?.onComplete(shard)
  }

  #terms (
    shard: number,
    byReplicas: StateVector,
    nowMs: number
  ): ReturnType<ColdGcRequest['terms']> {
    const { tombstoneMinAgeMs, tombstoneMaxAgeMs } = this.#context.timing
    const ago = (ms: number): number => (nowMs - ms) * VERSION_UNITS_PER_MS
    const positions = this.#stability.ofConsumers(shard)
    return {
      options: {
        stable: positions.reduce(meet, byReplicas),
        before: ago(tombstoneMinAgeMs),
        forcedBefore: ago(tombstoneMaxAgeMs),
        overdue: { before: ago(REPLICA_TOMBSTONE_WAIT_MS), positions }
      },
      retirable: this.#stability.retirable(shard, byReplicas),
      inUse: this.#stability.inUse(shard)
    }
  }

  *#drop (shard: number, { terms, retention }: ColdGcRequest): Steps {
    const { shards } = this.#parts
    // a cold shard has only now been loaded
    yield* shards.maintainingArchive(shard, retention, false)
    yield* shards.collecting(shard, terms().options)
    const { retirable, inUse } = terms()
    shards.retire(shard, retirable, inUse)
  }

  *#hasWork (shard: number, before: number): Steps<boolean> {
    const residency = this.#parts.shards.at(shard)
    switch (residency.state) {
      case 'resident': {
        const { shard: found } = residency
        if (found.stateVector.size > MAX_IDLE_INCARNATIONS) return true
        const scan = found.hasTombstones(before)
        return (yield* this.#parts.shards.whileResident(found, scan)) === true
      }
      case 'cold': {
        const { stateVector, oldestTombstone } = residency.facts
        const mayHaveWork = stateVector.size > MAX_IDLE_INCARNATIONS || oldestTombstone < before
        return !this.#parts.shards.isDeferred(shard) && this.#coldBackoff.isDue(shard, mayHaveWork)
      }
      case 'absent':
        return false
    }
  }

  close (): void {
    this.#rounds.close()
  }
}

/*
 * Erasure is a node's part in `purge` (SPEC I16): it removes deleted keys and values from the
 * store.
 *
 *   purge and compact each shard --> compacted --this node's turn to rewrite--> erased
 *
 * The client polls. Each request starts the next stage of work unless one is running. So the work
 * stops when the client does, and starts over if the node restarts.
 */

export interface ErasureRequest {
  /** Identifies the purge. */
  readonly id: number
  /** Whether tombstones stop waiting for consumer groups. */
  readonly force: boolean
  /** Whether it is this node's turn to rewrite its files. */
  readonly mayRewrite: boolean
}

export interface ErasureStatus {
  stage: 'compacting' | 'compacted' | 'erased'
  /** Consumer groups that have not committed past a delete. */
  groups: string[]
  /** The nodes of offline stores, which may still have the data. */
  stores: string[]
  /** Shards that wait for something else: a replica, a region, or recent operations. */
  otherShards: number
}

export interface ErasureParts extends StabilityParts {
  readonly persister: Persister
}

interface Purge {
  readonly id: number
  /** The time of the first request to this node, as a version. */
  readonly before: number
  readonly shards: Map<number, ShardProgress>
  stage: ErasureStatus['stage']
  waits: Waits
  error?: Error | undefined
}

interface ShardProgress {
  /** Progress counts only for one copy of the shard, and until the next split or merge. */
  readonly copy: string
  /** What any replica had at the start. It is fixed, so that writes cannot outrun the purge. */
  readonly due: StateVector
  isDone: boolean
}

interface ShardPurgeOptions extends Pick<ShardProgress, 'due'> {
  readonly before: number
  readonly force: boolean
  /** What all replicas have seen. */
  readonly seen: StateVector
}

interface Waits {
  readonly groups: Set<string>
  otherShards: number
}

/** Calls of `purge` whose progress a node remembers for a cache. An older one starts over. */
const MAX_PURGES = 8

export class Erasure {
  readonly #context: CacheContext
  readonly #parts: ErasureParts
  readonly #stability: Stability
  readonly #times: () => CompactionTimes
  readonly #purges = new Map<number, Purge>()
  #isWorking = false
  #closed = false

  constructor (context: CacheContext, parts: ErasureParts, times: () => CompactionTimes) {
    this.#times = times
    this.#context = context
    this.#parts = parts
    this.#stability = new Stability(context, parts)
  }

  /** @throws the error with which the last stage of work failed */
  ask ({ id, force, mayRewrite }: ErasureRequest): ErasureStatus {
    const purge = this.#purgeOf(id)
    // A shard that has arrived since may contain deleted data.
    if (purge.stage !== 'compacting' && !this.#isAllDone(purge)) purge.stage = 'compacting'
    const { stage, waits: { groups, otherShards }, error } = purge
    purge.error = undefined
    if (error !== undefined) throw error
    const stores = this.#parts.roster.absent.map(({ node }) => node)
    if (stage === 'compacting') this.#work(purge, () => this.#compactAll(purge, force))
    else if (stage === 'compacted' && mayRewrite) this.#work(purge, () => this.#rewrite(purge))
    return { stage, groups: [...groups], stores, otherShards }
  }

  #purgeOf (id: number): Purge {
    const { clock } = this.#parts.shards.context
    const purge = this.#purges.getOrInsertComputed(id, () => ({
      id,
      before: clock.next() + 1,
      shards: new Map(),
      stage: 'compacting',
      waits: { groups: new Set(), otherShards: 0 }
    }))
    dropOldest(this.#purges, MAX_PURGES)
    return purge
  }

  #work (purge: Purge, work: () => Promise<void>): void {
    if (this.#isWorking) return
    this.#isWorking = true
    void work().catch((error: unknown) => {
      if (!isUnreachable(error)) purge.error = asError(error)
    }).finally(() => this.#isWorking = false)
  }

  async #compactAll (purge: Purge, force: boolean): Promise<void> {
    const { topology, limits, ports } = this.#context
    const { held, shards, roster } = this.#parts
    const waits: Waits = { groups: new Set(), otherShards: 0 }
    for (const group of [...held.all]) {
      const left = topology.shardsOf(group).filter(shard => !this.#isDone(purge, shard))
      // An offline store may have deletes that no other store has.
      const isReady = (): boolean =>
        !this.#closed && held.phase(group) === 'ready' && roster.absent.length === 0
      for (const page of chunksOf(left, limits.maxShardsPerCollection)) {
        await timeSlicerOf(ports).next()
        if (isReady()) await shards.withCursors([group], () => {})
        const seen = isReady() ? await this.#stability.seenByReplicas(group, page, true) : undefined
        await this.#setDue(purge, group, page.filter(shard => seen?.has(shard) === true))
        for (const some of chunksOf(page, limits.maxHydrations)) {
          await Promise.all(some.map(async shard => {
            const progress = this.#progressOf(purge, shard)
            const terms = { before: purge.before, force, seen: seen?.get(shard) ?? EMPTY_VECTOR }
            const outcome = progress === undefined
              ? []
              : await this.#compact(shard, { ...terms, due: progress.due }, isReady)
            if (outcome === 'done') (progress as ShardProgress).isDone = true
            else if (outcome.length === 0) waits.otherShards++
            else for (const name of outcome) waits.groups.add(name)
          }))
        }
      }
    }
    purge.waits = waits
    if (this.#isAllDone(purge)) purge.stage = 'compacted'
  }

  /** Asks again while this node lacks entries, because the replica that had them may be lost. */
  async #setDue (purge: Purge, group: number, page: readonly number[]): Promise<void> {
    const open = page.filter(shard => {
      const due = this.#progressOf(purge, shard)?.due
      return due === undefined || !this.#hasSeen(shard, due)
    })
    if (open.length === 0) return
    for (const [shard, seen] of await this.#stability.seenByAnyReplica(group, open)) {
      const due = meet(this.#progressOf(purge, shard)?.due ?? seen, seen)
      purge.shards.set(shard, { copy: this.#copyOf(shard), due, isDone: false })
    }
  }

  #hasSeen (shard: number, vector: StateVector): boolean {
    const { shards } = this.#parts
    return hasSeen({ known: shards.known(shard), horizon: shards.horizon(shard) }, vector)
  }

  #copyOf (shard: number): string {
    return `${this.#context.topology.history} ${this.#parts.shards.incarnationOf(shard)}`
  }

  #progressOf (purge: Purge, shard: number): ShardProgress | undefined {
    const progress = purge.shards.get(shard)
    return progress?.copy === this.#copyOf(shard) ? progress : undefined
  }

  #isDone (purge: Purge, shard: number): boolean {
    return this.#progressOf(purge, shard)?.isDone === true
  }

  #isAllDone (purge: Purge): boolean {
    return [...this.#parts.held.all].every(group =>
      this.#context.topology.shardsOf(group).every(shard => this.#isDone(purge, shard))
    )
  }

  /**
   * @returns `done`, or the consumer groups that block the purge. Empty if something else blocks it
   */
  async #compact (
    shard: number,
    { before, due, force, seen }: ShardPurgeOptions,
    isWanted: () => boolean
  ): Promise<'done' | string[]> {
    const { shards } = this.#parts
    if (!isWanted() || shards.isInSplit(shard) || !this.#hasSeen(shard, due)) return []
    // A deleted claim can share its entry with a live one, which is then no tombstone.
    const hasClaims = shards.isSpilled(shard) &&
      shards.coldMetadata.get(shard).facts.claimedFields?.length !== 0
    if (shards.isKnownToLackTombstones(shard) && !hasClaims) return 'done'
    const run = <T>(steps: Steps<T>) => runInSlices(steps, this.#context, { isWanted })
    return await shards.during(shard, async () => {
      const found = shards.withRecords(shard)
      if (found === undefined) return []
      shards.compactions.restart(shard) // a running compaction would delay the purge
      const positions = force ? [] : this.#stability.groupPositions(shard)
      const stable = positions.reduce((all, [, position]) => meet(all, position), seen)
      const now = shards.context.clock.next() + 1
      await run(shards.collecting(shard, { stable, before: now, forcedBefore: 0 }))
      const left = await run(shards.whileResident(found, dueTombstones(found, before, due)))
      if (left === undefined) return []
      const { above, keys } = left
      if (above.size === 0) return await shards.compactions.afterNext(shard) ? 'done' : []
      // The regular compaction may leave a cold shard alone for ever.
      if (keys.size > 0) {
        await run(shards.compacting(shard, { ...this.#times(), stable: seen, keys }))
      }
      return positions.filter(([, at]) => !covers(at, above)).map(([name]) => name)
    })
  }

  async #rewrite (purge: Purge): Promise<void> {
    const { persister, shards } = this.#parts
    await persister.synced()
    await shards.context.store?.erase?.()
    purge.stage = 'erased'
  }

  close (): void {
    this.#closed = true
  }
}

interface DueTombstones {
  /** A state vector above them. */
  readonly above: StateVector
  /** The records that have to be compacted first. */
  readonly keys: ReadonlySet<string>
}

/**
 * The tombstones that are due, also those that have to stay a little longer. Time alone would miss
 * the deletes of a fast clock, and dots alone the copies of a tombstone. One that a compaction has
 * written is new by both, but has the version of the entries that it replaced.
 */
function* dueTombstones (found: Shard, before: number, due: StateVector): Steps<DueTombstones> {
  const isOld = idleCheck(found.index, before, Infinity)
  const isTombstone = idleCheck(found.index, Infinity, Infinity)
  const [above, keys] = [new Map<number, number>(), new Set<string>()]
  found.flush()
  yield* found.walking(entry => {
    const isDue = entry.clock < (due.get(entry.incarnation) ?? 0) ||
      (entry.hasFieldStates && entry.version < before)
    const needsCompaction = isDue && keepsDeleted(found.index, entry)
    if (needsCompaction) keys.add(entry.key)
    if (needsCompaction || (isDue ? isTombstone : isOld)(entry)) {
      above.set(entry.incarnation, entry.clock + 1)
    }
    return true
  }, 'objects')
  return { above, keys }
}
