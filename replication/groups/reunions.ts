/**
 * The holders that a stale placement group waits for, and what becomes of it when a wait ends
 * (SPEC R19).
 *
 *   met      A holder is heard again. This node was proven, and had the network all the time. So
 *            it goes on with what it has where the holder goes before the exchange.
 *   missed   This node was away itself, or stood still, and is likely to lack something. Only
 *            exchanges prove it, and one of them must be with a holder that has been proven. That
 *            one may have been away as well. So every peer tells its roster, and none may know of
 *            an absent store that is news here. Any other end of a wait leaves the group behind: it
 *            needs a proof as after a restart (R20, R22).
 *
 * A group that has gone back to its owners is passed over: they fetch from here, and then it is
 * given up. If a wait of such a group ends without an exchange, it is left behind (SPEC R41).
 *
 * The doubt belongs to the group and not to a member: members join, start again and say goodbye.
 */
import type { CacheContext } from '../contexts.js'
import { wentOnWithout, type Member } from '../membership/heartbeat.js'
import { isProven } from '../membership/phase-names.js'
import type { CachePeers } from './cache-peers.js'
import type { GroupEvent, HeldState, StaleState } from './phases.js'

export interface ReunionsParts {
  readonly peers: CachePeers
  readonly held: ReadonlyMap<number, HeldState>
  readonly tell: (group: number, event: GroupEvent) => void
  readonly isOwner: (group: number) => boolean
  readonly isWithItsOwners: (group: number) => boolean
  /** The ids of the stores that may have something of a group, and are not there. */
  readonly missing: (group: number) => readonly string[]
}

export class Reunions {
  readonly #context: CacheContext
  readonly #parts: ReunionsParts
  /** The peers that have told their rosters since this node was away. */
  readonly #told = new Set<string>()

  constructor (context: CacheContext, parts: ReunionsParts) {
    this.#context = context
    this.#parts = parts
  }

  get #groups (): number[] {
    return [...this.#parts.held.keys()].sort((a, b) => a - b)
  }

  /** Asked at each heartbeat of each peer, and nearly always empty. */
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
   * A peer was heard again for the first time in longer than the failure timeout. In groups that
   * both hold it may have taken what is lacking here. A ready node waits for the exchange also
   * where the peer is not proven, and has published something in this life, or went on without this
   * node in its last one; but not for longer than the failure timeout.
   */
  met (peer: Member): void {
    const { peers, isOwner } = this.#parts
    const { ports: { clock }, membership: { pace }, store } = this.#context
    const wentOn = wentOnWithout(peers.cacheOf(peer) ?? {}, store.id)
    for (const group of this.#groups) {
      const theirs = peers.groupAt(peer, group)
      const { outage, apart } = this.#stale(group) ?? {}
      if (theirs === undefined) {
        if (outage !== undefined && isOwner(group) && !this.#told.has(peer.id)) {
          apart?.set(peer.id, { untilMs: Infinity, has: 'nothing' })
        }
        continue
      }
      const wasProven = theirs.phase === 'stale' || isProven(theirs.phase)
      const isAwaited = outage !== undefined || apart?.has(peer.id) === true
      if (!wasProven && !isAwaited && theirs.sequence === 0 && !wentOn) continue
      const untilMs = wasProven ? Infinity : clock.monotonicMs() + pace.failureTimeoutMs
      this.#cutOff(group)?.apart.set(peer.id, { untilMs, has: wasProven ? 'a proof' : 'anything' })
    }
  }

  /** This node was away. A peer not heard since may have all groups, whatever it said last. */
  missed (peer: Member): void {
    const { peers, isOwner, missing } = this.#parts
    this.#told.clear()
    if (peers.cacheOf(peer) === undefined) return
    for (const group of this.#groups) {
      if (peers.groupAt(peer, group) === undefined && !isOwner(group)) continue
      const state = this.#cutOff(group)
      if (state === undefined) continue
      state.apart.set(peer.id, { untilMs: Infinity, has: 'anything' })
      state.outage = { missing: state.outage?.missing ?? missing(group), isVouchedFor: false }
    }
  }

