/**
 * Which placement groups this node holds, in which phase (phases.ts), and who should hold them: the
 * owners that placement computes from the members it hears. The work of getting a group from one
 * phase to the next is done in group-moves.ts; here the phases are only written down and told.
 */
import type { CacheContext } from '../contexts.js'
import type { Member } from '../membership/heartbeat.js'
import { Placement } from '../membership/placement.js'
import type { CachePeers } from './cache-peers.js'
import type { Roster } from '../roster/roster.js'
import { isLeavingOrStray, isInSync, type Phase } from '../membership/phase-names.js'
import { describeDamage, describeWait } from './lack.js'
import { nextState, type GroupEvent, type HeldState } from './phases.js'
import { RestartGrace } from './restart-grace.js'
import { PendingResyncs } from './reunions.js'

/** Is notified when this node takes a group, drops it, or gets in sync in it. */
export interface GroupListener {
  /** The group is held as soon as this returns. */
  taken(group: number): void
  /** The group is no longer held, and none of its data should be kept. */
  dropped(group: number): void
  /** This node now has every acknowledged write of the group. */
  proven(group: number): void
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
  readonly #parting = new Set<number>()
  readonly #fragments = new Set<number>()
  readonly #placement: Placement
  readonly #grace: RestartGrace
  #owners: string[][] = []
  #contactLosses = 0
  /** Whether the last presence probe found an undiscovered peer. */
  #hasSilent = false
  #hasReportedWait = false

