/**
 * Urgency: the rate limits of repair are lifted if a caller would fail otherwise (SPEC R43).
 *
 *   a writer is overdue     its replica says so in a batch, and earlier batches are missing here
 *   no replica is in sync   no node can serve a placement group until this one has fetched it
 *   a peer is draining      it stops after drainTimeoutMs, with or without a successor
 *
 * The limits are lifted for the whole cache, because the fetch that is needed may be queued behind
 * any other, and may go to a different peer than the one that is waiting.
 */
import { intervals } from '../../../engine/timing.js'
import type { CacheContext } from '../../contexts.js'
import type { Inbox } from '../../deltas/inbox.js'
import { CachePeers } from '../../groups/cache-peers.js'
import type { HeldGroups } from '../../groups/held-groups.js'
import type { NodeIncarnation } from '../../membership/heartbeat.js'

/** Two, because one reminder may get lost. */
const REMINDERS = 2

export interface UrgencyParts {
  readonly inbox: Pick<Inbox, 'missing'>
  readonly held: Pick<HeldGroups, 'in' | 'has' | 'waits'>
}

export class Urgency {
  readonly #context: CacheContext
  readonly #parts: UrgencyParts
  readonly #peers: CachePeers
  /** By placement group, the replica that last reported an overdue writer. */
  readonly #overdue = new Map<number, NodeIncarnation & { readonly untilMs: number }>()
  #notInSync = { viewVersion: -1, isStale: false, syncing: [] as readonly number[] }

  constructor (context: CacheContext, parts: UrgencyParts) {
    this.#context = context
    this.#parts = parts
    this.#peers = new CachePeers(context)
  }

  /** Notes that a writer at this peer has been waiting for a long time. */
  overdue ({ id, incarnation }: NodeIncarnation, group: number): void {
    const { ports, membership } = this.#context
    const forMs = REMINDERS * (intervals.minReminderMs + membership.pace.heartbeatMs)
    this.#overdue.set(group, { id, incarnation, untilMs: ports.clock.monotonicMs() + forMs })
  }

  get isUrgent (): boolean {
    return this.#isWriterOverdue() || this.#hasNoInSyncReplica() ||
      this.#peers.all().some(({ weight }) => weight === 0)
  }

  #isWriterOverdue (): boolean {
    const { inbox, held } = this.#parts
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const [group, { id, incarnation, untilMs }] of this.#overdue) {
      const mayWait = nowMs < untilMs && held.has(group) && this.#peers.has(id)
      if (mayWait && inbox.missing(id, incarnation, group).state !== 'none') return true
      this.#overdue.delete(group)
    }
    return false
  }

  /**
   * Ignores syncing groups that wait for a store or node: no fetch helps them, and it may take
   * days.
   */
  #hasNoInSyncReplica (): boolean {
    const { held } = this.#parts
    const { viewVersion } = this.#context.membership
    if (this.#notInSync.viewVersion !== viewVersion) {
      const all = this.#peers.all()
      const hasNone = (group: number): boolean => this.#peers.inSyncAt(group, all).length === 0
      const [stale, syncing] = [held.in('stale'), held.in('syncing')]
      this.#notInSync = {
        viewVersion,
        isStale: stale.some(hasNone),
        syncing: syncing.filter(hasNone)
      }
    }
    return this.#notInSync.isStale || this.#notInSync.syncing.some(group => !held.waits(group))
  }
}
