/**
 * A node's part in `purge` (SPEC I16): it removes deleted keys and values from its store.
 *
 *   purge the tombstones of each shard, and compact it --> compacted --its turn--> erased
 *
 * The client asks again and again. Each request starts the next piece of work unless one is
 * running, so the work ends with the client, and starts over after a restart of the node.
 */
import { piecesOf } from '../../engine/base/pieces.js'
import { covers, EMPTY_VECTOR, meet, type StateVector } from '../../engine/base/state-vector.js'
import { asError } from '../../engine/base/thrown.js'
import { idleCheck } from '../../engine/garbage/garbage.js'
import type { Shard } from '../../engine/shard.js'
import { inTurns, type Steps } from '../../engine/steps.js'
import { turnsOf } from '../../engine/turns.js'
import type { Persister } from '../../storage/write-behind/persister.js'
import type { CacheContext } from '../contexts.js'
import { isOutOfReach } from '../peers/peer-client.js'
import { Stability, type StabilityParts } from './stability.js'

export interface ErasureRequest {
  /** Tells one purge from the next. */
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
  /** The nodes of stores that are away, and may still have the data. */
  stores: string[]
  /** Shards that wait for something else: a replica, a region, or a recent removal from a set. */
  otherShards: number
}

export interface ErasureParts extends StabilityParts {
  readonly persister: Persister
}

interface Purge {
  readonly id: number
  /** A version-time after every write that the node had seen when it was first asked. */
  readonly before: number
  readonly doneShards: Set<number>
  stage: ErasureStatus['stage']
  waits: Waits
  error?: Error | undefined
}

interface Waits {
  readonly groups: Set<string>
  otherShards: number
}

export class Erasure {
  readonly #context: CacheContext
  readonly #parts: ErasureParts
  readonly #stability: Stability
  readonly #purges = new Map<number, Purge>()
  #isWorking = false
  #closed = false

  constructor (context: CacheContext, parts: ErasureParts) {
    this.#context = context
    this.#parts = parts
    this.#stability = new Stability(context, parts)
  }

  /** @throws the error with which the last piece of work has failed */
  ask ({ id, force, mayRewrite }: ErasureRequest): ErasureStatus {
    const purge = this.#purgeOf(id)
    const { stage, waits: { groups, otherShards }, error } = purge
    purge.error = undefined
    if (error !== undefined) throw error
    if (stage === 'compacting') this.#work(purge, () => this.#compactAll(purge, force))
    else if (stage === 'compacted' && mayRewrite) this.#work(purge, () => this.#rewrite(purge))
    const stores = this.#parts.roster.absent.map(({ node }) => node)
    return { stage, groups: [...groups], stores, otherShards }
  }

  #purgeOf (id: number): Purge {
    const { clock, limits } = this.#parts.shards.context
    const purge = this.#purges.getOrInsertComputed(id, () => ({
      id,
      before: clock.next() + 1,
      doneShards: new Set(),
      stage: 'compacting',
      waits: { groups: new Set(), otherShards: 0 }
    }))
    if (this.#purges.size > limits.maxPurges) {
      this.#purges.delete(this.#purges.keys().next().value as number)
    }
    return purge
  }

  #work (purge: Purge, work: () => Promise<void>): void {
    if (this.#isWorking) return
    this.#isWorking = true
    void work().catch((error: unknown) => {
      if (!isOutOfReach(error)) purge.error = asError(error)
    }).finally(() => this.#isWorking = false)
  }

  async #compactAll (purge: Purge, force: boolean): Promise<void> {
    const { topology, limits, ports } = this.#context
    const { held, shards } = this.#parts
    const waits: Waits = { groups: new Set(), otherShards: 0 }
    const [{ history }, groups] = [topology, [...held.all]]
    for (const group of groups) {
      const left = topology.shardsOf(group).filter(shard => !purge.doneShards.has(shard))
      const isReady = (): boolean => !this.#closed && held.phase(group) === 'ready'
      for (const page of piecesOf(left, limits.maxShardsPerCollection)) {
        await turnsOf(ports).next()
        if (isReady()) await shards.withCursors([group], () => {})
        const seen = isReady() ? await this.#stability.seenByReplicas(group, page) : undefined
        for (const some of piecesOf(page, limits.maxHydrations)) {
          await Promise.all(some.map(async shard => {
            const terms = { before: purge.before, force, seen: seen?.get(shard) ?? EMPTY_VECTOR }
            const outcome = await this.#compact(shard, terms, isReady)
            if (outcome === 'done') purge.doneShards.add(shard)
            else if (outcome.length === 0) waits.otherShards++
            else for (const name of outcome) waits.groups.add(name)
          }))
        }
      }
    }
    purge.waits = waits
    const isSame = history === topology.history && [...held.all].every(it => groups.includes(it))
    if (isSame && waits.groups.size + waits.otherShards === 0) purge.stage = 'compacted'
  }

  /** @returns the consumer groups that it waits for; none if it waits for something else */
  async #compact (
    shard: number,
    { before, force, seen }: { before: number, force: boolean, seen: StateVector },
    isWanted: () => boolean
  ): Promise<'done' | string[]> {
    const { shards } = this.#parts
    if (!isWanted() || shards.isInSplit(shard)) return []
    if (this.#hasOnlyLiveData(shard)) return 'done'
    const run = <T>(steps: Steps<T>) => inTurns(steps, this.#context, { isWanted })
    return await shards.during(shard, async () => {
      const found = shards.withRecords(shard)
      if (found === undefined) return []
      shards.folds.restart(shard) // a compaction under way would put the purge off
      const positions = force ? [] : this.#stability.groupPositions(shard)
      const stable = positions.reduce((all, [, position]) => meet(all, position), seen)
      await run(shards.collecting(shard, { stable, before, forcedBefore: 0 }))
      const left = await run(shards.whileResident(found, tombstonesBefore(found, before)))
      if (left?.size === 0) return await shards.folds.afterNext(shard) ? 'done' : []
      return positions.filter(([, at]) => !covers(at, left ?? EMPTY_VECTOR)).map(([name]) => name)
    })
  }

  /** The facts of a cold shard are exact only if it has neither deltas nor late blocks. */
  #hasOnlyLiveData (shard: number): boolean {
    const { shards } = this.#parts
    if (!shards.isSpilled(shard)) return shards.at(shard).state === 'absent'
    const { isExact, oldestTombstone } = shards.rows.get(shard).facts
    return isExact && oldestTombstone === Infinity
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

/**
 * A state vector above the tombstones that are due, also those that have to stay a little longer.
 */
function* tombstonesBefore (found: Shard, before: number): Steps<StateVector> {
  const [isIdle, above] = [idleCheck(found.index, before, Infinity), new Map<number, number>()]
  found.flush()
  yield* found.walking(entry => {
    if (isIdle(entry)) above.set(entry.incarnation, entry.clock + 1)
    return true
  }, 'objects')
  return above
}
