/**
 * Hears the heartbeats and departures of other members, and sets in motion what follows from them:
 * placement is computed anew, groups that are on their way in or out move on, and replicas that
 * differ are repaired.
 */
import type { BackListener, BeatListener, CacheContext } from '../contexts.js'
import { conflictBetween } from '../membership/cache-shape.js'
import type { Member } from '../membership/heartbeat.js'
import type { LeftFor } from '../membership/members.js'
import { isSamePlace, type Place } from '../membership/placement.js'
import type { BeatComparison } from '../repair/beat-comparison.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { GroupMoves } from './group-moves.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { RosterWatch } from './roster-watch.js'

export interface MemberWatchParts {
  readonly peers: CachePeers
  readonly held: HeldGroups
  readonly moves: GroupMoves
  readonly comparison: BeatComparison
  /** These remember something of each peer, and forget it once the peer has left. */
  readonly remembering: ReadonlyArray<{ forgetPeer(id: string, hadDisk: boolean): void }>
  readonly watch: Pick<RosterWatch, 'heard' | 'saidGoodbye' | 'start' | 'takePart'>
  /** Publishes what is buffered. */
  readonly flush: () => void
}

export class MemberWatch {
  readonly #context: CacheContext
  readonly #parts: MemberWatchParts
  /** Each member as it was heard last. */
  readonly #places = new Map<string, Place>()
  #state: 'loading' | 'running' | 'closed' = 'loading'

  constructor (context: CacheContext, parts: MemberWatchParts) {
    this.#context = context
    this.#parts = parts
    context.membership.onBeat((member, contact) => this.#heard(member, contact))
    context.membership.onLeft((member, why) => this.#left(member, why))
    context.membership.onBack((members, how) => this.#wereLost(members, how))
  }

  /** Takes part from now on: before it, the shards are still being read from the store. */
  start (): void {
    this.#state = 'running'
    this.#parts.watch.start()
    this.placeGroups()
    this.#parts.watch.takePart()
  }

  /** Computes placement anew, and starts what follows; call it when members may have changed. */
  placeGroups (): void {
    if (this.#state !== 'running') return
    const { held, flush, moves } = this.#parts
    held.reconcile()
    flush() // this program may read at other holders from now on
    moves.step()
  }

  #heard (member: Member, { joined, wasAway }: Parameters<BeatListener>[1]): void {
    const { peers, held, moves, comparison, watch, flush } = this.#parts
    if (this.#state === 'loading' && peers.cacheOf(member) !== undefined) {
      watch.heard(member)
      if (joined) held.foresee()
    }
    if (this.#state !== 'running') return
    // It may be ready from now on, or know better than this node: this program asks it next.
    if (wasAway || held.all.some(group => held.isGoing(group))) flush()
    if (peers.cacheOf(member) === undefined) {
      if (joined) {
        this.#reportConflict(member)
        this.placeGroups() // its last life may have run the cache
        held.reunions.goOnWithout(member.id)
      }
      return
    }
    const isOther = !isSamePlace(this.#places.get(member.id), member)
    this.#places.set(member.id, member)
    if (joined || isOther) this.placeGroups()
    watch.heard(member) // before a goodbye that follows: it may have handed its groups over
    held.heard(member)
    if (wasAway) held.met(member)
    comparison.heard(member)
    moves.step()
  }

  /**
   * The network was away, and these members may have gone on without this node. It is asked by
   * others before it hears them, so it counts as cut off from them at once. Alone again, it goes on
   * with what it has.
   */
  #wereLost (members: readonly Member[], how: Parameters<BackListener>[1]): void {
    const { held, flush, moves, peers } = this.#parts
    if (this.#state !== 'running') return
    flush()
    for (const member of members) {
      if (how === 'back') held.missed(member)
      else if (how === 'gone') held.leftBehind(member)
      else held.reunions.goOnWithout(member.id)
    }
    // No heartbeat of others will cause the next step.
    if (how !== 'back' && peers.all().length === 0) moves.step()
  }

  #reportConflict ({ id, caches }: Member): void {
    const { cache, shape, onEvent } = this.#context
    const theirs = caches[cache]
    if (theirs === undefined) return
    onEvent({ type: 'config-conflict', cache, node: id, detail: conflictBetween(shape, theirs) })
  }

  #left (member: Member, why: LeftFor): void {
    const { held, peers, remembering, watch } = this.#parts
    const { id } = member
    if (why === 'goodbye') watch.saidGoodbye(member)
    if (this.#state !== 'running') return
    held.lostContact(member)
    const hadDisk = peers.cacheOf(member)?.store.durable === true
    for (const each of remembering) each.forgetPeer(id, hadDisk)
    this.#places.delete(id)
    // Before held.left: otherwise this node would look ready for a moment, until it gets the groups
    // of the one that left. Where the node is back at once, others would fetch all its groups only
    // to drop them.
    if (why !== 'replaced') this.placeGroups()
    // One that was lost with the network may only be late.
    if (!this.#context.membership.isAwaited(id)) held.left(id)
  }

  close (): void {
    this.#state = 'closed'
  }
}
