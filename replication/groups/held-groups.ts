/**
 * The placement groups that this node holds: the phase of each (replication/membership/phases.ts),
 * what it waits for, and its owners, which placement computes from the members in view.
 *
 * This file only records and announces phases. The work that moves a group from one phase to the
 * next is done in replication/rebalance/group-moves.ts.
 */
import type { CacheContext } from '../contexts.js'
import { wentOnWithout, type Member } from '../membership/heartbeat.js'
import { isInSync, isLeavingOrStray, nextState, type GroupEvent, type HeldState, type Phase,
  type StaleState } from '../membership/phases.js'
import { hasLocality, Placement } from '../membership/placement.js'
import type { CachePeers } from './cache-peers.js'
import type { NodeStore } from './roster-state.js'
import type { Roster } from './roster.js'

/* Messages that explain to an operator why a placement group on a node is not in sync. */

export interface WaitReasons {
  /** Replicas that have returned, and that this node has not resynced with yet. */
  readonly apart: readonly string[]
  /** Stores that had the group, and whose nodes are absent. */
  readonly away: readonly NodeStore[]
  /** Stores that had the group, and whose nodes run without the cache. */
  readonly shelved: readonly NodeStore[]
  /** Nodes whose stores have lost records of the group that no replica in view has. */
  readonly damaged: readonly string[]
  /** The number of nodes that must still join before the group may start empty. */
  readonly expected: number
  /** Nodes that started at the same time with another config, and how it differs. */
  readonly conflicts: ReadonlyArray<readonly [node: string, difference: string]>
  /**
   * Whether some subscriber does not answer presence probes: a node, or a client that subscribes to
   * everything.
   */
  readonly hasSilent: boolean
}

function describeWait (
  { cache, self: { id }, expectNodes, membership, messenger, timing }: CacheContext,
  group: number,
  { apart, away, shelved, damaged, expected, conflicts: [conflict], hasSilent }: WaitReasons
): string {
  const ofCache = `placement group ${group} of ${cache}`
  // The other nodes may be healthy, so it would be wrong to advise giving up their stores.
  if (!messenger.transport.connected) {
    return `${id} has no connection to NATS, so it cannot sync ${ofCache} with the other nodes`
  }
  const otherRelease = messenger.otherRelease(timing.failureTimeoutMs)
  if (otherRelease !== undefined) return `${id} cannot sync ${ofCache}, because ${otherRelease}`
  if (apart.length > 0) {
    return `${id} is still fetching the writes to ${ofCache} that ${apart.join(', ')} accepted ` +
      'while the nodes could not reach each other'
  }
  if (conflict !== undefined) {
    const [node, difference] = conflict
    return `${id} is waiting for ${node}, which runs ${cache} with different settings ` +
      `(${difference}). Stop the node whose settings are wrong`
  }
  const replaced = away.filter(({ node }) => node === id || membership.members.has(node))
  if (replaced.length > 0) {
    return `${id} is waiting for the previous data directory of ${namesOf(replaced)}, which may ` +
      `have data of ${ofCache}. Start that node on its previous directory. ` +
      lastResort('that directory is gone for good')
  }
  if (away.length > 0) {
    return `${id} is waiting for ${namesOf(away)}, which may have data of ${ofCache}. Start each ` +
      `missing node again. ${lastResort('its disk is gone for good')}`
  }
  if (shelved.length > 0) {
    return `${id} is waiting for ${namesOf(shelved)}, which may have data of ${ofCache} on disk ` +
      'but was started without that cache. Restart each such node with the cache. ' +
      lastResort('its files are gone for good')
  }
  if (damaged.length > 0) return describeDamage(damaged, ofCache)
  if (expected > 0 && expectNodes === 1) {
    return `${id} is waiting for the other nodes of ${cache}, because its migrated store has ` +
      'only part of the cache. Start them. To give up their records instead, run this node and ' +
      'one more with expectNodes 2'
  }
  if (expected > 0) {
    return `${id} is waiting for ${expected} more node${expected === 1 ? '' : 's'} before it ` +
      `creates the cache ${cache} (expectNodes ${expectNodes}). To run a single node, use ` +
      '--expect-nodes 1'
  }
  const silent = hasSilent
    ? ', and an unidentified process does not answer. The cause may be a slow link, a frozen ' +
      'node, or a NATS client that subscribes to all subjects. If no link is slow, stop that ' +
      'process, or stop waiting for it with millpond forget unknown'
    : ''
  return `${id} is still fetching ${ofCache}${silent}`
}

