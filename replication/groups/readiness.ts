/**
 * Decides how a placement group gets in sync. `nextStep` is a pure function from the view, the
 * roster and this node's outage to "sync with these replicas", "wait for this reason" or "the group
 * is in sync". replication/rebalance/group-moves.ts acts on the answer for a syncing group, and
 * pending-resyncs.ts for a stale one.
 *
 * Silence does not prove that a node is gone, so a group gets in sync only by fetching:
 *
 *   syncing  from one in-sync replica; if there is none, from all replicas (SPEC R20, R22)
 *   stale    from each replica that it had lost contact with (SPEC R19)
 */
import { isInSync, type Phase } from '../membership/phases.js'
import type { NodeStore } from './roster-state.js'

export type Step =
  /** Fetch from one of these in-sync replicas, and have it fetch what only this node has. */
  | { readonly action: 'fetch', readonly from: readonly string[] }
  /** Find out whether a node that is not in view is connected. */
  | { readonly action: 'probe' }
  /** Merge the rosters of these peers into the local one. */
  | { readonly action: 'get-rosters', readonly from: readonly string[] }
  /** Fetch from all these replicas. Together with this node they have all data that exists. */
  | { readonly action: 'merge', readonly from: readonly string[] }
  /** Abandon the waits for the overdue replicas, and fetch from each of the others. */
  | { readonly action: 'resync', readonly from: readonly string[], readonly overdue: string[] }
  /** Fetch nothing. The owners fetch from this node, which then drops the group. */
  | { readonly action: 'hand-over' }
  /** No resync can bring the group in sync any more. Sync it as after a restart. */
  | { readonly action: 'start-over' }
  | { readonly action: 'mark-in-sync' }
  | { readonly action: 'wait', readonly reason: 'stable-view' | 'heartbeats' | Blocker }

/** What a group needs before the stores in view may be taken for all that exist. */
export type Blocker = 'absent-stores' | 'damage' | 'more-nodes'

export interface RosterFacts {
  /** The stores that may have acknowledged writes of the group, and are not in view. */
  readonly absent: readonly NodeStore[]
  /** The nodes whose stores have lost records of the group that no store in view has. */
  readonly damaged: readonly string[]
  /** How many nodes must still join before a group that no store has had may start empty. */
  readonly missingNodes: number
}

export interface PeerFacts {
  readonly id: string
  /** The phase of the group in the peer's last heartbeat. Undefined if it does not hold it. */
  readonly phase: Phase | undefined
  /** Whether that heartbeat arrived after the sync began. An earlier one may be outdated. */
  readonly isCurrent: boolean
  /** Whether the peer has sent its roster since the sync began. */
  readonly hasSentRoster: boolean
}

export interface SyncingFacts {
  readonly phase: 'syncing'
  readonly peers: readonly PeerFacts[]
  /** The in-sync peers that can be fetched from now, best first (NearReplicas.sources). */
  readonly sources: readonly string[]
  /** Whether more peers are about to appear, which may take the group back from this node. */
  readonly isDeferred: boolean
  /** Whether a presence probe since the sync began has found every connected node in view. */
  readonly allDiscovered: boolean
  readonly roster: RosterFacts
  /** Set at the end of a merge: the replicas that were fetched from. */
  readonly merged?: ReadonlySet<string> | undefined
}

/**
 * How the wait of a stale group for one replica has ended.
 * - `resynced`: this node has all that the replica had, which may be nothing.
 * - `abandoned`: the replica has left, or is overdue.
 * - `waived`: the network was lost again, and the end of that outage will begin a new wait. Or the
 *   replica has returned without the cache, so the wait would never end.
 */
export type WaitEnd = 'resynced' | 'abandoned' | 'waived'

