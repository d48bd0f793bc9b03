/**
 * Hears the heartbeats and departures of other members, and sets in motion what follows from them:
 * placement is computed again, groups that are on their way in or out move on, and replicas that
 * differ are repaired.
 */
import type { BackListener, HeartbeatListener, CacheContext } from '../contexts.js'
import { conflictBetween } from '../membership/cache-shape.js'
import type { Member } from '../membership/heartbeat.js'
import type { LeaveReason } from '../membership/members.js'
import { isSamePlace, type Place } from '../membership/placement.js'
import type { HeartbeatComparison } from '../repair/beat-comparison.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { GroupMoves } from './group-moves.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { RosterWatch } from './roster-watch.js'

export interface MemberWatchParts {
  readonly peers: CachePeers
  readonly held: HeldGroups
  readonly moves: GroupMoves
  readonly comparison: HeartbeatComparison
  /** Components with per-peer state, which is dropped when the peer leaves. */
  readonly remembering: ReadonlyArray<{ forgetPeer(id: string, hadDisk: boolean): void }>
  readonly watch: Pick<RosterWatch, 'heard' | 'saidGoodbye' | 'start' | 'takePart'>
  /** Publishes what is buffered. */
  readonly flush: () => void
}

export class MemberWatch {
  readonly #context: CacheContext
  readonly #parts: MemberWatchParts
  /** The placement settings of each member, from its last heartbeat. */
  readonly #places = new Map<string, Place>()
  #state: 'loading' | 'running' | 'closed' = 'loading'

  constructor (context: CacheContext, parts: MemberWatchParts) {
    this.#context = context
    this.#parts = parts
    context.membership.onHeartbeat((member, contact) => this.#onHeartbeat(member, contact))
    context.membership.onLeft((member, why) => this.#onLeft(member, why))
    context.membership.onBack((members, how) => this.#onOutageEnd(members, how))
  }

  /** Starts reacting to peers. Until then the shards are still being read from the store. */
  start (): void {
    this.#state = 'running'
    this.#parts.watch.start()
    this.placeGroups()
    this.#parts.watch.takePart()
  }

  /**
   * Recomputes placement and starts the resulting moves. Call it if the members may have changed.
   */
  placeGroups (): void {
    if (this.#state !== 'running') return
    const { held, flush, moves } = this.#parts
    held.reconcile()
    flush() // this process may read from other replicas from now on
    moves.step()
  }

  #onHeartbeat (member: Member, { joined, wasAway }: Parameters<HeartbeatListener>[1]): void {
    const { peers, held, moves, comparison, watch, flush } = this.#parts
    if (this.#state === 'loading' && peers.cacheOf(member) !== undefined) {
      watch.heard(member)
      if (joined) held.precomputePlacement()
    }
    if (this.#state !== 'running') return
    // The peer may now be ready, or ahead of this node, so this process may read from it next.
    if (wasAway || held.all.some(group => held.isGoing(group))) flush()
    if (peers.cacheOf(member) === undefined) {
      if (joined) {
        this.#reportConflict(member)
        this.placeGroups() // its previous incarnation may have run the cache
        held.resyncs.goOnWithout(member.id)
      }
      return
    }
    const isOther = !isSamePlace(this.#places.get(member.id), member)
    this.#places.set(member.id, member)
    if (joined || isOther) this.placeGroups()
    watch.heard(member) // before any goodbye: the peer may have handed its groups over
    held.heard(member)
    if (wasAway) held.met(member)
    comparison.heard(member)
    moves.step()
  }

  /**
   * The network was down, and these members may have gone on without this node. Requests can arrive
   * before their heartbeats do, so this node counts as partitioned from them at once. If it is
   * alone again, it continues with the data that it has.
   */
  #onOutageEnd (members: readonly Member[], how: Parameters<BackListener>[1]): void {
    const { held, flush, moves, peers } = this.#parts
    if (this.#state !== 'running') return
    flush()
    for (const member of members) {
      if (how === 'back') held.missed(member)
      else if (how === 'gone') held.leftBehind(member)
      else held.resyncs.goOnWithout(member.id)
    }
    // No peer heartbeat will trigger the next step.
    if (how !== 'back' && peers.all().length === 0) moves.step()
  }

  #reportConflict ({ id, caches }: Member): void {
    const { cache, shape, onEvent } = this.#context
    const theirs = caches[cache]
    if (theirs === undefined) return
    onEvent({ type: 'config-conflict', cache, node: id, detail: conflictBetween(shape, theirs) })
  }

  #onLeft (member: Member, why: LeaveReason): void {
    const { held, peers, remembering, watch } = this.#parts
    const { id } = member
    if (why === 'goodbye') watch.saidGoodbye(member)
    if (this.#state !== 'running') return
    held.lostContact(member)
    const hadDisk = peers.cacheOf(member)?.store.durable === true
    for (const each of remembering) each.forgetPeer(id, hadDisk)
    this.#places.delete(id)
    // This must precede held.left, or this node would look ready until it gets the groups of the
    // node that left. It is skipped for a node that has restarted at once, because others would
    // fetch all its groups only to drop them.
    if (why !== 'replaced') this.placeGroups()
    // A node that disappeared in a network outage may only be late.
    if (!this.#context.membership.isAwaited(id)) held.left(id)
  }

  close (): void {
    this.#state = 'closed'
  }
}