/** @param groups a description of the placement groups */
function describeDamage (nodes: readonly string[], groups: string): string {
  return `the store of ${nodes.join(', ')} is damaged, and no running replica can repair ` +
    `${groups}. Restore a backup, or accept the loss with millpond node --salvage or ` +
    `millpond forget ${nodes[0]}`
}

function lastResort (condition: string): string {
  return `Only if ${condition}, run millpond forget: data that no other node has is then lost`
}

function namesOf (stores: readonly NodeStore[]): string {
  return [...new Set(stores.map(({ node }) => node))].join(', ')
}

/*
 * The nodes of a zone restart one by one. The first would take all placement groups of its zone,
 * and fully fetch those that the next one has on its disk (SPEC R41). So a node with a zone or host
 * that has started from its store waits before it fetches a group that is new to it.
 *
 * Invariants:
 * - A group waits only if it has the configured number of in-sync replicas.
 * - It waits at most for the failure timeout, counted from when this node joins.
 */

class RestartGrace {
  readonly #context: CacheContext
  readonly #peers: Pick<CachePeers, 'inSyncAt'>
  #isRestart = false
  /** On the monotonic clock. */
  #untilMs: number | undefined

  constructor (context: CacheContext, peers: Pick<CachePeers, 'inSyncAt'>) {
    this.#context = context
    this.#peers = peers
  }

  /** Call this if the store had data at the start. */
  restored (): void {
    this.#isRestart = hasLocality(this.#context.self)
  }

  /** Call this whenever placement is computed. The first call starts the wait. */
  placed (): void {
    if (!this.#isRestart) return
    const { ports, membership } = this.#context
    this.#untilMs ??= ports.clock.monotonicMs() + membership.pace.failureTimeoutMs
  }

  /** Whether the fetch of a group that began empty here should wait. */
  delays (group: number): boolean {
    const { ports, shape } = this.#context
    return this.#untilMs !== undefined && ports.clock.monotonicMs() < this.#untilMs &&
      this.#peers.inSyncAt(group).length >= shape.replicas
  }
}

/*
 * Resyncs after a partition: which replicas a stale placement group waits for, and what happens
 * when a wait ends (SPEC R19). There are two cases:
 *
 * - `met`: a replica has returned. This node was in sync and connected throughout. So if the
 *   replica leaves again before the resync, this node goes on with what it has.
 * - `missed`: this node itself was disconnected or stalled, and probably lacks writes. Only resyncs
 *   bring it in sync, and one of them must be with a replica that was in sync. That replica may
 *   have been away too. So every peer sends its roster, and none may list an absent store that this
 *   node did not know to be absent. If a wait ends in any other way, the group is left behind, and
 *   has to sync as after a restart (R20, R22).
 *
 * A group that has gone back to its owners skips the resync: they fetch from this node, which then
 * drops it. If a wait of such a group ends without a resync, it is left behind (SPEC R41).
 *
 * This state is kept for each group and not for each member, because members join, restart and
 * leave.
 */

export interface PendingResyncsParts {
  readonly peers: CachePeers
  readonly held: ReadonlyMap<number, HeldState>
  readonly tell: (group: number, event: GroupEvent) => void
  readonly isOwner: (group: number) => boolean
  readonly isWithItsOwners: (group: number) => boolean
  /** The ids of the absent stores that may have data of a group. */
  readonly missing: (group: number) => readonly string[]
}

export class PendingResyncs {
  readonly #context: CacheContext
  readonly #parts: PendingResyncsParts
  /** The peers that have sent their rosters since this node's outage. */
  readonly #sentRoster = new Set<string>()

  constructor (context: CacheContext, parts: PendingResyncsParts) {
    this.#context = context
    this.#parts = parts
  }

  get #groups (): number[] {
    return [...this.#parts.held.keys()].sort((a, b) => a - b)
  }

  /** This is read for every heartbeat of every peer, and is nearly always empty. */
  get #staleGroups (): number[] {
    const groups: number[] = []
    for (const [group, { phase }] of this.#parts.held) if (phase === 'stale') groups.push(group)
    return groups.sort((a, b) => a - b)
  }

