/**
 * Keeps the roster (replication/groups/roster.ts) up to date with the view, saves it when it
 * changes, and reports data loss.
 */
import { elapsedWithSuspendMs, type Timer } from '../../engine/ports.js'
import { emptyRoot } from '../../storage/group-digests.js'
import { storeRetryMs, type Persister } from '../../storage/write-behind.js'
import type { CacheContext } from '../contexts.js'
import type { InSyncPeers } from '../deltas/acks.js'
import type { CacheOfMember, CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeStore, RosterHas, RosterNode, RosterSync } from '../groups/roster-state.js'
import type { Roster } from '../groups/roster.js'
import type { HeldGroup, Member } from '../membership/heartbeat.js'
import { isInSync, type Phase } from '../membership/phases.js'
import type { PeerClient } from '../peers/peer-client.js'
import type { Subscription } from '../transport/transport.js'
import { StoreRegistration } from '../writes/local-writes.js'

/*
 * Drops the stores of dead peers from the roster of the placement groups that this node serves
 * without them, so that it does not wait for them after its own restart (SPEC R22).
 *
 * After a restart this node must answer as it would have without one. So a store is dropped only
 * after two things have happened since it was found missing:
 * - A heartbeat has arrived. Otherwise this node may be the one that is cut off, while the peer
 *   goes on. A node that reconnects after that is no longer in sync (SPEC R19).
 * - A commit has finished. Otherwise writes that the peer has acknowledged may be only in memory
 *   here, for example if the disk is full.
 */

interface DeadStoreDropperParts {
  readonly roster: Pick<Roster, 'droppable' | 'drop'>
  readonly held: Pick<HeldGroups, 'phase'>
  readonly persister: Pick<Persister, 'lastCommit' | 'isDurable'>
  /** Whether the store of this node has what it has fetched. */
  readonly keepsFetched: () => boolean
}

class DeadStoreDropper {
  readonly #context: CacheContext
  readonly #parts: DeadStoreDropperParts
  readonly #onDropped: () => void
  /**
   * By store: when it was found missing (elapsedWithSuspendMs), and the commit that has all it
   * sent.
   */
  #found = new Map<string, { readonly atMs: number, readonly commit: number }>()
  #timer: Timer | undefined
  #closed = false

  constructor (context: CacheContext, parts: DeadStoreDropperParts, onDropped: () => void) {
    this.#context = context
    this.#parts = parts
    this.#onDropped = onDropped
  }

  /** Call it whenever the roster or the phase of a group may have changed. */
  update (): void {
    const { membership, messenger, ports: { clock, timers }, timing } = this.#context
    const { roster, held, persister, keepsFetched } = this.#parts
    const isServed = (group: number): boolean => isInSync(held.phase(group))
    const found = new Map(
      roster.droppable(isServed).map(store => [
        store,
        this.#found.get(store) ??
          { atMs: elapsedWithSuspendMs(clock), commit: persister.lastCommit }
      ])
    )
    this.#found = found
    for (const [store, { atMs, commit }] of found) {
      const hasHeard = messenger.transport.connected && membership.heardMs > atMs
      if (!hasHeard || !persister.isDurable(commit) || !keepsFetched()) continue
      found.delete(store)
      roster.drop(store, isServed)
      this.#onDropped()
    }
    // A node that is alone gets no peer heartbeat that would trigger the next check.
    if (found.size === 0 || this.#closed) return
    this.#timer ??= timers.after(timing.heartbeatMs, () => {
      this.#timer = undefined
      this.update()
    })
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
  }
}

export interface RosterWatchParts extends DeadStoreDropperParts {
  readonly roster: Roster
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly client: PeerClient
  readonly inSync: Pick<InSyncPeers, 'isLagging' | 'changes'>
  /** Called after each check of a view that has changed. */
  readonly onUpdate: () => void
  /** Called with the placement groups that have gone on without a store that had them. */
  readonly onLoss: (groups: readonly number[]) => void
  /** @throws StoreError */
  readonly saveRoster: (text: string) => void
}

/**
 * What a store has of a group in each phase. A syncing group may have nothing, or only what the
 * node received meanwhile. Such a group becomes a stray when its node drains, so `stray` does not
 * show that the store had everything. If it did, the roster remembers that from before.
 */
const HAS: { readonly [phase in Phase]: RosterHas } = {
  syncing: 'partial',
  ready: 'ready',
  stale: 'had-all',
  leaving: 'had-all',
  stray: 'partial'
}

/** A node that may lose what it has fetched, or may be behind, does not replace another store. */
function hasIn (phase: Phase, covers: boolean): RosterHas {
  return phase === 'ready' && !covers ? 'had-all' : HAS[phase]
}

