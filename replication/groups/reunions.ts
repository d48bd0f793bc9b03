/**
 * The holders that a stale placement group waits for, and what becomes of it when a wait ends
 * (SPEC R19).
 *
 *   met      A holder is heard again. This node was proven, and had the network all the time. So
 *            it goes on with what it has where the holder goes before the exchange.
 *   missed   This node was away itself, and is likely to lack something. Only exchanges prove it,
 *            and one of them must be with a holder that has been proven. That one may have been
 *            away as well: it must know of no absent store that is news here. Any other end of a
 *            wait leaves the group behind: it needs a proof as after a restart (R20, R22).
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
  /** The ids of the stores that may have something of a group, and are not there. */
  readonly missing: (group: number) => readonly string[]
}

export class Reunions {
  readonly #context: CacheContext
  readonly #parts: ReunionsParts

  constructor (context: CacheContext, parts: ReunionsParts) {
    this.#context = context
    this.#parts = parts
  }

  get #groups (): number[] {
    return [...this.#parts.held.keys()].sort((a, b) => a - b)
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
    const { peers } = this.#parts
    const { ports: { clock }, membership: { pace }, store } = this.#context
    const wentOn = wentOnWithout(peers.cacheOf(peer) ?? {}, store.id)
    for (const group of this.#groups) {
      const theirs = peers.groupAt(peer, group)
      if (theirs === undefined) continue
      const { phase, sequence } = theirs
      const wasProven = phase === 'stale' || isProven(phase)
      const isAwaited = this.#stale(group)?.apart.has(peer.id) === true
      if (!wasProven && !isAwaited && sequence === 0 && !wentOn) continue
      const untilMs = wasProven ? Infinity : clock.monotonicMs() + pace.failureTimeoutMs
      this.#cutOff(group)?.apart.set(peer.id, { untilMs, wasProven })
    }
  }

  /** This node was away. A peer not heard since may have all groups, whatever it said last. */
  missed (peer: Member): void {
    const { peers, isOwner, missing } = this.#parts
    if (peers.cacheOf(peer) === undefined) return
    for (const group of this.#groups) {
      if (peers.groupAt(peer, group) === undefined && !isOwner(group)) continue
      const state = this.#cutOff(group)
      if (state === undefined) continue
      state.apart.set(peer.id, { untilMs: Infinity, wasProven: false })
      state.outage = { missing: state.outage?.missing ?? missing(group), isVouchedFor: false }
    }
  }

  #cutOff (group: number): StaleState | undefined {
    this.#parts.tell(group, 'cut-off')
    return this.#stale(group)
  }

  /** By holder that is waited for: the groups to exchange with it before they are ready. */
  apart (): Map<string, number[]> {
    const apart = new Map<string, number[]>()
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const group of this.#groups) {
      for (const [peer, { untilMs }] of [...this.#stale(group)?.apart ?? []]) {
        if (nowMs >= untilMs && !this.#hasNoOtherWay(group)) this.#lose(group, peer)
      }
      for (const peer of this.#stale(group)?.apart.keys() ?? []) {
        apart.set(peer, [...apart.get(peer) ?? [], group])
      }
    }
    return apart
  }

  /** Left behind, the group would have to fetch from this very holder, and from all others anew. */
  #hasNoOtherWay (group: number): boolean {
    return this.#stale(group)?.outage !== undefined &&
      this.#parts.peers.provenAt(group).length === 0
  }

  /** Whether the peer may vouch for the group: its roster is to be learned before the exchange. */
  mayVouch (group: number, peer: string): boolean {
    const state = this.#stale(group)
    return state?.outage !== undefined && state.apart.get(peer)?.wasProven === true
  }

  /** All that the peer had of the group is here. */
  exchanged (group: number, peer: string): void {
    const outage = this.#stale(group)?.outage
    if (outage !== undefined && this.mayVouch(group, peer)) outage.isVouchedFor = true
    this.#release(group, peer)
  }

  /** A group that a peer's heartbeat does not name is with the owners: they had all of it. */
  heard (peer: Member): void {
    const { peers, isOwner } = this.#parts
    for (const group of this.#groups) {
      if (isOwner(group) && peers.groupAt(peer, group) === undefined) this.#release(group, peer.id)
    }
  }

  /** The peer is silent, has said goodbye, or has ended: there will be no exchange with it. */
  left (peer: string): void {
    for (const group of this.#groups) this.#lose(group, peer)
  }

  /**
   * The network is away again before the peer was heard. This node goes on with what it has, as in
   * any cut, and misses the peer again when the network is back.
   */
  alone (peer: string): void {
    for (const group of this.#groups) {
      if (this.#endsLastWait(group, peer)) this.#end(group, 'proven')
    }
  }

  #lose (group: number, peer: string): void {
    const state = this.#stale(group)
    if (state?.outage !== undefined && state.apart.has(peer)) this.#end(group, 'left-behind')
    else this.#release(group, peer)
  }

  /** Nothing more is to be learned of the group from this peer. */
  #release (group: number, peer: string): void {
    if (!this.#endsLastWait(group, peer)) return
    const outage = this.#stale(group)?.outage
    const isProved = outage === undefined ||
      (outage.isVouchedFor && this.#parts.missing(group).every(id => outage.missing.includes(id)))
    this.#end(group, isProved ? 'proven' : 'left-behind')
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