export interface StaleFacts {
  readonly phase: 'stale'
  /** The replicas to resync with. One is busy while it is being asked, or is queued for that. */
  readonly awaited: ReadonlyArray<{ id: string, isBusy: boolean, isOverdue: boolean }>
  readonly hasInSyncPeer: boolean
  /** Whether this node is no longer an owner, and the owners have the group. */
  readonly canHandOver: boolean
  /** Whether it was so at any time since the group became stale, so that nothing was fetched. */
  readonly hasSkippedResync: boolean
  /** Set if this node itself was disconnected or stalled, so that it probably lacks writes. */
  readonly outage: {
    /** Whether it has since resynced with a replica that had been in sync. */
    readonly hasInSyncSource: boolean,
    /** Whether a store is absent now that was not known to be absent when the outage ended. */
    readonly hasNewlyAbsentStore: boolean
  } | undefined
  /** Set if a wait has just ended. That replica is no longer in `awaited`. */
  readonly ended?: WaitEnd | undefined
}

export function nextStep (facts: SyncingFacts | StaleFacts): Step {
  return facts.phase === 'syncing' ? syncStep(facts) : resyncStep(facts)
}

function syncStep (facts: SyncingFacts): Step {
  const { peers, sources, isDeferred, allDiscovered } = facts
  if (peers.some(({ phase }) => isInSync(phase))) {
    return sources.length === 0 || isDeferred
      ? { action: 'wait', reason: 'stable-view' }
      : { action: 'fetch', from: sources }
  }
  // No peer seems to be in sync. Make sure of that, and that the view is complete.
  if (peers.some(({ isCurrent }) => !isCurrent)) return { action: 'wait', reason: 'heartbeats' }
  if (!allDiscovered) return { action: 'probe' }
  return mergeStep(facts)
}

/** The last part of `nextStep`, for a group without an in-sync replica in a complete view. */
export function mergeStep ({ peers, roster, merged }: SyncingFacts): Step {
  // The rosters come first, because a peer may know of an absent store, or that one is not needed.
  // A peer that joins during the merge is not asked, like one that joins just after it.
  const unreported = peers.filter(({ hasSentRoster }) => !hasSentRoster)
  if (merged === undefined && unreported.length > 0) {
    return { action: 'get-rosters', from: idsOf(unreported) }
  }
  const reason = blockerOf(roster)
  if (reason !== undefined) return { action: 'wait', reason }
  const replicas = idsOf(peers.filter(({ phase }) => phase !== undefined))
  return merged !== undefined && replicas.every(id => merged.has(id))
    ? { action: 'mark-in-sync' }
    : { action: 'merge', from: replicas }
}

export function blockerOf ({ absent, damaged, missingNodes }: RosterFacts): Blocker | undefined {
  if (absent.length > 0) return 'absent-stores'
  if (damaged.length > 0) return 'damage'
  return missingNodes > 0 ? 'more-nodes' : undefined
}

function resyncStep (facts: StaleFacts): Step {
  const { awaited, hasInSyncPeer, canHandOver, hasSkippedResync, outage, ended } = facts
  // A node that was connected and up to date throughout can go on without a replica. Any other
  // may lack writes that only this replica had.
  if (ended === 'abandoned' && (outage !== undefined || hasSkippedResync)) {
    return { action: 'start-over' }
  }
  if (awaited.length === 0) {
    // The source may have been away too, while a store that is absent now took writes.
    const mayLackWrites = outage?.hasNewlyAbsentStore === true ||
      (ended === 'waived' ? hasSkippedResync : outage?.hasInSyncSource === false)
    return { action: mayLackWrites ? 'start-over' : 'mark-in-sync' }
  }
  if (canHandOver) return { action: 'hand-over' }
  // If a new start would have to fetch from the same replicas, abandoning a wait gains nothing.
  const keepsWaiting = outage !== undefined && !hasInSyncPeer
  const idle = awaited.filter(({ isBusy }) => !isBusy)
  const overdue = keepsWaiting ? [] : idle.filter(({ isOverdue }) => isOverdue)
  const from = idle.filter(replica => !overdue.includes(replica))
  return { action: 'resync', from: idsOf(from), overdue: idsOf(overdue) }
}

function idsOf (nodes: ReadonlyArray<{ readonly id: string }>): string[] {
  return nodes.map(({ id }) => id)
}
