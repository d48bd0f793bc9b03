/**
 * Offers notify other regions of the shards that have changed here. An offer carries no records:
 * the other side requests what it lacks. Offers are numbered, and each shard remembers the first
 * offer after its last change. So a region that has missed offers can get exactly the shards that
 * changed meanwhile.
 *
 * Invariants:
 * - A shard that changes after offer n is in offer n + 1, or no offer has that number.
 * - The state is one number for each held shard, however long a link is down.
 */
import type { Timer } from '../../engine/ports.js'
import { intervals, regionHeartbeatMs } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { ForwarderElection } from './election.js'
import { encodeChangedShards, regionShapeOf, shortDigest,
  type ChangedShard } from './region-protocol.js'

export class Offers {
  /** The number of the last offer that was sent. */
  number = 0
  readonly #context: CacheContext
  readonly #shards: ShardSet
  readonly #election: ForwarderElection
  readonly #send: (offer: unknown) => void
  readonly #changedBefore = new Map<number, number>()
  readonly #fresh = new Set<number>()
  #hadGroups = false
  #timer: Timer | undefined
  #closed = false

  constructor (
    context: CacheContext,
    { shards, election }: { readonly shards: ShardSet, readonly election: ForwarderElection },
    send: (offer: unknown) => void
  ) {
    this.#context = context
    this.#shards = shards
    this.#election = election
    this.#send = send
  }

  /** Called in the middle of each write and merge. */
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
    // After losing its last group, this node sends one more offer to say so.
    if (groups.size === 0 && !this.#hadGroups) return
    this.#hadGroups = groups.size > 0
    let named = fresh.filter(shard => groups.has(topology.groupOf(shard)))
    if (named.length > limits.maxShardsPerHint) {
      named = []
      this.number++ // looks like a lost offer, so the changes are requested in pages
    }
    const bits = new Uint8Array(Math.ceil(topology.shape.groups / 8))
    for (const group of groups) bits[group >> 3] = (bits[group >> 3] ?? 0) | 1 << (group & 7)
    this.#send([self.incarnation, this.number, regionShapeOf(topology.shape),
      Math.round(membership.time.nowMs()), Math.ceil(regionHeartbeatMs(timing)), bits,
      encodeChangedShards(this.#withDigests(named))])
  }

  /** Earlier offers become invalid, and the other region requests all digests again. */
  followSplit (): void {
    this.#fresh.clear()
    this.#changedBefore.clear()
    this.soon()
  }

  /**
   * The shards that changed after an offer. A child shard that is not materialized yet is cold, and
   * already has its future digest (SPEC R61).
   * @param number the number of the offer, or null for all shards that have data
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
