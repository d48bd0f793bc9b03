/**
 * Reacts to the heartbeats and departures of other members. It adopts a changed number of replicas,
 * recomputes placement, advances the groups that are arriving or leaving, and starts the repair of
 * replicas that differ.
 */
import { ConfigError } from '../../engine/errors.js'
import { isSameTopology } from '../../engine/topology/topology.js'
import type { StoredSetting } from '../../storage/store.js'
import type { BackListener, CacheContext, HeartbeatListener } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { conflictBetween, hasNewerReplicas,
  type ReplicaRevision } from '../membership/cache-config.js'
import type { LeaveReason } from '../membership/failure-detector.js'
import type { Member } from '../membership/heartbeat.js'
import { DRAINED_WEIGHT, isSamePlace, type Place } from '../membership/placement.js'
import type { HeartbeatComparison } from '../repair/repair-scheduler.js'
import type { GroupMoves } from './group-moves.js'
import type { RosterWatch } from './roster-watch.js'

export interface MemberWatchParts {
  readonly peers: CachePeers
  readonly held: HeldGroups
  readonly moves: GroupMoves
  readonly comparison: HeartbeatComparison
  /** Components with per-peer state, which is dropped when the peer leaves. */
  readonly remembering: ReadonlyArray<{ forgetPeer(id: string, hadDisk: boolean): void }>
  readonly watch: Pick<RosterWatch, 'onHeartbeat' | 'saidGoodbye' | 'start' | 'join'>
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
    this.#parts.watch.join()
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
      watch.onHeartbeat(member)
      if (joined) held.precomputePlacement()
    }
    if (this.#state !== 'running') return
    // The peer may now be ready, or ahead of this node, so this process may read from it next.
    if (wasAway || held.all.some(group => held.isHandingOver(group))) flush()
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
    watch.onHeartbeat(member) // before any goodbye: the peer may have handed its groups over
    held.onHeartbeat(member)
    if (wasAway) held.peerReturned(member)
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
      if (how === 'back') held.outageEnded(member)
      else if (how === 'gone') held.leftInOutage(member)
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

/*
 * Changes the number of replicas of a running cache (SPEC R46). The number and its revision form a
 * last-writer-wins register, which heartbeats carry and stores keep. So it is enough to ask one
 * node, and a node that was offline follows at the first heartbeat of any other.
 *
 *   configured (no revision) --changed here, or a later revision received or stored--> revised
 *
 * Invariants:
 * - `replicas` in the cache config is changed in place, and only by this class.
 * - No revision is accepted from a node with different shards or placement groups.
 */

export class ReplicaChanges {
  readonly #context: CacheContext
  readonly #kept: StoredSetting
  readonly #onChanged: () => void
  /** Undefined until the node has joined, so that a rejected node leaves its store unchanged. */
  #isSaved: boolean | undefined

  /** Create it before the other heartbeat listeners, because they use the updated number. */
  constructor (context: CacheContext, kept: StoredSetting, onChanged: () => void) {
    this.#context = context
    this.#kept = kept
    this.#onChanged = onChanged
    context.membership.onHeartbeat(member => this.#onHeartbeat(member))
  }

  /** @throws StoreError */
  load (): void {
    const [replicas = 0, revision = 0] = (this.#kept.read() ?? '').split(' ').map(Number)
    if (Number.isSafeInteger(revision)) this.#adopt({ replicas, revision })
  }

  /** The node has joined. */
  start (): void {
    this.#isSaved = this.#context.shape.revision === undefined
    this.#save()
  }

  /** @throws ConfigError, StoreError; nothing has changed then */
  change (replicas: number): void {
    const { shape, membership } = this.#context
    this.#assertPossible(replicas)
    // Two nodes may make changes concurrently. The revision is a timestamp, so the later one wins.
    const revision = Math.max((shape.revision ?? 0) + 1, Math.floor(membership.time.nowMs()))
    this.#kept.write(`${replicas} ${revision}`)
    this.#adopt({ replicas, revision })
  }

  #assertPossible (replicas: number): void {
    const { cache, shape, self, limits, membership } = this.#context
    const others = [...membership.members.values()].filter(({ caches }) => cache in caches)
    const takers = [self, ...others].filter(({ weight = 1 }) => weight > DRAINED_WEIGHT).length
    if (!this.#isInRange(replicas)) {
      throw new ConfigError(
        `replicas must be a number from 1 to ${limits.maxReplicas}, got ${replicas}`
      )
    }
    // Writes that wait for a majority, or for all, would begin to fail.
    if (replicas > shape.replicas && replicas > takers) {
      throw new ConfigError(
        `${replicas} replicas of ${cache} need as many nodes that are not drained, but ` +
          `${self.id} knows only ${takers}. Start more nodes first`
      )
    }
  }

  #isInRange (replicas: number): boolean {
    return Number.isInteger(replicas) && replicas >= 1 &&
      replicas <= this.#context.limits.maxReplicas
  }

  #onHeartbeat ({ caches: { [this.#context.cache]: theirs } }: Member): void {
    if (theirs !== undefined && isSameTopology(theirs, this.#context.shape)) this.#adopt(theirs)
    this.#save()
  }

  #adopt (received: ReplicaRevision): void {
    const { cache, shape, membership, onEvent } = this.#context
    if (!hasNewerReplicas(received, shape) || !this.#isInRange(received.replicas)) return
    const { replicas, revision } = received
    const before = shape.replicas
    Object.assign(shape, { replicas, revision })
    this.#isSaved &&= false
    this.#save()
    membership.selfChanged()
    if (replicas === before) return
    onEvent({ type: 'replicas-changed', cache, replicas, before })
    this.#onChanged()
  }

  #save (): void {
    if (this.#isSaved !== false) return
    const { replicas, revision } = this.#context.shape
    try {
      this.#kept.write(`${replicas} ${revision}`)
      this.#isSaved = true
    } catch {
      // A failing store is reported at its next commit. The next heartbeat tries again.
    }
  }
}
