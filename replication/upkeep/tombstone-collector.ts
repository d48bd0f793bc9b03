/**
 * Decides when tombstones are dropped. At intervals each holder of a placement group finds out
 * which entries of its shards are stable (stability.ts).
 *
 *   tombstone   younger than tombstoneMinAgeMs    stays: an earlier event may still be on its way
 *               stable                            dropped
 *               older than tombstoneMaxAgeMs,     dropped; a replica or consumer that has not seen
 *               or one of too many                it will be reset
 *
 * Ages are by the time that the nodes agree on, not by the clock of this one.
 *
 * While a group moves, or a replica is missing, nothing is stable. There is no leader: each replica
 * comes to its own conclusion, and those that drop later agree on every record meanwhile. The same
 * round retires incarnations that own nothing live.
 */
import type { CollectOptions } from '../../engine/garbage/garbage.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { piecesOf } from '../../engine/base/pieces.js'
import type { Timer } from '../../engine/ports.js'
import { EMPTY_VECTOR, type StateVector } from '../../engine/base/state-vector.js'
import { turnsOf } from '../../engine/turns.js'
import type { CacheContext } from '../contexts.js'
import { isOutOfReach } from '../peers/peer-client.js'
import { Stability, type StabilityParts } from './stability.js'
import type { GraveMemory } from '../../engine/garbage/floor.js'
import { inTurns, type Steps } from '../../engine/steps.js'
import type { TidyOrder } from '../../storage/residency/shard-access.js'
import { ColdLooks } from './cold-looks.js'

/**
 * A reader that passes records at a quarter of the speed at which they are deleted comes to its end
 * before so many tombstones wait for it. A slower one never would.
 */
const TOMBSTONES_PER_RECORD = 4

export class TombstoneCollector {
  readonly #context: CacheContext
  readonly #parts: StabilityParts
  readonly #stability: Stability
  readonly #looks = new ColdLooks()
  #timer: Timer | undefined
  #closed = false

  constructor (context: CacheContext, parts: StabilityParts) {
    this.#context = context
    this.#parts = parts
    this.#stability = new Stability(context, parts)
    this.#plan()
  }

  #plan (): void {
    if (this.#closed) return
    const { ports, timing } = this.#context
    this.#timer = ports.timers.after(timing.collectIntervalMs, () => {
      void this.#run()
    })
  }

  /** Never rejects: what fails is reported, and the next round tries again. */
  async #run (): Promise<void> {
    for (const group of this.#parts.held.all) {
      if (this.#closed) return
      await this.#collect(group).catch((error: unknown) => this.#failed(error))
    }
    this.#plan()
  }

  #failed (error: unknown): void {
    const { cache, onEvent } = this.#context
    if (this.#closed || isOutOfReach(error)) return
    onEvent({ type: 'upkeep-failed', cache, work: 'tombstones', error })
  }

  async #collect (group: number): Promise<void> {
    const { topology, ports, timing, limits, membership } = this.#context
    const { held, shards, regions } = this.#parts
    const turns = turnsOf(ports)
    if (held.phase(group) !== 'ready' || !shards.cursors.isRead(group)) return
    const isWanted = (): boolean => !this.#closed && held.phase(group) === 'ready'
    this.#stability.abandonedIn(group) // the first look must not wait for a tombstone
    const nowMs = membership.time.nowMs()
    const before = (nowMs - timing.tombstoneMinAgeMs) * VERSION_UNITS_PER_MS
    const forcedBefore = (nowMs - timing.tombstoneMaxAgeMs) * VERSION_UNITS_PER_MS
    const memory = {
      since: (nowMs - timing.deleteMemoryMs) * VERSION_UNITS_PER_MS,
      bytes: limits.maxGraveBytes / this.#context.shape.shards
    }
    for (const some of piecesOf(topology.shardsOf(group), limits.maxShardsPerCollection)) {
      if (this.#closed) return
      await turns.next() // other work goes first
      const page: number[] = []
      // To look for tombstones costs a walk over the records of a shard, and so does dropping them.
      for (const shard of some) {
        const look = this.#isWorthIt(shard, before, memory)
        const hasWork = await inTurns(look, this.#context, { isWanted }) === true
        if (regions?.spared.look(shard) !== true && hasWork) page.push(shard)
      }
      if (this.#closed || page.length === 0) continue
      const seen = await this.#stability.seenByReplicas(group, page).catch((error: unknown) => {
        this.#failed(error)
        return new Map<number, StateVector>()
      })
      for (const shard of page) {
        const ages = { before, forcedBefore, memory }
        if (shards.isPutOff(shard)) continue
        const terms = () => this.#terms(shard, seen.get(shard) ?? EMPTY_VECTOR, ages)
        if (shards.isOversize(shard) && await shards.tidyCold(shard, { before, terms, isWanted })) {
          continue
        }
        await shards.during(
          shard,
          () => inTurns(this.#drop(shard, terms), this.#context, { isWanted })
        )
      }
    }
  }

  #terms (
    shard: number,
    byReplicas: StateVector,
    ages: Pick<CollectOptions, 'before' | 'forcedBefore' | 'memory'>
  ): ReturnType<TidyOrder['terms']> {
    return {
      options: {
        stable: this.#stability.seenByConsumers(shard, byReplicas),
        ...ages,
        mayWait: this.#context.limits.maxWaitingTombstones,
        mayWaitPerRecord: TOMBSTONES_PER_RECORD
      },
      retirable: this.#stability.retirable(shard, byReplicas),
      inUse: this.#stability.inUse(shard)
    }
  }

  *#drop (shard: number, terms: TidyOrder['terms']): Steps {
    const { shards } = this.#parts
    yield* shards.collecting(shard, terms().options)
    const { retirable, inUse } = terms()
    shards.retire(shard, retirable, inUse)
  }

  *#isWorthIt (shard: number, before: number, memory: GraveMemory): Steps<boolean> {
    const { maxIdleIncarnations } = this.#context.limits
    const residency = this.#parts.shards.at(shard)
    switch (residency.state) {
      case 'resident': {
        const { shard: found } = residency
        // In every round: so all replicas forget the same graves at about one time.
        found.forgetGraves(memory)
        if (found.stateVector.size > maxIdleIncarnations) return true
        const look = found.hasTombstones({ before, memory })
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
    this.#closed = true
    this.#timer?.cancel()
  }
}
