/**
 * Backoff for repairs that achieve nothing because this node rejects the peer's data. Without it,
 * every heartbeat of every peer would fetch the same diff, only to reject it again.
 *
 *   an upgrade is needed  the shard is blocked by an entry of a newer release. It is requested
 *                         again once a minute, as that entry may have been superseded by then
 *   any other rejection   the diff was damaged or too large. It is requested again after 10 s
 *
 * A placement group in which only such shards differ is compared with the peer every 10 s, for the
 * sake of its other shards, and at once if one of those has a gap. A group backs off in the same
 * way if two fetches in a row were incomplete for any reason, or if the peer must fetch from this
 * node first and does not.
 */
import type { Clock } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'

interface ShardBackoff {
  /** By the monotonic clock. */
  readonly untilMs: number
  /**
   * Whether an entry of a newer release blocked the shard. If so, the backoff ends with the block.
   */
  readonly needsUpgrade: boolean
}

interface PeerBackoff {
  /** The end of each group's backoff, on the monotonic clock. */
  readonly groups: Map<number, number>
  readonly shards: Map<number, ShardBackoff>
  /** Groups whose last repair was incomplete, for a reason that may be temporary. */
  readonly failed: Set<number>
  /** Groups in which the peer has yet to fetch from here, and since when. */
  readonly below: Map<number, number>
  /** Groups that have backed off, and have not been fetched completely since. */
  readonly failing: Set<number>
}

export class RepairBackoff {
  readonly #clock: Clock
  readonly #membership: Pick<CacheContext['membership'], 'pace'>
  readonly #shards: Pick<ShardSet, 'blockedBy'>
  readonly #peers = new Map<string, PeerBackoff>()

  constructor ({ ports, membership }: CacheContext, shards: Pick<ShardSet, 'blockedBy'>) {
    this.#clock = ports.clock
    this.#membership = membership
    this.#shards = shards
  }

  /** A diff of the shard was refused. */
  refused (peer: string, shard: number): void {
    const needsUpgrade = this.#shards.blockedBy(shard) !== null
    const backoffMs = needsUpgrade ? intervals.newerReleaseToldMs : intervals.refusedRestMs
    this.#of(peer).shards.set(shard, {
      untilMs: this.#clock.monotonicMs() + backoffMs,
      needsUpgrade
    })
  }

  /**
   * Starts the backoff of a group, as when only shards in backoff are left to fetch from the peer.
   */
  begin (peer: string, group: number): void {
    this.#of(peer).groups.set(group, this.#clock.monotonicMs() + intervals.refusedRestMs)
    this.#of(peer).failing.add(group)
  }

  /** Whether the group has backed off before, and is likely to do so again after its next fetch. */
  keepsFailing (peer: string, group: number): boolean {
    return this.#peers.get(peer)?.failing.has(group) === true
  }

  /** The fetch of the group was incomplete, and not because a diff was rejected. */
  failed (peer: string, group: number): void {
    const { failed } = this.#of(peer)
    if (failed.has(group)) this.begin(peer, group)
    failed.add(group)
  }

  /**
   * The peer may have records that were deleted here, and must fetch first. It either does so at
   * once or cannot, so the group backs off after the failure timeout.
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
    this.#peers.get(peer)?.failing.delete(group)
  }

  /** A delta of the peer left a gap. If the shard can make progress, its group's backoff ends. */
  gap (peer: string, group: number, shard: number): void {
    if (this.#shards.blockedBy(shard) !== null || this.isShardInBackoff(peer, shard)) return
    this.#peers.get(peer)?.groups.delete(group)
  }

  /** Whether it is too early to compare the group with the peer. */
  isGroupInBackoff (peer: string, group: number): boolean {
    const untilMs = this.#peers.get(peer)?.groups.get(group)
    return untilMs !== undefined && this.#clock.monotonicMs() < untilMs
  }

  /**
   * Whether it is too early to request the shard from the peer. The backoff ends early if an update
   * from any peer has moved the shard past the entry that blocked it.
   */
  isShardInBackoff (peer: string, shard: number): boolean {
    const backoff = this.#peers.get(peer)?.shards.get(shard)
    if (backoff === undefined || this.#clock.monotonicMs() >= backoff.untilMs) return false
    return !backoff.needsUpgrade || this.#shards.blockedBy(shard) !== null
  }

  forgetPeer (peer: string): void {
    this.#peers.delete(peer)
  }

  #of (peer: string): PeerBackoff {
    let state = this.#peers.get(peer)
    if (state === undefined) {
      state = {
        groups: new Map(),
        shards: new Map(),
        failed: new Set(),
        below: new Map(),
        failing: new Set()
      }
      this.#peers.set(peer, state)
    }
    return state
  }
}
