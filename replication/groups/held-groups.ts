/**
 * The placement groups that this node holds: the phase of each (replication/membership/phases.ts),
 * its owners, and the facts from which readiness.ts decides how it gets in sync.
 *
 * This file only records and announces phases. The work that moves a group from one phase to the
 * next is done in replication/rebalance/group-moves.ts.
 */
import type { CacheContext } from '../contexts.js'
import type { Member } from '../membership/heartbeat.js'
import { isInSync, isLeavingOrStray, nextState, type GroupEvent, type HeldState, type Phase,
  type SyncingState } from '../membership/phases.js'
import { hasLocality, Placement } from '../membership/placement.js'
import { NearReplicas, type CachePeers } from './cache-peers.js'
import { PendingResyncs } from './pending-resyncs.js'
import { blockerOf, type RosterFacts, type SyncingFacts } from './readiness.js'
import type { Roster } from './roster.js'
import { describeDamage, describeWait } from './wait-messages.js'

/** Is notified when this node takes a group, drops it, or gets in sync in it. */
export interface GroupListener {
  /** The group is held as soon as this returns. */
  taken(group: number): void
  /** The group is no longer held, and none of its data should be kept. */
  dropped(group: number): void
  /** This node now has every acknowledged write of the group. */
  synced(group: number): void
}

type GroupRoster = Pick<
  Roster,
  'awaited' | 'damagedAt' | 'isNew' | 'isOffline' | 'outlived' | 'migrated'
>

export class HeldGroups {
  /** The replicas that stale groups wait for. */
  readonly resyncs: PendingResyncs
  readonly #context: CacheContext
  readonly #peers: CachePeers
  readonly #roster: GroupRoster
  readonly #held = new Map<number, HeldState>()
  readonly #listeners: GroupListener[] = []
  readonly #aboutToDrop = new Set<number>()
  readonly #fragments = new Set<number>()
  readonly #placement: Placement
  readonly #near: NearReplicas
  #owners: string[][] = []
  #contactLosses = 0
  /** Whether this node has a zone or host, and has started from the data in its store. */
  #hasGrace = false
  /** When placement was first computed after a restart, plus the failure timeout (isDeferred). */
  #graceUntilMs: number | undefined
  /** Whether the last presence probe found an undiscovered peer. */
  #hasUndiscovered = false
  #hasReportedWait = false

  constructor (
    context: CacheContext,
    peers: CachePeers,
    roster: GroupRoster,
    isRetained: (group: number) => boolean = () => false
  ) {
    this.#context = context
    this.#placement = new Placement(context.cache, context.shape)
    this.#near = new NearReplicas(context, peers)
    this.#roster = roster
    this.#peers = peers
    this.resyncs = new PendingResyncs(context, {
      peers,
      held: this.#held,
      apply: (group, event) => this.apply(group, event),
      isOwner: group => this.#isOwner(group),
      // A group that the scrub retains has to get in sync again, or it would never be compared.
      canHandOver: group =>
        !this.#isOwner(group) && this.isWithItsOwners(group) && !isRetained(group),
      absentStores: group => roster.awaited(group).map(({ id }) => id)
    })
  }

  listen (listener: GroupListener): void {
    this.#listeners.push(listener)
  }

  has (group: number): boolean {
    return this.#held.has(group)
  }

  phase (group: number): Phase | undefined {
    return this.#held.get(group)?.phase
  }

  get all (): number[] {
    return [...this.#held.keys()].sort((a, b) => a - b)
  }

  in (phase: Phase): number[] {
    return this.all.filter(group => this.phase(group) === phase)
  }

  /** Whether any group is in sync, or was until this node met the other side of a partition. */
  get isServing (): boolean {
    return this.#held.values().some(state =>
      state.phase === 'stale' ? state.outage === undefined : isInSync(state.phase)
    )
  }

  /**
   * Whether the group began empty in this incarnation, and has been neither fully fetched nor in
   * sync since.
   */
  isFragment (group: number): boolean {
    return this.#fragments.has(group)
  }

  /**
   * Records that all that an in-sync replica had of the group is here. It may get in sync much
   * later.
   */
  fetchedWhole (group: number): void {
    this.#fragments.delete(group)
  }