  constructor (
    context: CacheContext,
    peers: CachePeers,
    roster: GroupRoster,
    isRetained: (group: number) => boolean = () => false
  ) {
    this.#context = context
    this.#placement = new Placement(context.cache, context.shape)
    this.#grace = new RestartGrace(context, peers)
    this.#roster = roster
    this.#peers = peers
    this.resyncs = new PendingResyncs(context, {
      peers,
      held: this.#held,
      tell: (group, event) => this.tell(group, event),
      isOwner: group => this.#isOwner(group),
      // A group that the scrub retains has to get in sync again, or it would never be compared.
      isWithItsOwners: group => this.isWithItsOwners(group) && !isRetained(group),
      missing: group => roster.awaited(group).map(({ id }) => id)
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

  /** The owners of a group as this node sees them, best first. */
  owners (group: number): readonly string[] {
    return this.#owners[group] ?? []
  }

  #isOwner (group: number): boolean {
    return this.owners(group).includes(this.#context.self.id)
  }

  /**
   * Whether fetching the group should wait. A node that was alone has taken every group, and sees
   * its peers return one by one. It would fully fetch groups that the next peer takes back.
   *
   * With two replicas, this waits only for peers that other nodes see, and for one heartbeat
   * interval at most, because one dead peer leaves a single copy.
   */
  isDeferred (group: number): boolean {
    const { shape, membership } = this.#context
    const phase = this.phase(group)
    if (phase === 'syncing' && shape.replicas > 2 && membership.isAwaited()) return true
    if (phase === 'syncing' && this.isFragment(group) && this.#grace.delays(group)) return true
    return (phase === 'syncing' || phase === 'stale') && this.#peers.areMoreComing
  }

  /** Whether each owner is a peer that is ready in the group, or will be after a resync. */
  isWithItsOwners (group: number): boolean {
    const replicas = this.#peers.all().filter(peer => {
      const phase = this.#peers.groupAt(peer, group)?.phase
      return this.owners(group).includes(peer.id) && (phase === 'ready' || phase === 'stale')
    })
    return replicas.length >= this.#context.shape.replicas
  }

  /** See Reunions.skipsResync. */
  skipsResync (group: number): boolean {
    return this.resyncs.skipsResync(group)
  }

  /** Whether this node will drop the group once its owners have all of it. */
  isGoing (group: number): boolean {
    const phase = this.phase(group)
    return isLeavingOrStray(phase) || (phase === 'stale' && !this.#isOwner(group))
  }

  /**
   * Whether the group is about to be dropped, provided that its owners have all that is here. No
   * more writes are accepted or confirmed for it.
   */
  isParting (group: number): boolean {
    return this.#parting.has(group)
  }

  /** Starts or ends the last step of a hand-over (see isParting). */
  part (group: number, isParting: boolean): void {
    if (isParting) this.#parting.add(group)
    else this.#parting.delete(group)
  }

  /**
   * Precomputes the placement for new members, the slow part of `reconcile`, before this node
   * joins.
   */
  precomputePlacement (): void {
    this.#placement.among(this.#peers.places())
  }

  /** Recomputes the owners. Call this whenever the view has changed. */
  reconcile (): void {
    const { self } = this.#context
    this.#grace.placed()
    this.#owners = this.#placement.among(this.#peers.places())
    this.#owners.forEach((owners, group) =>
      this.tell(group, owners.includes(self.id) ? 'owned' : 'disowned')
    )
  }

  /**
   * Applies an event to a group, by the transition table in phases.ts, and announces a change of
   * phase.
   */
  tell (group: number, event: GroupEvent): void {
    const before = this.#held.get(group) ?? { phase: 'dropped' }
    const now = nextState(before, event)
    if (now === before) return
    const wasInSync = isInSync(this.phase(group))
    if (now.phase === 'dropped' || now.phase === 'ready') this.#fragments.delete(group)
    if (before.phase === 'dropped') {
      if (event === 'owned') this.#fragments.add(group)
      else this.#grace.restored()
      for (const listener of this.#listeners) {
        listener.taken(group)
      }
    }
    if (now.phase === 'dropped') {
      this.#held.delete(group)
      for (const listener of this.#listeners) listener.dropped(group)
    } else this.#held.set(group, now)
    if (isInSync(this.phase(group)) && !wasInSync) {
      for (const listener of this.#listeners) listener.proven(group)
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
    this.tell(group, 'damaged')
    if (!this.#isOwner(group)) this.tell(group, 'disowned')
  }

  /** Handles the first heartbeat of a peer after a silence longer than the failure timeout. */
  met (peer: Member): void {
    this.lostContact(peer)
    this.resyncs.met(peer)
  }

  /**
   * Notes that the last batches of a peer that has left or returned may never have arrived here.
   */
  lostContact (peer: Member): void {
    if (this.#peers.hasDataOf(peer, this.all)) this.#contactLosses++
  }

  /** Handles a peer that has not been seen since this node's own network outage ended. */
  missed (peer: Member): void {
    this.#contactLosses++
    this.resyncs.missed(peer)
  }

  /** Grows each time that peers may have published batches that this node knows nothing about. */
  get contactLosses (): number {
    return this.#contactLosses
  }

  /**
   * Handles a peer that has left. Its silence puts no group out of sync. If it returns, `met`
   * handles it.
   */
  left (peer: string): void {
    this.resyncs.left(peer)
    this.invalidateProbe()
    for (const state of this.#held.values()) {
      if (state.phase === 'syncing') state.told.delete(peer) // it may know more when it returns
    }
  }

  /**
   * Handles a peer that did not reappear after this node's network outage. It may have taken over
   * any group. If no other replica is in sync, its store is waited for as after a restart.
   */
  leftBehind (peer: Member): void {
    this.left(peer.id)
    if (this.all.some(group => !isInSync(this.phase(group)))) {
      this.#roster.outlived(this.#peers.cacheOf(peer)?.store.id)
    }
  }

  /** Explains why a group that is held here is not in sync. */
  lack (group: number): string {
    const state = this.#held.get(group)
    const missing = this.#roster.awaited(group)
    return describeWait(this.#context, group, {
      apart: state?.phase === 'stale' ? [...state.apart.keys()] : [],
      away: missing.filter(store => !this.#roster.isOffline(store)),
      shelved: missing.filter(store => this.#roster.isOffline(store)),
      damaged: this.#damagedAt(group),
      expected: this.#expected(group),
      conflicts: this.#peers.conflicts(),
      // Probing stops while an in-sync replica is in view, so the last result may be outdated.
      hasSilent: this.#hasSilent && this.#peers.inSyncAt(group).length === 0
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
    return describeDamage([...nodes], `${groups.length} of ${shape.groups} placement groups of ${cache}`)
  }

  /**
   * The number of nodes that must still join before a group without a known store may start empty.
   */
  #expected (group: number): number {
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
    if (!this.allDiscovered(group) || this.#peers.inSyncAt(group).length > 0) return false
    const missing = this.#roster.awaited(group)
    if (missing.length > 0) return missing.every(store => this.#roster.isOffline(store))
    const expected = this.#expected(group)
    return expected > 0 && expected <= this.#peers.without().size
  }

  /**
   * Whether a group needs more stores, more nodes or an operator before it can get in sync from the
   * stores in view.
   */
  waits (group: number): boolean {
    return this.#roster.awaited(group).length > 0 || this.#expected(group) > 0 ||
      this.#roster.damagedAt(group).length > 0
  }

  /** Whether no replica in view is in sync, or can be until those stores or nodes arrive. */
  waitsEverywhere (group: number): boolean {
    return this.waits(group) && this.#peers.inSyncAt(group).length === 0
  }

  /** Handles a peer's heartbeat. */
  heard (peer: Member): void {
    for (const state of this.#held.values()) if (state.phase === 'syncing') state.heard.add(peer.id)
    this.resyncs.heard(peer)
  }

  /**
   * Records the result of a presence probe for these groups: whether all nodes that run the cache
   * are in view.
   */
  asked (groups: readonly number[], allDiscovered: boolean): void {
    this.#hasSilent = !allDiscovered
    for (const group of groups) {
      const state = this.#held.get(group)
      if (state?.phase === 'syncing') state.allDiscovered = allDiscovered
    }
    if (allDiscovered && !this.#hasReportedWait) this.#reportWait(groups)
  }

  /** Reports once that a new cache needs more nodes. Otherwise a single node would seem to hang. */
  #reportWait (groups: readonly number[]): void {
    const group = groups.find(it => this.#expected(it) > 0 && this.#roster.awaited(it).length === 0)
    if (group === undefined) return
    this.#hasReportedWait = true
    const { cache, onEvent } = this.#context
    onEvent({ type: 'waiting-for-nodes', cache, reason: this.lack(group) })
  }

  /** Invalidates the last presence probe, because a node may have connected since. */
  invalidateProbe (): void {
    for (const state of this.#held.values()) if (state.phase === 'syncing') state.allDiscovered = false
  }

  /** Whether a presence probe since the group began to sync found no undiscovered peer. */
  allDiscovered (group: number): boolean {
    const state = this.#held.get(group)
    return state?.phase === 'syncing' && state.allDiscovered
  }

  /** The syncing groups for which this peer has not sent its roster since they began to sync. */
  groupsNeedingRoster (peer: string, groups: readonly number[]): number[] {
    return groups.filter(group => {
      const state = this.#held.get(group)
      return state?.phase === 'syncing' && !state.told.has(peer)
    })
  }

  /** Records that the peer has sent its roster, and so which stores of these groups are gone. */
  rosterReceived (peer: string, groups: readonly number[]): void {
    for (const group of groups) {
      const state = this.#held.get(group)
      if (state?.phase === 'syncing') state.told.add(peer)
    }
  }

  /** Whether all these peers have sent a heartbeat since the group began to sync. */
  hasHeard (group: number, peers: readonly Member[]): boolean {
    const state = this.#held.get(group)
    return state?.phase === 'syncing' && peers.every(({ id }) => state.heard.has(id))
  }
}