/** The least time that roster changes are batched before they are saved (rosterSaveMs). */
const MIN_ROSTER_SAVE_MS = 100
/**
 * The longest that roster changes are batched. A node that crashes meanwhile restarts with the
 * previous roster.
 */
const MAX_ROSTER_SAVE_MS = 3000
/** A save of the roster is delayed by this many times the duration of the last one. */
const ROSTER_PAUSE_FACTOR = 10

/**
 * How long roster changes are batched before they are saved. The event loop waits for the disk, so
 * a slow disk is written less often.
 */
function rosterSaveMs (lastTookMs: number): number {
  return Math.min(MAX_ROSTER_SAVE_MS, MIN_ROSTER_SAVE_MS + lastTookMs * ROSTER_PAUSE_FACTOR)
}

export class RosterWatch {
  readonly #context: CacheContext
  readonly #parts: RosterWatchParts
  /** The groups that, in this incarnation, went on without a store that had held them. */
  readonly lostGroups = new Set<number>()
  readonly remembered: StoreRegistration
  readonly #connection: Subscription
  readonly #dropper: DeadStoreDropper
  /** The change counters of the view and of the in-sync peers, summed at the last check. */
  #viewVersion = -1
  /** Until it is set, this node does not yet hold the groups that its store has. */
  #started = false
  #timer: Timer | undefined
  /** Fires when the next offline store may count as lost. */
  #aging: Timer | undefined
  /** How much of View.deafMs has been reported to the roster. */
  #deafMs = 0
  /** By the number of shards in a group. */
  readonly #emptyRoots = new Map<number, string>()
  /** By node, the groups of which it had nothing at the last check. */
  readonly #emptyAt = new Map<string, readonly number[]>()
  /** The nodes that did not count as ready at the last check, whatever they reported. */
  readonly #doubted = new Set<string>()
  /** How long the last save took. */
  #lastSaveMs = 0
  /** Saves in a row that failed. */
  #failures = 0
  #saves = 0
  #nextSave: Promise<void> | undefined
  #wake: () => void = () => {}
  /** The value of keepsFetched at the last check. */
  #keptFetched = false
  #closed = false

  constructor (context: CacheContext, parts: RosterWatchParts) {
    this.#context = context
    this.#parts = parts
    this.remembered = new StoreRegistration(context, parts.peers, parts.client)
    this.#dropper = new DeadStoreDropper(context, parts, () => this.#saveSoon())
    this.#connection = context.messenger.transport.onConnection(() => this.#age())
  }

  /** The roster was read, and the placement groups of this node are held from now on. */
  start (): void {
    this.#started = true
    this.#viewVersion = -1
  }

  /**
   * Call it when this node joins. It first saves who is present: if it were killed a moment later
   * and restarted alone, it would otherwise believe that it is the first node.
   */
  join (): void {
    this.update()
    this.#save()
    this.remembered.ask()
  }