  #stale (group: number): StaleState | undefined {
    const state = this.#parts.held.get(group)
    return state?.phase === 'stale' ? state : undefined
  }

  /**
   * Handles the first heartbeat of a peer after a silence longer than the failure timeout. In
   * groups that both nodes hold, the peer may have accepted writes that this node lacks.
   *
   * A ready node also waits for a peer that is not in sync, if that peer has published writes in
   * this incarnation, or went on without this node in its previous one. That wait is limited to the
   * failure timeout.
   */
  met (peer: Member): void {
    const { peers, isOwner } = this.#parts
    const { ports: { clock }, membership: { pace }, store } = this.#context
    const wentOn = wentOnWithout(peers.cacheOf(peer) ?? {}, store.id)
    for (const group of this.#groups) {
      const theirs = peers.groupAt(peer, group)
      const { outage, apart } = this.#stale(group) ?? {}
      if (theirs === undefined) {
        if (outage !== undefined && isOwner(group) && !this.#sentRoster.has(peer.id)) {
          apart?.set(peer.id, { untilMs: Infinity, has: 'nothing' })
        }
        continue
      }
      const wasInSync = theirs.phase === 'stale' || isInSync(theirs.phase)
      const isAwaited = outage !== undefined || apart?.has(peer.id) === true
      if (!wasInSync && !isAwaited && theirs.sequence === 0 && !wentOn) continue
      const untilMs = wasInSync ? Infinity : clock.monotonicMs() + pace.failureTimeoutMs
      this.#cutOff(group)?.apart.set(peer.id, { untilMs, has: wasInSync ? 'a proof' : 'anything' })
    }
  }

  /**
   * Handles a peer that has not been seen since this node's outage. It may have any group, whatever
   * it last reported.
   */
  missed (peer: Member): void {
    const { peers, isOwner, missing } = this.#parts
    this.#sentRoster.clear()
    if (peers.cacheOf(peer) === undefined) return
    for (const group of this.#groups) {
      if (peers.groupAt(peer, group) === undefined && !isOwner(group)) continue
      const state = this.#cutOff(group)
      if (state === undefined) continue
      state.apart.set(peer.id, { untilMs: Infinity, has: 'anything' })
      state.outage = { missing: state.outage?.missing ?? missing(group), hasInSyncSource: false }
    }
  }

