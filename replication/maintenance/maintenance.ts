/**
 * Starts and stops all background tasks of one cache on one node, and contains the expiry sweep.
 */
import { runAllSteps } from '../../engine/async/concurrency.js'
import type { Timer } from '../../engine/ports.js'
import { timeSlicerOf, TURN_BUDGET_MS } from '../../engine/time-slices.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import { OperationCompactor, WriterCompactor, type WriterCompactorParts } from './compactors.js'
import { IdleGroups, type IdleGroupsParts } from './consumer-groups.js'
import type { ScrubParts } from './scrub-comparison.js'
import { Scrub } from './scrub.js'
import { hasOwnTimeOnly, isFirstOwner, type FirstOwnerParts } from './stability.js'
import { Erasure, TombstoneCollector, type ErasureParts } from './tombstone-gc.js'

/*
 * The expiry sweep lets consumers see that fields have expired. Expired fields read as absent on
 * every replica without it, but time alone does not change the log, so a waiting consumer would not
 * notice. The first ready owner of each placement group therefore writes the expiry to the log.
 * Another node may do so concurrently while views differ, which is harmless: it makes the identical
 * write.
 *
 * That write is permanent. So a node that has only its own clock waits for the nodes that it knew,
 * until one is back or their stores count as lost (SPEC T3).
 *
 * A shard that cannot be loaded is reported and skipped, and the next sweep tries it again.
 */

export interface ExpirySweepParts extends FirstOwnerParts {
  readonly shards: ShardSet
}

/**
 * How often expired fields are unset, so that consumers see the change. Reads omit them on time
 * regardless.
 */
export const EXPIRY_SWEEP_MS = 1000
/** The pause within a long sweep, so that the node does other things most of the time. */
const EXPIRY_PAUSE_MS = 12

export class ExpirySweep {
  readonly #context: CacheContext
  readonly #parts: ExpirySweepParts
  #timer: Timer | undefined
  /** The index of the next placement group. */
  #next = 0
  /** The number of groups left in this round, which may take many time slices. */
  #left = 0
  /**
   * The index of the next shard in that group. In a busy group, something is due at every check.
   */
  #shardIndex = 0

  constructor (context: CacheContext, parts: ExpirySweepParts) {
    this.#context = context
    this.#parts = parts
    this.#plan(EXPIRY_SWEEP_MS)
  }

  #plan (delayMs: number): void {
    this.#timer = this.#context.ports.timers.after(delayMs, () => {
      this.#plan(this.sweep() ? EXPIRY_SWEEP_MS : EXPIRY_PAUSE_MS)
    })
  }

  /**
   * @returns whether it checked every shard. If not, it has expired enough for now or used up its
   *   time slice, and the next sweep continues there
   */
  sweep (): boolean {
    const { topology, limits, ports } = this.#context
    const { held } = this.#parts
    if (hasOwnTimeOnly(this.#context, this.#parts)) return true
    // starts the time slice, so that later work in this turn gets only the rest
    timeSlicerOf(ports).isOver()
    // The sweep has its own budget, because readers that use up their slices would leave it no
    // time.
    const endMs = ports.clock.monotonicMs() + TURN_BUDGET_MS
    const isOver = (): boolean => ports.clock.monotonicMs() >= endMs
    const groups = [...held.all]
    let expired = 0
    this.#left ||= groups.length
    while (this.#left > 0 && groups.length > 0) {
      const group = groups[this.#next % groups.length] as number
      const shards = isFirstOwner(this.#context, this.#parts, group) ? topology.shardsOf(group) : []
      while (this.#shardIndex < shards.length) {
        expired += this.#expire(shards[this.#shardIndex++] as number)
        const hasMore = expired >= limits.maxExpiredPerSweep
        if (hasMore) this.#left = groups.length + 1 // until it is back at this shard
        if (hasMore || (expired > 0 && isOver())) return false
      }
      this.#next++
      this.#shardIndex = 0
      if (--this.#left > 0 && isOver()) return false
    }
    return true
  }

  readonly #isInCharge = (shard: number): boolean =>
    !hasOwnTimeOnly(this.#context, this.#parts) &&
    isFirstOwner(this.#context, this.#parts, this.#context.topology.groupOf(shard))

  #expire (shard: number): number {
    try {
      return this.#parts.shards.expire(shard, this.#isInCharge)
    } catch (error) {
      const { cache, onEvent } = this.#context
      onEvent({ type: 'upkeep-failed', cache, work: 'expiry', error })
      return 0
    }
  }

  close (): void {
    this.#timer?.cancel()
  }
}

export class Maintenance {
  readonly idleGroups: IdleGroups
  readonly scrub: Scrub
  readonly erasure: Erasure
  readonly #all: ReadonlyArray<{ close(): void }>

  constructor (
    context: CacheContext,
    parts:
      & ExpirySweepParts
      & WriterCompactorParts
      & Pick<IdleGroupsParts, 'writes'>
      & ScrubParts
      & ErasureParts
  ) {
    const sweep = new ExpirySweep(context, parts)
    const collector = new TombstoneCollector(context, parts)
    const compactor = new OperationCompactor(context, parts)
    this.#all = [
      sweep,
      collector,
      compactor,
      this.erasure = new Erasure(context, parts, () => compactor.times()),
      new WriterCompactor(context, parts, shard => this.scrub.mayCopy(shard)),
      this.scrub = new Scrub(context, parts),
      this.idleGroups = new IdleGroups(context, { ...parts, cursors: parts.shards.cursors })
    ]
  }

  close (): void {
    runAllSteps(this.#all.map(work => () => work.close()))
  }
}
