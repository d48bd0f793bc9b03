/**
 * Records which replicas each stale placement group has to resync with (SPEC R19). readiness.ts
 * decides what follows when such a wait ends. A group becomes stale in one of two ways:
 *
 * - `peerReturned`: a replica is back, and this node was in sync and connected throughout.
 * - `outageEnded`: this node itself was disconnected or stalled. It then waits for every peer that
 *   may have the group, and needs the roster of each, because that peer may have been away too.
 *
 * This state is kept for each group and not for each member, because members join, restart and
 * leave.
 */
import type { CacheContext } from '../contexts.js'
import { wentOnWithout, type Member } from '../membership/heartbeat.js'
import { isInSync, type GroupEvent, type HeldState, type StaleState } from '../membership/phases.js'
import type { CachePeers } from './cache-peers.js'
import { nextStep, type StaleFacts, type WaitEnd } from './readiness.js'

interface PendingResyncsParts {
  readonly peers: CachePeers
  readonly held: ReadonlyMap<number, HeldState>
  readonly apply: (group: number, event: GroupEvent) => void
  readonly isOwner: (group: number) => boolean
  /** See StaleFacts. */
  readonly canHandOver: (group: number) => boolean
  /** The ids of the absent stores that may have data of a group. */
  readonly absentStores: (group: number) => readonly string[]
}

type PeerSet = Pick<ReadonlySet<string>, 'has'>

export class PendingResyncs {
  readonly #context: CacheContext
  readonly #parts: PendingResyncsParts
  /** The peers that have sent their rosters since this node's outage. */
  readonly #sentRoster = new Set<string>()