  #cutOff (group: number): StaleState | undefined {
    this.#parts.tell(group, 'cut-off')
    return this.#stale(group)
  }

  /**
   * For each awaited replica, the groups that must be resynced with it before they are ready.
   * @param busy replicas with a request in progress. They are left out, and their waits do not
   *   expire
   */
  apart (busy: ReadonlyMap<string, unknown>): Map<string, number[]> {
    const apart = new Map<string, number[]>()
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const group of this.#staleGroups) {
      if (this.skipsResync(group)) continue
      for (const [peer, { untilMs }] of [...this.#stale(group)?.apart ?? []]) {
        if (busy.has(peer)) continue
        if (nowMs >= untilMs && !this.#hasNoOtherWay(group)) this.#abandonWait(group, peer)
      }
      for (const peer of this.#stale(group)?.apart.keys() ?? []) {
        if (!busy.has(peer)) apart.set(peer, [...apart.get(peer) ?? [], group])
      }
    }
    return apart
  }

  /** Whether a stale group should skip its resync for now. If so, that is recorded in its state. */
  skipsResync (group: number): boolean {
    const { isOwner, isWithItsOwners } = this.#parts
    const state = this.#stale(group)
    if (state === undefined || isOwner(group) || !isWithItsOwners(group)) return false
    return state.hasSkippedResync = true
  }

  /**
   * Whether giving up the wait gains nothing: the group would have to fetch from this same replica,
   * and from all others again.
   */
  #hasNoOtherWay (group: number): boolean {
    return this.#stale(group)?.outage !== undefined &&
      this.#parts.peers.inSyncAt(group).length === 0
  }

  /** Whether this node needs the peer's roster before a resync of these groups counts. */
  needsRoster (peer: string, groups: readonly number[]): boolean {
    return !this.#sentRoster.has(peer) &&
      groups.some(group => this.#stale(group)?.outage !== undefined)
  }

  /** Records that the peer's roster has been merged here. */
  told (peer: string): void {
    this.#sentRoster.add(peer)
    for (const group of this.#staleGroups) {
      if (this.#stale(group)?.apart.get(peer)?.has === 'nothing') this.#release(group, peer)
    }
  }

  /** The given groups that still wait for the peer. */
  waitingFor (peer: string, groups: readonly number[]): number[] {
    return groups.filter(group => this.#stale(group)?.apart.has(peer) === true)
  }

  /** The replicas that a group waits for, and that may have data of it. */
  awaitedIn (group: number): string[] {
    return [...this.#stale(group)?.apart ?? []].filter(([, { has }]) => has !== 'nothing')
      .map(([peer]) => peer)
  }

  /** Records that this node has fetched all that the peer had of the group. */
  exchanged (group: number, peer: string): void {
    const { outage, apart } = this.#stale(group) ?? {}
    if (outage !== undefined && apart?.get(peer)?.has === 'a proof') outage.hasInSyncSource = true
    this.#release(group, peer)
  }

  /**
   * Handles a peer's heartbeat. If it does not list a group, the peer has handed all of it over to
   * the owners.
   */
  heard (peer: Member): void {
    const { peers, isOwner } = this.#parts
    for (const group of this.#staleGroups) {
      const wait = this.#stale(group)?.apart.get(peer.id)
      if (wait === undefined) continue
      if (isOwner(group) && peers.groupAt(peer, group) === undefined) {
        wait.has = 'nothing'
        if (!this.needsRoster(peer.id, [group])) this.#release(group, peer.id)
      } else if (wait.has === 'nothing') wait.has = 'anything'
    }
  }

  /**
   * Ends the waits for a peer that is silent, has said goodbye or was replaced. No resync will
   * happen.
   */
  left (peer: string): void {
    this.#sentRoster.delete(peer)
    for (const group of this.#staleGroups) this.#abandonWait(group, peer)
  }

  /**
   * Stops waiting for the peer, and goes on with the local data. There are two cases. The network
   * was lost again before the peer was seen, and `missed` will handle it later. Or the peer has
   * returned without the cache, and the wait would never end.
   */
  goOnWithout (peer: string): void {
    for (const group of this.#staleGroups) {
      if (!this.#endsLastWait(group, peer)) continue
      const isLacking = this.#stale(group)?.hasSkippedResync === true ||
        this.#hasNewlyAbsentStore(group)
      this.#end(group, isLacking ? 'left-behind' : 'proven')
    }
  }

  #abandonWait (group: number, peer: string): void {
    const state = this.#stale(group)
    const isInDoubt = state?.outage !== undefined || state?.hasSkippedResync === true
    if (isInDoubt && state.apart.has(peer)) this.#end(group, 'left-behind')
    else this.#release(group, peer)
  }

  /** Ends the wait for a peer that has nothing more to contribute to the group. */
  #release (group: number, peer: string): void {
    if (!this.#endsLastWait(group, peer)) return
    const isLacking = this.#stale(group)?.outage?.hasInSyncSource === false ||
      this.#hasNewlyAbsentStore(group)
    this.#end(group, isLacking ? 'left-behind' : 'proven')
  }

  /**
   * Whether a store of the group is absent that was not known to be absent when the outage ended.
   */
  #hasNewlyAbsentStore (group: number): boolean {
    const known = this.#stale(group)?.outage?.missing
    return known !== undefined && this.#parts.missing(group).some(id => !known.includes(id))
  }

  /** Ends the wait for a peer. @returns whether it was the last one that the group waited for */
  #endsLastWait (group: number, peer: string): boolean {
    const apart = this.#stale(group)?.apart
    return apart?.delete(peer) === true && apart.size === 0
  }

  #end (group: number, event: 'proven' | 'left-behind'): void {
    const { tell, isOwner } = this.#parts
    tell(group, event)
    if (!isOwner(group)) tell(group, 'disowned')
  }
}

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
   * Applies an event to a group, by the transition table in replication/membership/phases.ts, and
   * announces a change of phase.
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
    return describeDamage(
      [...nodes],
      `${groups.length} of ${shape.groups} placement groups of ${cache}`
    )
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
    for (const state of this.#held.values()) {
      if (state.phase === 'syncing') state.allDiscovered = false
    }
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
