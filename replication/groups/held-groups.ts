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
import { isLeavingOrStray, isProven, type Phase } from '../membership/phase-names.js'
import { damageOf, lackOf } from './lack.js'
import { after, type GroupEvent, type HeldState } from './phases.js'
import { RestartGrace } from './restart-grace.js'
import { Reunions } from './reunions.js'

/** Hears of groups that come and go. */
export interface GroupListener {
  /** The group is held as soon as this returns. */
  taken(group: number): void
  /** The group is held no longer, and nothing of it is to be kept. */
  dropped(group: number): void
  /** All that was acknowledged of the group is here as of now. */
  proven(group: number): void
}

type GroupRoster = Pick<
  Roster,
  'awaited' | 'damagedAt' | 'isNew' | 'isShelved' | 'outlived' | 'migrated'
>

export class HeldGroups {
  /** The holders that stale groups wait for. */
  readonly reunions: Reunions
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
  /** Whether somebody was there who was not heard, when it was asked last. */
  #hasSilent = false
  #hasReportedWait = false

  constructor (
    context: CacheContext,
    peers: CachePeers,
    roster: GroupRoster,
    keepsBack: (group: number) => boolean = () => false
  ) {
    this.#context = context
    this.#placement = new Placement(context.cache, context.shape)
    this.#grace = new RestartGrace(context, peers)
    this.#roster = roster
    this.#peers = peers
    this.reunions = new Reunions(context, {
      peers,
      held: this.#held,
      tell: (group, event) => this.tell(group, event),
      isOwner: group => this.#isOwner(group),
      // A group that the scrub keeps back has to be proven again: else it is never compared.
      isWithItsOwners: group => this.isWithItsOwners(group) && !keepsBack(group),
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

  /** Whether any group is proven, or was until this node met another side of a partition. */
  get isServing (): boolean {
    return this.#held.values().some(state =>
      state.phase === 'stale' ? state.outage === undefined : isProven(state.phase)
    )
  }

  /** Whether the group began empty in this life, and was neither fetched whole nor proven since. */
  isFragment (group: number): boolean {
    return this.#fragments.has(group)
  }

  /** All that a proven holder had of the group is here. Its proof may come much later. */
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
   * Whether the group is not to be fetched yet. A node that was alone has taken every group, and
   * hears its peers again one by one: it would fetch groups whole that the next one takes back.
   * With two replicas only peers that others hear are waited for, and for a heartbeat at most: one
   * peer that is dead leaves a single copy.
   */
  isDeferred (group: number): boolean {
    const { shape, membership } = this.#context
    const phase = this.phase(group)
    if (phase === 'syncing' && shape.replicas > 2 && membership.isAwaited()) return true
    if (phase === 'syncing' && this.isFragment(group) && this.#grace.delays(group)) return true
    return (phase === 'syncing' || phase === 'stale') && this.#peers.areMoreComing
  }

  /** Whether each owner is a peer that is ready in the group, or will be after a reunion. */
  isWithItsOwners (group: number): boolean {
    const holders = this.#peers.all().filter(peer => {
      const phase = this.#peers.groupAt(peer, group)?.phase
      return this.owners(group).includes(peer.id) && (phase === 'ready' || phase === 'stale')
    })
    return holders.length >= this.#context.shape.replicas
  }

  /** As Reunions.passesOver. */
  passesOver (group: number): boolean {
    return this.reunions.passesOver(group)
  }

  /** Whether the group is given up here once its owners have all of it. */
  isGoing (group: number): boolean {
    const phase = this.phase(group)
    return isLeavingOrStray(phase) || (phase === 'stale' && !this.#isOwner(group))
  }

  /**
   * Whether the group is given up in a moment, if its owners have all that is here by now: nothing
   * more is taken or confirmed.
   */
  isParting (group: number): boolean {
    return this.#parting.has(group)
  }

  /** @param isParting whether that begins, or is over */
  part (group: number, isParting: boolean): void {
    if (isParting) this.#parting.add(group)
    else this.#parting.delete(group)
  }

  /** Does the long part of reconcile for members that are new, before this node takes part. */
  foresee (): void {
    this.#placement.among(this.#peers.places())
  }

  /** Recomputes who owns what; call whenever the view changed. */
  reconcile (): void {
    const { self } = this.#context
    this.#grace.placed()
    this.#owners = this.#placement.among(this.#peers.places())
    this.#owners.forEach((owners, group) =>
      this.tell(group, owners.includes(self.id) ? 'owned' : 'disowned')
    )
  }

  /** Something happened to a group: the table of phases.ts says what becomes of it. */
  tell (group: number, event: GroupEvent): void {
    const before = this.#held.get(group) ?? { phase: 'dropped' }
    const now = after(before, event)
    if (now === before) return
    const wasProven = isProven(this.phase(group))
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
    if (isProven(this.phase(group)) && !wasProven) {
      for (const listener of this.#listeners) listener.proven(group)
    }
    const { cache, membership, onEvent } = this.#context
    onEvent({ type: 'group-phase', cache, group, phase: now.phase })
    membership.selfChanged()
  }

  /** A shard of the group has lost entries. No fetch that is under way may prove the group. */
  damaged (group: number): void {
    this.#contactLosses++
    this.tell(group, 'damaged')
    if (!this.#isOwner(group)) this.tell(group, 'disowned')
  }

  /** A peer was heard again for the first time in longer than the failure timeout. */
  met (peer: Member): void {
    this.lostContact(peer)
    this.reunions.met(peer)
  }

  /** The last batches of a peer that has left, or is met again, may never have come here. */
  lostContact (peer: Member): void {
    if (this.#peers.hasSome(peer, this.all)) this.#contactLosses++
  }

  /** The network is back, and a peer was not heard since it was away. */
  missed (peer: Member): void {
    this.#contactLosses++
    this.reunions.missed(peer)
  }

  /** Rises each time that peers may have published batches which were never heard of here. */
  get contactLosses (): number {
    return this.#contactLosses
  }

  /** The peer left: its silence undoes nothing, and it is met anew when it comes back. */
  left (peer: string): void {
    this.reunions.left(peer)
    this.askAgain()
    for (const state of this.#held.values()) {
      if (state.phase === 'syncing') state.told.delete(peer) // it may know more when it is back
    }
  }

  /**
   * The network was away, and the peer is not there any more: it may have taken any group over.
   * Where nobody else is proven, its store is waited for as after a restart.
   */
  leftBehind (peer: Member): void {
    this.left(peer.id)
    if (this.all.some(group => !isProven(this.phase(group)))) {
      this.#roster.outlived(this.#peers.cacheOf(peer)?.store.id)
    }
  }

  /** Why a group that is held here is not proven, in words. */
  lack (group: number): string {
    const state = this.#held.get(group)
    const missing = this.#roster.awaited(group)
    return lackOf(this.#context, group, {
      apart: state?.phase === 'stale' ? [...state.apart.keys()] : [],
      away: missing.filter(store => !this.#roster.isShelved(store)),
      shelved: missing.filter(store => this.#roster.isShelved(store)),
      damaged: this.#damagedAt(group),
      expected: this.#expected(group),
      conflicts: this.#peers.conflicts(),
      // With a proven holder in view nobody asks any more, and the last answer may be an old one.
      hasSilent: this.#hasSilent && this.#peers.provenAt(group).length === 0
    })
  }

  /** The nodes whose damage in a group no replica in view can repair. */
  #damagedAt (group: number): string[] {
    const nodes = this.#roster.damagedAt(group)
    const isServed = (): boolean =>
      isProven(this.phase(group)) || this.#peers.provenAt(group).length > 0
    return nodes.length === 0 || isServed() ? [] : nodes
  }

  /** Says which groups are not served because of damage; undefined if there are none. */
  get damage (): string | undefined {
    const groups = this.all.filter(group => this.#damagedAt(group).length > 0)
    if (groups.length === 0) return undefined
    const nodes = new Set(groups.flatMap(group => this.#damagedAt(group)))
    const { cache, shape } = this.#context
    return damageOf([...nodes], `${groups.length} of ${shape.groups} placement groups of ${cache}`)
  }

  /** Nodes that have to come before a group of which no store is known may begin anew. */
  #expected (group: number): number {
    if (!this.#roster.isNew(group)) return 0
    const { expectNodes, migrated } = this.#context
    if (expectNodes > 1 || migrated === undefined) {
      return Math.max(0, expectNodes - 1 - this.#peers.all().length)
    }
    // The number of nodes is unknown, so wait until enough of the cache has turned up.
    return this.#roster.migrated.size < migrated.leastGroups ? 1 : 0
  }

  /** The groups that this node should hold and may lack something of. */
  lacking (): number[] {
    const { topology } = this.#context
    // Also one that placement gave it a moment ago, and that it does not hold yet.
    return [...topology.allGroups()].filter(group =>
      this.#isOwner(group) && !isProven(this.phase(group))
    )
  }

  /**
   * Whether nothing more of a group can come before nodes are restarted that are there: they run
   * without the cache. To wait with that for this node would be to wait for ever (SPEC R24).
   */
  needsRestarts (group: number): boolean {
    if (!this.allHeard(group) || this.#peers.provenAt(group).length > 0) return false
    const missing = this.#roster.awaited(group)
    if (missing.length > 0) return missing.every(store => this.#roster.isShelved(store))
    const expected = this.#expected(group)
    return expected > 0 && expected <= this.#peers.without().size
  }

  /** Whether a group needs stores, nodes or an operator before what is there can prove it. */
  waits (group: number): boolean {
    return this.#roster.awaited(group).length > 0 || this.#expected(group) > 0 ||
      this.#roster.damagedAt(group).length > 0
  }

  /** Whether no holder in view is proven, or can be before such stores or nodes have come. */
  waitsEverywhere (group: number): boolean {
    return this.waits(group) && this.#peers.provenAt(group).length === 0
  }

  /** A peer's heartbeat said what it holds. */
  heard (peer: Member): void {
    for (const state of this.#held.values()) if (state.phase === 'syncing') state.heard.add(peer.id)
    this.reunions.heard(peer)
  }

  /** Notes for these groups whether every node that runs the cache is heard. */
  asked (groups: readonly number[], allHeard: boolean): void {
    this.#hasSilent = !allHeard
    for (const group of groups) {
      const state = this.#held.get(group)
      if (state?.phase === 'syncing') state.allHeard = allHeard
    }
    if (allHeard && !this.#hasReportedWait) this.#reportWait(groups)
  }

  /** Says once that a new cache needs more nodes: without a word, a single node seems to hang. */
  #reportWait (groups: readonly number[]): void {
    const group = groups.find(it => this.#expected(it) > 0 && this.#roster.awaited(it).length === 0)
    if (group === undefined) return
    this.#hasReportedWait = true
    const { cache, onEvent } = this.#context
    onEvent({ type: 'waiting-for-nodes', cache, reason: this.lack(group) })
  }

  /** Somebody may have come since it was asked whether every node is heard. */
  askAgain (): void {
    for (const state of this.#held.values()) if (state.phase === 'syncing') state.allHeard = false
  }

  /** Whether, since the group began to sync, every node was found to be heard. */
  allHeard (group: number): boolean {
    const state = this.#held.get(group)
    return state?.phase === 'syncing' && state.allHeard
  }

  /** The groups that sync, and of which this peer has not said since they began who is gone. */
  yetToSay (peer: string, groups: readonly number[]): number[] {
    return groups.filter(group => {
      const state = this.#held.get(group)
      return state?.phase === 'syncing' && !state.told.has(peer)
    })
  }

  /** The peer has said of these groups who is gone. */
  saidWhoIsGone (peer: string, groups: readonly number[]): void {
    for (const group of groups) {
      const state = this.#held.get(group)
      if (state?.phase === 'syncing') state.told.add(peer)
    }
  }

  /** Whether all of these peers were heard since the group began to sync. */
  hasHeard (group: number, peers: readonly Member[]): boolean {
    const state = this.#held.get(group)
    return state?.phase === 'syncing' && peers.every(({ id }) => state.heard.has(id))
  }
}
