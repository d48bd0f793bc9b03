/**
 * Tombstone GC. At intervals each replica of a placement group finds out which entries of its
 * shards are stable (stability.ts), and purges tombstones by these rules:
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
import type { Retention } from '../../engine/garbage/garbage.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { chunksOf } from '../../engine/base/pieces.js'
import { EMPTY_VECTOR, meet, type StateVector } from '../../engine/base/state-vector.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { CacheContext } from '../contexts.js'
import { isUnreachable, type PeerClient } from '../peers/peer-client.js'
import { Stability, type StabilityParts } from './stability.js'
import { intervals } from '../../engine/timing.js'
import { fetchTombstones } from '../peers/tombstone-transfer.js'
import { runInSlices, type Steps } from '../../engine/steps.js'
import type { ColdGcRequest } from '../../storage/residency/shard-access.js'
import { WHOLE_SHARD } from '../../storage/residency/residency.js'
import { ColdShardBackoff } from './cold-looks.js'
import { PeriodicTask } from './periodic.js'

/** An archive is rewritten once its oldest tombstone is overdue by this share of its retention. */
const OVERDUE_SHARE = 1 / 8

export interface CollectorParts extends StabilityParts {
  readonly client: Pick<PeerClient, 'ask'>
}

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
    const turns = timeSlicerOf(ports)
    if (held.phase(group) !== 'ready' || !shards.cursors.isRead(group)) return
    const isWanted = (): boolean => !this.#rounds.isClosed && held.phase(group) === 'ready'
    this.#stability.abandonedIn(group) // the first of its two checks must not wait for a tombstone
    const nowMs = membership.time.nowMs()
    const before = (nowMs - timing.tombstoneMinAgeMs) * VERSION_UNITS_PER_MS
    const retention = this.#retention(nowMs)
    for (const some of chunksOf(topology.shardsOf(group), limits.maxShardsPerCollection)) {
      if (this.#rounds.isClosed) return
      await turns.next() // other work goes first
      const page: number[] = []
      // Searching for tombstones scans the records of a shard, and so does purging them.
      for (const shard of some) {
        const scan = this.#hasWork(shard, before)
        const hasWork = await runInSlices(scan, this.#context, { isWanted }) === true
        if (regions?.spared.look(shard) !== true && hasWork) page.push(shard)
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
      await runInSlices(shards.maintainingArchive(shard, retention, isIdle), this.#context, { isWanted })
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

  #terms (shard: number, byReplicas: StateVector, nowMs: number): ReturnType<ColdGcRequest['terms']> {
    const { tombstoneMinAgeMs, tombstoneMaxAgeMs } = this.#context.timing
    const ago = (ms: number): number => (nowMs - ms) * VERSION_UNITS_PER_MS
    const positions = this.#stability.ofConsumers(shard)
    return {
      options: {
        stable: positions.reduce(meet, byReplicas),
        before: ago(tombstoneMinAgeMs),
        forcedBefore: ago(tombstoneMaxAgeMs),
        overdue: { before: ago(intervals.replicaTombstoneWaitMs), positions }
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
    const { maxIdleIncarnations } = this.#context.limits
    const residency = this.#parts.shards.at(shard)
    switch (residency.state) {
      case 'resident': {
        const { shard: found } = residency
        if (found.stateVector.size > maxIdleIncarnations) return true
        const scan = found.hasTombstones(before)
        return (yield* this.#parts.shards.whileResident(found, scan)) === true
      }
      case 'cold': {
        const { stateVector, oldestTombstone } = residency.facts
        const mayHaveWork = stateVector.size > maxIdleIncarnations || oldestTombstone < before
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
