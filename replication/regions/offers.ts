/**
 * Tells other regions which shards have changed here. An offer has no record: the other side asks
 * for what it lacks. Offers are numbered, and each shard remembers the one that follows its last
 * change. So a region that has missed some is told exactly the shards that changed meanwhile.
 *
 *   invariants   a shard that changes after offer n is in offer n + 1, or no offer has that number;
 *                the memory is a number for each shard that is held, however long a link is cut
 */
import type { Timer } from '../../engine/ports.js'
import { intervals, regionBeatMs } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { Election } from './election.js'
import { encodeChangedShards, regionShapeOf, shortDigest,
  type ChangedShard } from './region-protocol.js'

export class Offers {
  /** Of the last one that was sent. */
  number = 0
  readonly #context: CacheContext
  readonly #shards: ShardSet
  readonly #election: Election
  readonly #send: (offer: unknown) => void
  readonly #changedBefore = new Map<number, number>()
  readonly #fresh = new Set<number>()
  #hadGroups = false
  #timer: Timer | undefined
  #closed = false

  constructor (
    context: CacheContext,
    { shards, election }: { readonly shards: ShardSet, readonly election: Election },
    send: (offer: unknown) => void
  ) {
    this.#context = context
    this.#shards = shards
    this.#election = election
    this.#send = send
  }

  /** It is called in the middle of each write and merge. */
  changed (shard: number): void {
    this.#fresh.add(shard)
    this.soon()
  }

  soon (): void {
    if (this.#timer !== undefined || this.#closed) return
    this.#timer = this.#context.ports.timers.after(intervals.regionBatchMs, () => this.send())
  }

  send (): void {
    const { topology, limits, timing, self, membership } = this.#context
    this.#timer?.cancel()
    this.#timer = undefined
    const groups = new Set(this.#election.groups)
    const fresh = [...this.#fresh]
    this.#fresh.clear()
    this.number++
    for (const shard of fresh) this.#changedBefore.set(shard, this.number)
    // One more offer says that this node answers for nothing now.
    if (groups.size === 0 && !this.#hadGroups) return
    this.#hadGroups = groups.size > 0
    let named = fresh.filter(shard => groups.has(topology.groupOf(shard)))
    if (named.length > limits.maxShardsPerHint) {
      named = []
      this.number++ // as if an offer was lost: they are asked for in pages
    }
    const bits = new Uint8Array(Math.ceil(topology.shape.groups / 8))
    for (const group of groups) bits[group >> 3] = (bits[group >> 3] ?? 0) | 1 << (group & 7)
    this.#send([self.incarnation, this.number, regionShapeOf(topology.shape),
      Math.round(membership.time.nowMs()), Math.ceil(regionBeatMs(timing)), bits,
      encodeChangedShards(this.#withDigests(named))])
  }

  /** No offer of before is followed any more: the other region asks for all digests again. */
  followSplit (): void {
    this.#fresh.clear()
    this.#changedBefore.clear()
    this.soon()
  }

  /**
   * An heir that is not made yet is cold, and has the digest that it will have (SPEC R61).
   * @param number of an offer; null for all shards that have something
   */
  since (group: number, number: number | null): ChangedShard[] {
    return this.#withDigests(
      this.#context.topology.shardsOf(group).filter(shard =>
        number === null
          ? this.#shards.at(shard).state !== 'absent'
          : (this.#changedBefore.get(shard) ?? 0) > number
      )
    )
  }

  #withDigests (shards: readonly number[]): ChangedShard[] {
    return shards.map(shard => [shard, shortDigest(this.#shards.digest(shard))])
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
  }
}