  /** The owners of a group as this node sees them. Equal views give the same order. */
  owners (group: number): readonly string[] {
    return this.#owners[group] ?? []
  }

  #isOwner (group: number): boolean {
    return this.owners(group).includes(this.#context.self.id)
  }

  /**
   * Whether fetching the group should wait, because peers that may take it back are about to
   * appear. Otherwise this node would fetch it in full only to drop it (SPEC R41).
   */
  isDeferred (group: number): boolean {
    const { shape, membership, ports: { clock } } = this.#context
    const phase = this.phase(group)
    if (phase !== 'syncing') return phase === 'stale' && this.#peers.areMoreComing
    // A node that was alone has taken every group, and sees its peers return one by one. With two
    // replicas it does not wait for them, because one dead peer leaves a single copy.
    if (shape.replicas > 2 && membership.isAwaited()) return true
    // The nodes of a zone restart one by one. The first takes all groups of its zone, including
    // those that the next one has on its disk. It waits only for groups that are fully replicated.
    const isInGrace = this.isFragment(group) && this.#graceUntilMs !== undefined &&
      clock.monotonicMs() < this.#graceUntilMs
    if (isInGrace && this.#peers.inSyncAt(group).length >= shape.replicas) return true
    return this.#peers.areMoreComing
  }

  /** Whether each owner is a peer that is ready in the group, or will be after a resync. */
  isWithItsOwners (group: number): boolean {
    const replicas = this.#peers.all().filter(peer => {
      const phase = this.#peers.groupAt(peer, group)?.phase
      return this.owners(group).includes(peer.id) && (phase === 'ready' || phase === 'stale')
    })
    return replicas.length >= this.#context.shape.replicas
  }

  /** See PendingResyncs.skipsResync. */
  skipsResync (group: number): boolean {
    return this.resyncs.skipsResync(group)
  }

  /** Whether this node will drop the group once its owners have all of it. */
  isHandingOver (group: number): boolean {
    const phase = this.phase(group)
    return isLeavingOrStray(phase) || (phase === 'stale' && !this.#isOwner(group))
  }

  /**
   * Whether the group is about to be dropped, provided that its owners have all that is here. No
   * more writes are accepted or confirmed for it.
   */
  isAboutToDrop (group: number): boolean {
    return this.#aboutToDrop.has(group)
  }

  /** Starts or ends the last step of a hand-over (see isAboutToDrop). */
  setAboutToDrop (group: number, isAboutToDrop: boolean): void {
    if (isAboutToDrop) this.#aboutToDrop.add(group)
    else this.#aboutToDrop.delete(group)
  }

  /**
   * Precomputes the placement for new members, the slow part of `reconcile`, before this node
   * joins.
   */
  precomputePlacement (): void {
    this.#placement.prepare(this.#peers.places())
  }

  /** Recomputes the owners. Call this whenever the view has changed. */
  reconcile (): void {
    const { self, membership, ports: { clock } } = this.#context
    if (this.#hasGrace) {
      this.#graceUntilMs ??= clock.monotonicMs() + membership.pace.failureTimeoutMs
    }
    this.#owners = this.#placement.among(this.#peers.places())
    this.#owners.forEach((owners, group) =>
      this.apply(group, owners.includes(self.id) ? 'owned' : 'disowned')
    )
  }

  /**
   * Applies an event to a group, by the transition table in replication/membership/phases.ts, and
   * announces a change of phase.
   */
  apply (group: number, event: GroupEvent): void {
    const before = this.#held.get(group) ?? { phase: 'dropped' }
    const now = nextState(before, event)
    if (now === before) return
    const wasInSync = isInSync(this.phase(group))
    if (now.phase === 'dropped' || now.phase === 'ready') this.#fragments.delete(group)
    if (before.phase === 'dropped') {
      if (event === 'owned') this.#fragments.add(group)
      else this.#hasGrace = hasLocality(this.#context.self)
      for (const listener of this.#listeners) {
        listener.taken(group)
      }
    }
    if (now.phase === 'dropped') {
      this.#held.delete(group)
      for (const listener of this.#listeners) listener.dropped(group)
    } else this.#held.set(group, now)
    if (isInSync(this.phase(group)) && !wasInSync) {
      for (const listener of this.#listeners) listener.synced(group)
    }
    const { cache, membership, onEvent } = this.#context
    onEvent({ type: 'group-phase', cache, group, phase: now.phase })
    membership.selfChanged()
  }

  /**
   * Call this when a shard of the group has lost entries. No running fetch may then mark the group
   * in sync.
   */
  damaged (group: number): void {
    this.#contactLosses++
    this.apply(group, 'damaged')
    if (!this.#isOwner(group)) this.apply(group, 'disowned')
  }

  /** Handles the first heartbeat of a peer after a silence longer than the failure timeout. */
  peerReturned (peer: Member): void {
    this.lostContact(peer)
    this.resyncs.peerReturned(peer)
  }

  /**
   * Notes that the last batches of a peer that has left or returned may never have arrived here.
   */
  lostContact (peer: Member): void {
    if (this.#peers.hasDataOf(peer, this.all)) this.#contactLosses++
  }

  /** Handles a peer that has not been seen since this node's own network outage ended. */
  outageEnded (peer: Member): void {
    this.#contactLosses++
    this.resyncs.outageEnded(peer)
  }

  /** Grows each time that peers may have published batches that this node knows nothing about. */
  get contactLosses (): number {
    return this.#contactLosses
  }

  /**
   * Handles a peer that has left. Its silence puts no group out of sync. If it returns,
   * `peerReturned` handles it.
   */
  left (peer: string): void {
    this.resyncs.left(peer)
    this.invalidateProbe()
    // It may know more when it returns.
    for (const state of this.#syncingStates()) state.sentRoster.delete(peer)
  }

  /**
   * Handles a peer that did not reappear after this node's network outage. It may have taken over
   * any group. If no other replica is in sync, its store is waited for as after a restart.
   */
  leftInOutage (peer: Member): void {
    this.left(peer.id)
    if (this.all.some(group => !isInSync(this.phase(group)))) {
      this.#roster.outlived(this.#peers.cacheOf(peer)?.store.id)
    }
  }

  /** Explains why a group that is held here is not in sync. */
  lack (group: number): string {
    const state = this.#held.get(group)
    const { absent, missingNodes } = this.rosterFacts(group)
    return describeWait(this.#context, group, {
      unsynced: state?.phase === 'stale' ? [...state.awaited.keys()] : [],
      away: absent.filter(store => !this.#roster.isOffline(store)),
      offline: absent.filter(store => this.#roster.isOffline(store)),
      damaged: this.#damagedAt(group),
      missingNodes,
      conflicts: this.#peers.conflicts(),
      // Probing stops while an in-sync replica is in view, so the last result may be outdated.
      hasSilent: this.#hasUndiscovered && this.#peers.inSyncAt(group).length === 0
    })
  }

  /** The nodes whose damage in a group no replica in view can repair. */
  #damagedAt (group: number): string[] {
    const nodes = this.#roster.damagedAt(group)
    const isServed = (): boolean =>
      isInSync(this.phase(group)) || this.#peers.inSyncAt(group).length > 0
    return nodes.length === 0 || isServed() ? [] : nodes
  }

  /** Says which groups are not served because of damage; undefined if there are none. */
  get damage (): string | undefined {
    const groups = this.all.filter(group => this.#damagedAt(group).length > 0)
    if (groups.length === 0) return undefined
    const nodes = new Set(groups.flatMap(group => this.#damagedAt(group)))
    const { cache, shape } = this.#context
    return describeDamage(
      [...nodes],
      `${groups.length} of ${shape.groups} placement groups of ${cache}`
    )
  }

  /**
   * The number of nodes that must still join before a group without a known store may start empty.
   */
  #missingNodes (group: number): number {
    if (!this.#roster.isNew(group)) return 0
    const { expectNodes, migrated } = this.#context
    if (expectNodes > 1 || migrated === undefined) {
      return Math.max(0, expectNodes - 1 - this.#peers.all().length)
    }
    // The number of nodes is unknown, so wait until enough of the cache has turned up.
    return this.#roster.migrated.size < migrated.leastGroups ? 1 : 0
  }

  /** The groups that this node owns but is not in sync in. */
  lacking (): number[] {
    const { topology } = this.#context
    // This includes a group that placement has just assigned, and that is not held yet.
    return [...topology.allGroups()].filter(group =>
      this.#isOwner(group) && !isInSync(this.phase(group))
    )
  }

  /**
   * Whether the group can progress only if running nodes are restarted, because they run without
   * the cache. If those restarts waited for this node to be ready, they would wait forever (SPEC
   * R24).
   */
  needsRestarts (group: number): boolean {
    if (this.#syncing(group)?.allDiscovered !== true) return false
    if (this.#peers.inSyncAt(group).length > 0) return false
    const { absent, missingNodes } = this.rosterFacts(group)
    if (absent.length > 0) return absent.every(store => this.#roster.isOffline(store))
    return missingNodes > 0 && missingNodes <= this.#peers.without().size
  }

  /**
   * Whether a group needs more stores, more nodes or an operator before it can get in sync from the
   * stores in view.
   */
  waits (group: number): boolean {
    return blockerOf(this.rosterFacts(group)) !== undefined
  }

  /** Whether no replica in view is in sync, or can be until those stores or nodes arrive. */
  waitsEverywhere (group: number): boolean {
    return this.waits(group) && this.#peers.inSyncAt(group).length === 0
  }

  rosterFacts (group: number): RosterFacts {
    return {
      absent: this.#roster.awaited(group),
      damaged: this.#roster.damagedAt(group),
      missingNodes: this.#missingNodes(group)
    }
  }

  /**
   * The input of `nextStep`. A group that is no longer syncing has no probe result, so it is never
   * marked in sync by these facts.
   */
  syncingFacts (group: number, peers: readonly Member[] = this.#peers.all()): SyncingFacts {
    const state = this.#syncing(group)
    return {
      phase: 'syncing',
      peers: peers.map(peer => ({
        id: peer.id,
        phase: this.#peers.groupAt(peer, group)?.phase,
        isCurrent: state?.sentHeartbeat.has(peer.id) === true,
        hasSentRoster: !this.#needsRoster(group, peer.id)
      })),
      sources: state === undefined ? [] : this.#near.sources(group, peers),
      isDeferred: this.isDeferred(group),
      allDiscovered: state?.allDiscovered === true,
      roster: this.rosterFacts(group)
    }
  }

  onHeartbeat (peer: Member): void {
    for (const state of this.#syncingStates()) state.sentHeartbeat.add(peer.id)
    this.resyncs.onHeartbeat(peer)
  }

  /**
   * Records the result of a presence probe for these groups: whether all nodes that run the cache
   * are in view.
   */
  probed (groups: readonly number[], allDiscovered: boolean): void {
    this.#hasUndiscovered = !allDiscovered
    for (const group of groups) {
      const state = this.#syncing(group)
      if (state !== undefined) state.allDiscovered = allDiscovered
    }
    if (allDiscovered && !this.#hasReportedWait) this.#reportWait(groups)
  }

  /** Reports once that a new cache needs more nodes. Otherwise a single node would seem to hang. */
  #reportWait (groups: readonly number[]): void {
    const group = groups.find(it =>
      this.#missingNodes(it) > 0 && this.#roster.awaited(it).length === 0
    )
    if (group === undefined) return
    this.#hasReportedWait = true
    const { cache, onEvent } = this.#context
    onEvent({ type: 'waiting-for-nodes', cache, reason: this.lack(group) })
  }

  /** Invalidates the last presence probe, because a node may have connected since. */
  invalidateProbe (): void {
    for (const state of this.#syncingStates()) state.allDiscovered = false
  }

  /** The syncing groups for which this peer has not sent its roster since they began to sync. */
  groupsNeedingRoster (peer: string, groups: readonly number[]): number[] {
    return groups.filter(group => this.#needsRoster(group, peer))
  }

  #needsRoster (group: number, peer: string): boolean {
    return this.#syncing(group)?.sentRoster.has(peer) === false
  }

  /** Records that the peer has sent its roster, and so which stores of these groups are gone. */
  rosterReceived (peer: string, groups: readonly number[]): void {
    for (const group of groups) this.#syncing(group)?.sentRoster.add(peer)
  }

  #syncing (group: number): SyncingState | undefined {
    const state = this.#held.get(group)
    return state?.phase === 'syncing' ? state : undefined
  }

  #syncingStates (): Iterable<SyncingState> {
    return this.#held.values().filter(state => state.phase === 'syncing')
  }
}
