/**
 * Decides when tombstones are dropped. At intervals each holder of a placement group finds out
 * which entries of its shards are stable (stability.ts).
 *
 *   tombstone   younger than tombstoneMinAgeMs    stays: an earlier event may still be on its way
 *               stable                            dropped
 *               older than a week, and all        dropped; a replica that has not seen it will get
 *               consumer groups have seen it      a full resync
 *               older than tombstoneMaxAgeMs      dropped; consumer groups are reset too
 *
 * Ages are by the time that the nodes agree on, not by the clock of this one.
 *
 * While a group moves, or a replica is missing, nothing is stable. There is no leader: each replica
 * comes to its own conclusion, and those that drop later agree on every record meanwhile. The same
 * round retires incarnations that own nothing live.
 */
import type { Retention } from '../../engine/garbage/garbage.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { piecesOf } from '../../engine/base/pieces.js'
import { EMPTY_VECTOR, meet, type StateVector } from '../../engine/base/state-vector.js'
import { turnsOf } from '../../engine/turns.js'
import type { CacheContext } from '../contexts.js'
import { isOutOfReach, type PeerClient } from '../peers/peer-client.js'
import { Stability, type StabilityParts } from './stability.js'
import { intervals } from '../../engine/timing.js'
import { fetchTombstones } from '../peers/tombstone-transfer.js'
import { inTurns, type Steps } from '../../engine/steps.js'
import type { TidyOrder } from '../../storage/residency/shard-access.js'
import { WHOLE_SHARD } from '../../storage/residency/residency.js'
import { ColdLooks } from './cold-looks.js'
import { Periodic } from './periodic.js'

/** An archive is rewritten once its oldest row is this share of its retention overdue. */
const OVERDUE_SHARE = 1 / 8

export interface CollectorParts extends StabilityParts {
  readonly client: Pick<PeerClient, 'ask'>
}

export class TombstoneCollector {
  readonly #context: CacheContext
  readonly #parts: CollectorParts
  readonly #stability: Stability
  readonly #looks = new ColdLooks()
  readonly #rounds: Periodic

  constructor (context: CacheContext, parts: CollectorParts) {
    this.#context = context
    this.#parts = parts
    this.#stability = new Stability(context, parts)
    this.#rounds = new Periodic(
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
    if (this.#rounds.isClosed || isOutOfReach(error)) return
    onEvent({ type: 'upkeep-failed', cache, work: 'tombstones', error })
  }

  async #collect (group: number): Promise<void> {
    const { topology, ports, timing, limits, membership } = this.#context
    const { held, shards, regions } = this.#parts
    const turns = turnsOf(ports)
    if (held.phase(group) !== 'ready' || !shards.cursors.isRead(group)) return
    const isWanted = (): boolean => !this.#rounds.isClosed && held.phase(group) === 'ready'
    this.#stability.abandonedIn(group) // the first look must not wait for a tombstone
    const nowMs = membership.time.nowMs()
    const before = (nowMs - timing.tombstoneMinAgeMs) * VERSION_UNITS_PER_MS
    const retention = this.#retention(nowMs)
    for (const some of piecesOf(topology.shardsOf(group), limits.maxShardsPerCollection)) {
      if (this.#rounds.isClosed) return
      await turns.next() // other work goes first
      const page: number[] = []
      // To look for tombstones costs a walk over the records of a shard, and so does dropping them.
      for (const shard of some) {
        const look = this.#isWorthIt(shard, before)
        const hasWork = await inTurns(look, this.#context, { isWanted }) === true
        if (regions?.spared.look(shard) !== true && hasWork) page.push(shard)
        await this.#tidyArchive(shard, retention, !hasWork, isWanted)
      }
      if (this.#rounds.isClosed || page.length === 0) continue
      const seen = await this.#stability.seenByReplicas(group, page).catch((error: unknown) => {
        this.#failed(error)
        return new Map<number, StateVector>()
      })
      for (const shard of page) {
        if (shards.isPutOff(shard)) continue
        const terms = () => this.#terms(shard, seen.get(shard) ?? EMPTY_VECTOR, nowMs)
        const order = { before, retention, terms, isWanted }
        if (shards.isOversize(shard) && await shards.tidyCold(shard, order)) continue
        await shards.during(
          shard,
          () => inTurns(this.#drop(shard, order), this.#context, { isWanted })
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
      await inTurns(shards.tidyingArchive(shard, retention, isIdle), this.#context, { isWanted })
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
    await shards.visit(shard, WHOLE_SHARD, () => shards.restoreTombstones(shard, archive))
    await shards.context.persister.synced()
    shards.pageReader?.onComplete(shard)
  }

  #terms (shard: number, byReplicas: StateVector, nowMs: number): ReturnType<TidyOrder['terms']> {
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

  *#drop (shard: number, { terms, retention }: TidyOrder): Steps {
    const { shards } = this.#parts
    yield* shards.tidyingArchive(shard, retention, false) // a cold shard is in memory only now
    yield* shards.collecting(shard, terms().options)
    const { retirable, inUse } = terms()
    shards.retire(shard, retirable, inUse)
  }

  *#isWorthIt (shard: number, before: number): Steps<boolean> {
    const { maxIdleIncarnations } = this.#context.limits
    const residency = this.#parts.shards.at(shard)
    switch (residency.state) {
      case 'resident': {
        const { shard: found } = residency
        if (found.stateVector.size > maxIdleIncarnations) return true
        const look = found.hasTombstones(before)
        return (yield* this.#parts.shards.whileResident(found, look)) === true
      }
      case 'cold': {
        const { stateVector, oldestTombstone } = residency.facts
        const mayHaveWork = stateVector.size > maxIdleIncarnations || oldestTombstone < before
        return !this.#parts.shards.isPutOff(shard) && this.#looks.isDue(shard, mayHaveWork)
      }
      case 'absent':
        return false
    }
  }

  close (): void {
    this.#rounds.close()
  }
}
