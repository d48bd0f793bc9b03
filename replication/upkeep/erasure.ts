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
import { hasSeen } from '../../engine/garbage/floor.js'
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
  /** The version-time at which the node was first asked. */
  readonly before: number
  readonly shards: Map<number, ShardProgress>
  stage: ErasureStatus['stage']
  waits: Waits
  error?: Error | undefined
}

interface ShardProgress {
  /** Progress counts only for one copy of the shard, and until the next split or merge. */
  readonly copy: string
  /** What any replica had at first. It is fixed, so that writes cannot outrun the purge. */
  readonly due: StateVector
  isDone: boolean
}

interface ShardTerms extends Pick<ShardProgress, 'due'> {
  readonly before: number
  readonly force: boolean
  /** By all replicas. */
  readonly seen: StateVector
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
    const stores = this.#parts.roster.absent.map(({ node }) => node)
    if (stage === 'compacting') this.#work(purge, () => this.#compactAll(purge, force))
    else if (stage === 'compacted' && mayRewrite) this.#work(purge, () => this.#rewrite(purge))
    return { stage, groups: [...groups], stores, otherShards }
  }

  #purgeOf (id: number): Purge {
    const { clock, limits } = this.#parts.shards.context
    const purge = this.#purges.getOrInsertComputed(id, () => ({
      id,
      before: clock.next() + 1,
      shards: new Map(),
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
    const { held, shards, roster } = this.#parts
    const waits: Waits = { groups: new Set(), otherShards: 0 }
    const [{ history }, groups] = [topology, [...held.all]]
    const copyOf = (shard: number): string => `${history} ${shards.incarnationOf(shard)}`
    const progressOf = (shard: number): ShardProgress | undefined => {
      const progress = purge.shards.get(shard)
      return progress?.copy === copyOf(shard) ? progress : undefined
    }
    for (const group of groups) {
      const left = topology.shardsOf(group).filter(shard => progressOf(shard)?.isDone !== true)
      // A store that is away may have deletes that no other has.
      const isReady = (): boolean =>
        !this.#closed && held.phase(group) === 'ready' && roster.absent.length === 0
      for (const page of piecesOf(left, limits.maxShardsPerCollection)) {
        await turnsOf(ports).next()
        if (isReady()) await shards.withCursors([group], () => {})
        const seen = isReady() ? await this.#stability.seenByReplicas(group, page, true) : undefined
        const begun = page.filter(shard => seen?.has(shard) === true && !progressOf(shard))
        const dues = begun.length === 0 ? [] : await this.#stability.seenByAnyReplica(group, begun)
        for (const [shard, due] of dues) {
          purge.shards.set(shard, { copy: copyOf(shard), due, isDone: false })
        }
        for (const some of piecesOf(page, limits.maxHydrations)) {
          await Promise.all(some.map(async shard => {
            const progress = progressOf(shard)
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
    const isSame = history === topology.history && [...held.all].every(it => groups.includes(it))
    if (isSame && waits.groups.size + waits.otherShards === 0) purge.stage = 'compacted'
  }

  /** @returns the consumer groups that it waits for; none if it waits for something else */
  async #compact (
    shard: number,
    { before, due, force, seen }: ShardTerms,
    isWanted: () => boolean
  ): Promise<'done' | string[]> {
    const { shards } = this.#parts
    if (!isWanted() || shards.isInSplit(shard)) return []
    if (!hasSeen({ known: shards.known(shard), floor: shards.floor(shard) }, due)) return []
    if (this.#hasOnlyLiveData(shard)) return 'done'
    const run = <T>(steps: Steps<T>) => inTurns(steps, this.#context, { isWanted })
    return await shards.during(shard, async () => {
      const found = shards.withRecords(shard)
      if (found === undefined) return []
      shards.folds.restart(shard) // a compaction under way would put the purge off
      const positions = force ? [] : this.#stability.groupPositions(shard)
      const stable = positions.reduce((all, [, position]) => meet(all, position), seen)
      const now = shards.context.clock.next() + 1
      await run(shards.collecting(shard, { stable, before: now, forcedBefore: 0 }))
      const left = await run(shards.whileResident(found, dueTombstones(found, before, due)))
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
 * Time alone would miss the deletes of a fast clock, and dots alone the copies of a tombstone.
 */
function* dueTombstones (found: Shard, before: number, due: StateVector): Steps<StateVector> {
  const isOld = idleCheck(found.index, before, Infinity)
  const isTombstone = idleCheck(found.index, Infinity, Infinity)
  const above = new Map<number, number>()
  found.flush()
  yield* found.walking(entry => {
    const isDue = entry.clock < (due.get(entry.incarnation) ?? 0) ? isTombstone : isOld
    if (isDue(entry)) above.set(entry.incarnation, entry.clock + 1)
    return true
  }, 'objects')
  return above
}