  #cutOff (group: number): StaleState | undefined {
    this.#parts.tell(group, 'cut-off')
    return this.#stale(group)
  }

  /**
   * By holder that is waited for: the groups to exchange with it before they are ready.
   * @param busy holders that are being asked. They are left out, and their time does not run out
   */
  apart (busy: ReadonlyMap<string, unknown>): Map<string, number[]> {
    const apart = new Map<string, number[]>()
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const group of this.#staleGroups) {
      if (this.passesOver(group)) continue
      for (const [peer, { untilMs }] of [...this.#stale(group)?.apart ?? []]) {
        if (busy.has(peer)) continue
        if (nowMs >= untilMs && !this.#hasNoOtherWay(group)) this.#lose(group, peer)
      }
      for (const peer of this.#stale(group)?.apart.keys() ?? []) {
        if (!busy.has(peer)) apart.set(peer, [...apart.get(peer) ?? [], group])
      }
    }
    return apart
  }

  /** Whether a stale group is not to be fetched now. The group remembers a yes. */
  passesOver (group: number): boolean {
    const { isOwner, isWithItsOwners } = this.#parts
    const state = this.#stale(group)
    if (state === undefined || isOwner(group) || !isWithItsOwners(group)) return false
    return state.isPassedOver = true
  }

  /** Left behind, the group would have to fetch from this very holder, and from all others anew. */
  #hasNoOtherWay (group: number): boolean {
    return this.#stale(group)?.outage !== undefined &&
      this.#parts.peers.provenAt(group).length === 0
  }

  /** Whether the peer has to tell its roster before anything else counts for these groups. */
  needsRoster (peer: string, groups: readonly number[]): boolean {
    return !this.#told.has(peer) && groups.some(group => this.#stale(group)?.outage !== undefined)
  }

  /** The roster of the peer is known here. */
  told (peer: string): void {
    this.#told.add(peer)
    for (const group of this.#staleGroups) {
      if (this.#stale(group)?.apart.get(peer)?.has === 'nothing') this.#release(group, peer)
    }
  }

  /** Those of the groups that still wait for the peer. */
  waitingFor (peer: string, groups: readonly number[]): number[] {
    return groups.filter(group => this.#stale(group)?.apart.has(peer) === true)
  }

  /** The holders that a group waits for, and that may have something of it. */
  awaitedIn (group: number): string[] {
    return [...this.#stale(group)?.apart ?? []].filter(([, { has }]) => has !== 'nothing')
      .map(([peer]) => peer)
  }

  /** All that the peer had of the group is here. */
  exchanged (group: number, peer: string): void {
    const { outage, apart } = this.#stale(group) ?? {}
    if (outage !== undefined && apart?.get(peer)?.has === 'a proof') outage.isVouchedFor = true
    this.#release(group, peer)
  }

  /** A group that a peer's heartbeat does not name is with the owners: they had all of it. */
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

  /** The peer is silent, has said goodbye, or has ended: there will be no exchange with it. */
  left (peer: string): void {
    this.#told.delete(peer)
    for (const group of this.#staleGroups) this.#lose(group, peer)
  }

  /**
   * This node goes on with what it has. Either the network is away again before the peer was heard,
   * which is then missed anew; or the peer is back without the cache, and no time would end a wait.
   */
  goOnWithout (peer: string): void {
    for (const group of this.#staleGroups) {
      if (!this.#endsLastWait(group, peer)) continue
      const isLacking = this.#stale(group)?.isPassedOver === true || this.#hasNews(group)
      this.#end(group, isLacking ? 'left-behind' : 'proven')
    }
  }

  #lose (group: number, peer: string): void {
    const state = this.#stale(group)
    const isInDoubt = state?.outage !== undefined || state?.isPassedOver === true
    if (isInDoubt && state.apart.has(peer)) this.#end(group, 'left-behind')
    else this.#release(group, peer)
  }

  /** Nothing more is to be learned of the group from this peer. */
  #release (group: number, peer: string): void {
    if (!this.#endsLastWait(group, peer)) return
    const isLacking = this.#stale(group)?.outage?.isVouchedFor === false || this.#hasNews(group)
    this.#end(group, isLacking ? 'left-behind' : 'proven')
  }

  /** Whether a store of the group is absent of which that was not known when this node was back. */
  #hasNews (group: number): boolean {
    const known = this.#stale(group)?.outage?.missing
    return known !== undefined && this.#parts.missing(group).some(id => !known.includes(id))
  }

  /** Ends the wait for a peer. @returns whether that was the last one of the group */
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