  constructor (context: CacheContext, parts: PendingResyncsParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * Handles the first heartbeat of a peer after a silence longer than the failure timeout. In
   * groups that both nodes hold, the peer may have accepted writes that this node lacks.
   *
   * A ready node also waits for a peer that is not in sync, if that peer has published writes in
   * this incarnation, or went on without this node in its previous one. That wait is limited to the
   * failure timeout.
   */
  peerReturned (peer: Member): void {
    const { peers, isOwner } = this.#parts
    const { ports: { clock }, membership: { pace }, store } = this.#context
    const wentOn = wentOnWithout(peers.cacheOf(peer) ?? {}, store.id)
    for (const group of this.#groups) {
      const theirs = peers.groupAt(peer, group)
      const { outage, awaited } = this.#stale(group) ?? {}
      if (theirs === undefined) {
        if (outage !== undefined && isOwner(group) && !this.#sentRoster.has(peer.id)) {
          awaited?.set(peer.id, { untilMs: Infinity, has: 'nothing' })
        }
        continue
      }
      const wasInSync = theirs.phase === 'stale' || isInSync(theirs.phase)
      const isAwaited = outage !== undefined || awaited?.has(peer.id) === true
      if (!wasInSync && !isAwaited && theirs.sequence === 0 && !wentOn) continue
      const untilMs = wasInSync ? Infinity : clock.monotonicMs() + pace.failureTimeoutMs
      this.#cutOff(group)?.awaited.set(peer.id, { untilMs, has: wasInSync ? 'all' : 'some' })
    }
  }

  /**
   * Handles a peer that has not been seen since this node's outage. It may have any group, whatever
   * it last reported.
   */
  outageEnded (peer: Member): void {
    const { peers, isOwner, absentStores } = this.#parts
    this.#sentRoster.clear()
    if (peers.cacheOf(peer) === undefined) return
    for (const group of this.#groups) {
      if (peers.groupAt(peer, group) === undefined && !isOwner(group)) continue
      const state = this.#cutOff(group)
      if (state === undefined) continue
      state.awaited.set(peer.id, { untilMs: Infinity, has: 'some' })
      state.outage = { absent: state.outage?.absent ?? absentStores(group), hasInSyncSource: false }
    }
  }

  /** If a heartbeat does not list a group, the peer has handed all of it over to the owners. */
  onHeartbeat (peer: Member): void {
    const { peers, isOwner } = this.#parts
    for (const group of this.#staleGroups) {
      const wait = this.#stale(group)?.awaited.get(peer.id)
      if (wait === undefined) continue
      if (isOwner(group) && peers.groupAt(peer, group) === undefined) {
        wait.has = 'nothing'
        if (!this.needsRoster(peer.id, [group])) this.#endWait(group, peer.id, 'resynced')
      } else if (wait.has === 'nothing') wait.has = 'some'
    }
  }

  /** Records that the peer's roster has been merged here. */
  rosterReceived (peer: string): void {
    this.#sentRoster.add(peer)
    for (const group of this.#staleGroups) {
      const wait = this.#stale(group)?.awaited.get(peer)
      if (wait?.has === 'nothing') this.#endWait(group, peer, 'resynced')
    }
  }

  /** Records that this node has fetched all that the peer had of the group. */
  resynced (group: number, peer: string): void {
    const { outage, awaited } = this.#stale(group) ?? {}
    if (outage !== undefined && awaited?.get(peer)?.has === 'all') outage.hasInSyncSource = true
    this.#endWait(group, peer, 'resynced')
  }

  /** Abandons the waits for a peer that is silent, has said goodbye or was replaced. */
  left (peer: string): void {
    this.#sentRoster.delete(peer)
    for (const group of this.#staleGroups) this.#endWait(group, peer, 'abandoned')
  }

  /** Waives the waits for a peer (see WaitEnd). */
  goOnWithout (peer: string): void {
    for (const group of this.#staleGroups) this.#endWait(group, peer, 'waived')
  }

  /**
   * Abandons the overdue waits.
   * @param busy the replicas that are being asked already
   * @returns for each other replica, the groups to resync with it
   */
  plan (busy: PeerSet): Map<string, number[]> {
    const due = new Map<string, number[]>()
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const group of this.#staleGroups) {
      const state = this.#stale(group)
      if (state === undefined) continue
      const step = nextStep(this.#factsOf(group, state, { busy, nowMs }))
      if (step.action === 'hand-over') state.hasSkippedResync = true
      if (step.action !== 'resync') continue
      for (const peer of step.overdue) this.#endWait(group, peer, 'abandoned')
      if (this.#stale(group) === undefined) continue
      for (const peer of step.from) due.getOrInsert(peer, []).push(group)
    }
    return due
  }

  /** Whether a stale group should fetch nothing for now. If so, that is recorded in its state. */
  skipsResync (group: number): boolean {
    const state = this.#stale(group)
    if (state === undefined || !this.#parts.canHandOver(group)) return false
    return state.hasSkippedResync = true
  }

  /** Whether this node needs the peer's roster before a resync of these groups counts. */
  needsRoster (peer: string, groups: readonly number[]): boolean {
    return !this.#sentRoster.has(peer) &&
      groups.some(group => this.#stale(group)?.outage !== undefined)
  }

  /** The given groups that still wait for the peer. */
  waitingFor (peer: string, groups: readonly number[]): number[] {
    return groups.filter(group => this.#stale(group)?.awaited.has(peer) === true)
  }

  /** The replicas that a group waits for, and that may have data of it. */
  awaitedIn (group: number): string[] {
    return [...this.#stale(group)?.awaited ?? []].filter(([, { has }]) => has !== 'nothing')
      .map(([peer]) => peer)
  }

  #endWait (group: number, peer: string, ended: WaitEnd): void {
    const { apply, isOwner } = this.#parts
    const state = this.#stale(group)
    if (state?.awaited.delete(peer) !== true) return
    const { action } = nextStep({ ...this.#factsOf(group, state), ended })
    if (action !== 'mark-in-sync' && action !== 'start-over') return
    apply(group, action === 'mark-in-sync' ? 'synced' : 'left-behind')
    if (!isOwner(group)) apply(group, 'disowned')
  }

  /** @param now needed only to decide which replicas to ask or to abandon */
  #factsOf (
    group: number,
    { awaited, outage, hasSkippedResync }: StaleState,
    now?: { readonly busy: PeerSet, readonly nowMs: number }
  ): StaleFacts {
    const { peers, canHandOver, absentStores } = this.#parts
    const { busy, nowMs = -Infinity } = now ?? {}
    return {
      phase: 'stale',
      awaited: [...awaited].map(([id, { untilMs }]) => (
        { id, isBusy: busy?.has(id) === true, isOverdue: nowMs >= untilMs }
      )),
      hasInSyncPeer: peers.inSyncAt(group).length > 0,
      canHandOver: canHandOver(group),
      hasSkippedResync: hasSkippedResync === true,
      outage: outage && {
        hasInSyncSource: outage.hasInSyncSource,
        hasNewlyAbsentStore: absentStores(group).some(id => !outage.absent.includes(id))
      }
    }
  }

  #cutOff (group: number): StaleState | undefined {
    this.#parts.apply(group, 'cut-off')
    return this.#stale(group)
  }

  #stale (group: number): StaleState | undefined {
    const state = this.#parts.held.get(group)
    return state?.phase === 'stale' ? state : undefined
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
}
