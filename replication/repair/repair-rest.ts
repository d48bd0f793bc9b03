/**
 * Rest between repairs that bring nothing, because this node refuses what the peer has. Without
 * rest every heartbeat of every peer would fetch the same difference, to refuse it again.
 *
 *   an upgrade is needed  the shard stands before an entry of a newer release. It is asked
 *                         of a peer again once a minute: its entry may be history by then
 *   any other refusal     the diff was damaged or too large. The shard
 *                         is asked of a peer again after 10 s
 *
 * A placement group of which only such shards are left is compared with the peer every 10 s, for
 * the sake of its other shards; at once when one of those shows a gap. A group that two
 * fetches in a row did not bring whole, for whatever reason, rests in the same way; so does one in
 * which the peer has to fetch from here first, and does not.
 */
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'

interface ShardRest {
  /** By the monotonic clock. */
  readonly untilMs: number
  /**
   * Whether an entry of a newer release was in the way: once it is not, the rest is over as well.
   */
  readonly needsUpgrade: boolean
}

interface Resting {
  /** Until when, by the monotonic clock. */
  readonly groups: Map<number, number>
  readonly shards: Map<number, ShardRest>
  /** Groups whose last repair brought not all that there was, for a reason that may pass. */
  readonly failed: Set<number>
  /** Groups in which the peer has yet to fetch from here, and since when. */
  readonly below: Map<number, number>
  /** Groups that have had to rest, and were not fetched whole since. */
  readonly inVain: Set<number>
}

export class RepairRest {
  readonly #clock: Clock
  readonly #membership: Pick<CacheContext['membership'], 'pace'>
  readonly #shards: Pick<ShardSet, 'blockedBy'>
  readonly #peers = new Map<string, Resting>()

  constructor ({ ports, membership }: CacheContext, shards: Pick<ShardSet, 'blockedBy'>) {
    this.#clock = ports.clock
    this.#membership = membership
    this.#shards = shards
  }

  /** A diff of the shard was refused. */
  refused (peer: string, shard: number): void {
    const needsUpgrade = this.#shards.blockedBy(shard) !== null
    const restMs = needsUpgrade ? intervals.newerReleaseToldMs : intervals.refusedRestMs
    this.#of(peer).shards.set(shard, {
      untilMs: this.#clock.monotonicMs() + restMs,
      needsUpgrade
    })
  }

  /** Nothing of the group is left to be fetched from the peer but shards that rest. */
  begin (peer: string, group: number): void {
    this.#of(peer).groups.set(group, this.#clock.monotonicMs() + intervals.refusedRestMs)
    this.#of(peer).inVain.add(group)
  }

  /** Whether the group has had to rest, and is likely to again after its next fetch. */
  isInVain (peer: string, group: number): boolean {
    return this.#peers.get(peer)?.inVain.has(group) === true
  }

  /** The group was not fetched whole, and not because of refusals. */
  failed (peer: string, group: number): void {
    const { failed } = this.#of(peer)
    if (failed.has(group)) this.begin(peer, group)
    failed.add(group)
  }

  /**
   * The peer may have what was deleted here, and has to fetch first. It does so at once, or cannot:
   * after the failure timeout the group rests.
   */
  below (peer: string, group: number): void {
    const { below } = this.#of(peer)
    const nowMs = this.#clock.monotonicMs()
    const sinceMs = below.get(group) ?? nowMs
    below.set(group, sinceMs)
    if (nowMs - sinceMs >= this.#membership.pace.failureTimeoutMs) this.begin(peer, group)
  }

  /** Everything that the peer has of the group is here. */
  fetched (peer: string, group: number): void {
    this.#peers.get(peer)?.failed.delete(group)
    this.#peers.get(peer)?.below.delete(group)
    this.#peers.get(peer)?.inVain.delete(group)
  }

  /** A delta of the peer left a gap. In a shard that could go on, it ends the rest of its group. */
  gap (peer: string, group: number, shard: number): void {
    if (this.#shards.blockedBy(shard) !== null || this.shardRests(peer, shard)) return
    this.#peers.get(peer)?.groups.delete(group)
  }

  /** Whether the group is not to be compared with the peer yet. */
  groupRests (peer: string, group: number): boolean {
    const untilMs = this.#peers.get(peer)?.groups.get(group)
    return untilMs !== undefined && this.#clock.monotonicMs() < untilMs
  }

  /**
   * Whether the shard is not to be asked of the peer yet. It is, once an update of any peer has
   * brought it past the entry that it stood before.
   */
  shardRests (peer: string, shard: number): boolean {
    const rest = this.#peers.get(peer)?.shards.get(shard)
    if (rest === undefined || this.#clock.monotonicMs() >= rest.untilMs) return false
    return !rest.needsUpgrade || this.#shards.blockedBy(shard) !== null
  }

  forgetPeer (peer: string): void {
    this.#peers.delete(peer)
  }

  #of (peer: string): Resting {
    let resting = this.#peers.get(peer)
    if (resting === undefined) {
      resting = {
        groups: new Map(),
        shards: new Map(),
        failed: new Set(),
        below: new Map(),
        inVain: new Set()
      }
      this.#peers.set(peer, resting)
    }
    return resting
  }
}
