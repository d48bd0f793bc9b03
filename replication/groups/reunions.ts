/**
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
import type { CacheContext } from '../contexts.js'
import { wentOnWithout, type Member } from '../membership/heartbeat.js'
import { isInSync } from '../membership/phase-names.js'
import type { CachePeers } from './cache-peers.js'
import type { GroupEvent, HeldState, StaleState } from './phases.js'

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
    return !this.#sentRoster.has(peer) && groups.some(group => this.#stale(group)?.outage !== undefined)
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
      const isLacking = this.#stale(group)?.hasSkippedResync === true || this.#hasNewlyAbsentStore(group)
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
    const isLacking = this.#stale(group)?.outage?.hasInSyncSource === false || this.#hasNewlyAbsentStore(group)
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