  /**
   * Call it at every heartbeat of a peer, even before `start`. A peer's own report on its store is
   * authoritative, and the peer may leave before this node has loaded.
   */
  onHeartbeat (peer: Member): void {
    // The view does not change when a syncing node receives its first entries, so check that here.
    const { peers } = this.#parts
    const isFilled = this.#emptyAt.get(peer.id)?.some(group => {
      const held = peers.groupAt(peer, group)
      return held !== undefined && !this.#isEmpty(group, held)
    })
    const isCleared = this.#doubted.has(peer.id) && !this.#mayBeBehind(peer)
    if (isFilled === true || isCleared) this.#check(false)
    this.update()
    const theirs = this.#parts.peers.cacheOf(peer)
    if (theirs !== undefined) {
      this.#parts.roster.onHeartbeat(theirs.store.id, heartbeatIdOf(peer, theirs))
    }
  }

  /** Call it before the next check, which saves the roster. */
  saidGoodbye (peer: Member): void {
    const theirs = this.#parts.peers.cacheOf(peer)
    if (theirs !== undefined) this.#parts.roster.closed(theirs.store.id)
  }

  /** Call it whenever the view may have changed. */
  update (): void {
    const version = this.#context.membership.viewVersion + this.#parts.inSync.changes
    const keepsFetched = this.#parts.keepsFetched()
    if (version === this.#viewVersion && keepsFetched === this.#keptFetched) return
    this.#viewVersion = version
    this.#keptFetched = keepsFetched
    this.#check(false)
  }

  /** @param isLast whether this node is closing, and will not see what its peers take or become */
  #check (isLast: boolean): void {
    const { shape, store, self } = this.#context
    const { roster, peers, held, inSync, onUpdate } = this.#parts
    const own: RosterNode = {
      store: { id: store.id, durable: store.durable, node: self.id },
      incarnation: self.incarnation,
      lastHeartbeat: { openedMs: store.openedMs, count: 0 },
      groups: this.#ownGroups(),
      sync: syncOf(held.all.map(group => [group, held.phase(group)]), () => 'in-sync')
    }
    this.#emptyAt.clear()
    this.#doubted.clear()
    const nodes = peers.all().map((peer): RosterNode => {
      // `all` returns only members that run the cache
      const cache = peers.cacheOf(peer) as CacheOfMember
      const theirs = [...cache.held]
      const empty = theirs.filter(([group, its]) => this.#isEmpty(group, its))
        .map(([group]) => group)
      if (empty.length > 0) this.#emptyAt.set(peer.id, empty)
      if (this.#mayBeBehind(peer)) this.#doubted.add(peer.id)
      const covers = cache.keepsFetched && !this.#doubted.has(peer.id)
      const groups = new Map(theirs.map(([group, { phase }]) => [group, hasIn(phase, covers)]))
      if (!isLast) { for (const group of empty) groups.set(group, 'empty') }
      const serves = theirs.some(([, { phase }]) => isInSync(phase))
      const isConfirmed = cache.keepsFetched && peer.isDeaf !== true
      const sync = syncOf(
        theirs.map(([group, { phase }]) => [group, phase]),
        group =>
          inSync.isLagging(peer.id, group) ? 'behind' : isConfirmed ? 'in-sync' : 'unconfirmed'
      )
      return {
        store: { id: cache.store.id, durable: cache.store.durable, node: peer.id },
        lastHeartbeat: heartbeatIdOf(peer, cache),
        incarnation: peer.incarnation,
        groups,
        serves,
        sync
      }
    })
    if (roster.update([own, ...nodes], shape.replicas)) this.#saveSoon()
    const isWhole = held.all.length > 0 && held.all.every(group => isInSync(held.phase(group)))
    if (isWhole && roster.forgetNear()) this.#saveSoon()
    this.#age()
    onUpdate()
  }

  /**
   * A node that is silent, has just appeared, or cannot see this one may call itself ready based on
   * a sync of long ago. It does not replace a missing store until it has had time to notice that.
   */
  #mayBeBehind ({ lastHeardMs, cameMs = -Infinity, isDeaf = false }: Member): boolean {
    const { ports: { clock }, membership: { pace: { failureTimeoutMs } } } = this.#context
    return isDeaf || lastHeardMs - cameMs < failureTimeoutMs ||
      elapsedWithSuspendMs(clock) - lastHeardMs > failureTimeoutMs
  }

  /** Before `start`, any group may be among those that were stored. */
  #ownGroups (): Map<number, RosterHas> {
    const { held, keepsFetched } = this.#parts
    const groups = new Map<number, RosterHas>()
    if (!this.#started) {
      for (const group of this.#context.topology.allGroups()) groups.set(group, 'empty')
    }
    for (const group of held.all) {
      const phase = held.phase(group)
      if (phase !== undefined) {
        const isNotInSync = phase === 'syncing' || phase === 'stray'
        groups.set(group, isNotInSync ? 'empty' : hasIn(phase, keepsFetched()))
      }
    }
    return groups
  }

  /**
   * Whether a node that is not in sync has nothing of a group yet, according to its last heartbeat.
   */
  #isEmpty (group: number, { phase, sequence, root }: HeldGroup): boolean {
    return !isInSync(phase) && sequence === 0 && root === this.#emptyRootOf(group)
  }

  #emptyRootOf (group: number): string {
    const shards = this.#context.topology.shardsOf(group).length
    const root = this.#emptyRoots.get(shards) ?? emptyRoot(shards)
    this.#emptyRoots.set(shards, root)
    return root
  }

  /** An offline store counts as lost after some time, even if nothing else happens. */
  #age (): void {
    this.#aging?.cancel()
    this.#dropper.update()
    const { roster, held } = this.#parts
    // Without a connection no heartbeats arrive, so silence means nothing.
    if (!this.#context.messenger.transport.connected) return
    const { deafMs } = this.#context.membership
    if (deafMs > this.#deafMs) roster.wasCutOff(deafMs - this.#deafMs)
    this.#deafMs = deafMs
    const { isChanged, nextMs } = roster.age(group => isInSync(held.phase(group)))
    if (isChanged) {
      this.#saveSoon()
      held.invalidateProbe() // a store that was lost may be loading by now
    }
    if (this.#closed || nextMs === Infinity) return
    this.#aging = this.#context.ports.timers.after(nextMs, () => {
      this.update() // its node may be back without the cache by now
      this.#age()
    })
  }

  /**
   * Fetches a peer's roster and merges it.
   * @throws whatever PeerClient.ask throws
   */
  async learn (peer: string): Promise<void> {
    const { roster, client } = this.#parts
    if (roster.learn(await client.ask(client.incarnationOf(peer), 'roster', {}), peer)) {
      this.#saveSoon()
    }
    this.#age()
  }

  /**
   * Handles an operator's statement that a store will not come back.
   * @param named the id of the store, or the name of its node
   * @returns the stores that this node was waiting for
   */
  giveUp (named: string): NodeStore[] {
    const given = this.#parts.roster.giveUp(named)
    if (given.length > 0) {
      this.#saveSoon()
      this.#parts.held.invalidateProbe()
    }
    return given
  }

  /** Records, and saves at once, that the local store has lost records of these groups. */
  damaged (groups: readonly number[]): void {
    for (const group of groups) this.#parts.roster.damaged(group)
    this.#save()
    this.#context.onEvent({ type: 'store-damaged', cache: this.#context.cache, groups })
  }

  /** Records and reports that groups have gone on without these stores. */
  beganWithout (lost: ReadonlyMap<number, readonly NodeStore[]>): void {
    const { cache, onEvent } = this.#context
    const groups = [...lost].filter(([, stores]) => stores.length > 0).map(([group]) => group)
    if (groups.length === 0) return
    const nodes = new Set([...lost.values()].flatMap(stores => stores.map(({ node }) => node)))
    for (const group of groups) this.lostGroups.add(group)
    this.#parts.roster.beganWithout(lost)
    this.#saveSoon()
    onEvent({ type: 'data-lost', cache, groups, nodes: [...nodes] })
    this.#parts.onLoss(groups)
  }

  /** Does nothing before `start`: the saved roster must not be overwritten before it is read. */
  #saveSoon (): void {
    if (this.#closed || !this.#started) return
    const waitMs = this.#failures === 0
      ? rosterSaveMs(this.#lastSaveMs)
      : storeRetryMs(this.#failures)
    this.#timer ??= this.#context.ports.timers.after(waitMs, () => this.#save())
  }

  /** A store on disk saves synchronously, which blocks the event loop. */
  #save (): void {
    const { cache, onEvent, ports: { clock } } = this.#context
    const startedMs = clock.monotonicMs()
    this.#timer?.cancel()
    this.#timer = undefined
    try {
      this.#parts.saveRoster(this.#parts.roster.text())
      this.#failures = 0
    } catch (error) {
      this.#failures++
      onEvent({ type: 'upkeep-failed', cache, work: 'roster', error })
      this.#saveSoon()
    }
    this.#lastSaveMs = clock.monotonicMs() - startedMs
    this.#saves++
    this.#nextSave = undefined
    this.#wake()
  }

  /** Whether the current roster is saved. */
  get isSaved (): boolean {
    this.update()
    return this.#timer === undefined
  }

  /**
   * Resolves once the current roster is saved, or the save has failed. A caller is waiting, so the
   * save is delayed only to batch concurrent calls, however slow the store is.
   */
  async written (): Promise<void> {
    if (this.isSaved) return
    if (this.#nextSave === undefined) {
      this.#timer?.cancel()
      this.#timer = this.#context.ports.timers.after(MIN_ROSTER_SAVE_MS, () => this.#save())
    }
    await (this.#nextSave ??= new Promise(resolve => {
      this.#wake = resolve
    }))
  }

  /** The number of saves, including failed ones, so that a full disk does not block a handover. */
  get saves (): number {
    return this.#saves
  }

  /** Saves pending changes. Call it when the node is about to close. */
  flush (): void {
    this.#check(true)
    if (this.#timer !== undefined) this.#save()
  }

  close (): void {
    this.#closed = true
    this.remembered.close()
    this.#dropper.close()
    this.#connection.close()
    this.#timer?.cancel()
    this.#aging?.cancel()
  }
}

/** A stale group is behind, because it lacks the writes of the other side of the partition. */
function syncOf (
  phases: ReadonlyArray<readonly [group: number, phase: Phase | undefined]>,
  ofInSync: (group: number) => RosterSync
): Map<number, RosterSync> {
  const sync = new Map<number, RosterSync>()
  for (const [group, phase] of phases) {
    if (phase === 'stale') sync.set(group, 'behind')
    else if (isInSync(phase)) sync.set(group, ofInSync(group))
  }
  return sync
}

function heartbeatIdOf ({ count }: Member, { store }: CacheOfMember): RosterNode['lastHeartbeat'] {
  return { openedMs: store.openedMs ?? 0, count }
}
