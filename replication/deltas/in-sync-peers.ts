/**
 * The in-sync set: the peers that a write with the default concern waits for. Each node keeps its
 * own set for the writes that it accepts, so the nodes need not agree on it.
 *
 * A peer is in sync in a placement group if it has fetched the group and confirms in time. A peer
 * that misses the failure timeout drops out, so that only the first writes wait that long. It
 * rejoins as soon as it confirms a recent batch.
 */
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { Member } from '../membership/heartbeat.js'
import { isInSync } from '../membership/phase-names.js'
import type { Outbox } from './outbox.js'

/** The latest published batch at the time `sinceMs`. */
interface RejoinTarget {
  readonly sequence: number
  /** On the monotonic clock. */
  readonly sinceMs: number
}

interface PeerLag {
  /** Whether the peer is out in every group. Otherwise each group would wait for it in turn. */
  isSilent: boolean
  /** The groups in which it is out, each with the batch that it must confirm to rejoin. */
  readonly groups: Map<number, RejoinTarget>
}

type InSyncContext = Pick<CacheContext, 'ports' | 'membership'>

export class InSyncPeers {
  /** Grows each time that a peer drops out for being late, or rejoins. */
  changes = 0
  readonly #context: InSyncContext
  readonly #peers: Pick<CachePeers, 'groupAt' | 'cacheOf'>
  readonly #outbox: Pick<Outbox, 'sequence'>
  readonly #lags = new Map<string, PeerLag>()
  /** When each peer last confirmed anything, on the monotonic clock. */
  readonly #confirmedMs = new Map<string, number>()

  constructor (
    context: InSyncContext,
    peers: Pick<CachePeers, 'groupAt' | 'cacheOf'>,
    outbox: Pick<Outbox, 'sequence'>
  ) {
    this.#context = context
    this.#peers = peers
    this.#outbox = outbox
  }

  of (group: number): string[] {
    const inSync: string[] = []
    for (const member of this.#context.membership.members.values()) {
      if (this.#isInSync(member, group)) inSync.push(member.id)
    }
    return inSync
  }

  #isInSync (member: Member, group: number): boolean {
    const phase = this.#peers.groupAt(member, group)?.phase
    // A node of weight 0 is closing, and stops confirming before it says goodbye.
    if (member.weight === 0 || !(isInSync(phase) || phase === 'stale')) return false
    return !this.isLagging(member.id, group)
  }

  /** Whether writes complete without a peer, because it did not confirm in time. */
  isLagging (node: string, group: number): boolean {
    const lag = this.#lags.get(node)
    return lag !== undefined && (lag.isSilent || lag.groups.has(group))
  }

  /** How many peers receive the batches of a group, in sync or not. */
  receivers (group: number): number {
    const members = [...this.#context.membership.members.values()]
    return members.filter(member => this.#peers.groupAt(member, group) !== undefined).length
  }

  hasDisk (node: string): boolean {
    return this.#peers.cacheOf(this.#context.membership.members.get(node))?.store.durable === true
  }

  /** Drops a peer that has not confirmed a batch published at `publishedMs`. */
  missed (node: string, group: number, publishedMs: number): void {
    const lag = this.#lags.get(node) ?? { isSilent: false, groups: new Map() }
    this.#lags.set(node, lag)
    // It may have confirmed earlier batches just before it failed.
    const quietSinceMs = (publishedMs + this.#context.ports.clock.monotonicMs()) / 2
    lag.isSilent ||= (this.#confirmedMs.get(node) ?? -Infinity) < quietSinceMs
    lag.groups.set(group, this.#targetNow(group))
    this.changes++
  }

  /** Records that a peer has stored the group's batches up to `sequence`. */
  confirmed (node: string, group: number, sequence: number): void {
    const now = this.#targetNow(group)
    this.#confirmedMs.set(node, now.sinceMs)
    const lag = this.#lags.get(node)
    const target = lag?.groups.get(group)
    if (lag === undefined || (target === undefined && !lag.isSilent)) return
    if (target !== undefined && sequence < target.sequence) return
    // Under load there is always a later batch, so it is enough to reach a recent one.
    const isRecent = target !== undefined &&
      now.sinceMs - target.sinceMs < this.#context.membership.pace.failureTimeoutMs / 2
    if (sequence < now.sequence && !isRecent) return void lag.groups.set(group, now)
    lag.groups.delete(group)
    lag.isSilent = false
    this.changes++
    if (lag.groups.size === 0) this.#lags.delete(node)
  }

  #targetNow (group: number): RejoinTarget {
    const sinceMs = this.#context.ports.clock.monotonicMs()
    return { sequence: this.#outbox.sequence(group), sinceMs }
  }

  forgetPeer (node: string): void {
    this.#lags.delete(node)
    this.#confirmedMs.delete(node)
  }
}
