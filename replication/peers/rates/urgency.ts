/**
 * When the limits of repair give way, because a caller would fail while they hold (SPEC R43):
 *
 *   a writer is overdue     its holder says so in a batch, and batches before it are lacking here
 *   nobody is proven        no node answers for a placement group until this one has fetched
 *   a peer hands over       it ends after drainTimeoutMs, with or without a successor
 *
 * They give way for the whole cache. The fetch that is needed may stand behind any other one, and
 * may go to another peer than the one that waits.
 */
import { intervals } from '../../../engine/timing.js'
import type { CacheContext } from '../../contexts.js'
import type { Inbox } from '../../deltas/inbox.js'
import { CachePeers } from '../../groups/cache-peers.js'
import type { HeldGroups } from '../../groups/held-groups.js'
import type { NodeLife } from '../../membership/heartbeat.js'

/** One reminder may get lost. */
const REMINDERS = 2

export interface UrgencyParts {
  readonly inbox: Pick<Inbox, 'missing'>
  readonly held: Pick<HeldGroups, 'in' | 'has' | 'waits'>
}

export class Urgency {
  readonly #context: CacheContext
  readonly #parts: UrgencyParts
  readonly #peers: CachePeers
  /** By placement group, the holder that has said so last. */
  readonly #overdue = new Map<number, NodeLife & { readonly untilMs: number }>()
  #unproven = { viewVersion: -1, isStale: false, syncing: [] as readonly number[] }

  constructor (context: CacheContext, parts: UrgencyParts) {
    this.#context = context
    this.#parts = parts
    this.#peers = new CachePeers(context)
  }

  /** A writer at this peer has waited for long, and waits on. */
  overdue ({ id, incarnation }: NodeLife, group: number): void {
    const { ports, membership } = this.#context
    const forMs = REMINDERS * (intervals.minReminderMs + membership.pace.heartbeatMs)
    this.#overdue.set(group, { id, incarnation, untilMs: ports.clock.monotonicMs() + forMs })
  }

  get isUrgent (): boolean {
    return this.#isWriterOverdue() || this.#isNobodyProven() ||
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

  /** No fetch helps a syncing group that waits for a store or node, and that may take days. */
  #isNobodyProven (): boolean {
    const { held } = this.#parts
    const { viewVersion } = this.#context.membership
    if (this.#unproven.viewVersion !== viewVersion) {
      const all = this.#peers.all()
      const hasNone = (group: number): boolean => this.#peers.provenAt(group, all).length === 0
      const [stale, syncing] = [held.in('stale'), held.in('syncing')]
      this.#unproven = {
        viewVersion,
        isStale: stale.some(hasNone),
        syncing: syncing.filter(hasNone)
      }
    }
    return this.#unproven.isStale || this.#unproven.syncing.some(group => !held.waits(group))
  }
}
