/**
 * Keeps the roster (roster.ts) up to date with the view, has it written down when it changed, and
 * tells of losses.
 */
import { goneByMs, type Timer } from '../../engine/ports.js'
import { intervals, rosterSaveMs, storeRetryMs } from '../../engine/timing.js'
import { emptyRoot } from '../../storage/group-digests.js'
import type { CacheContext } from '../contexts.js'
import type { InSyncPeers } from '../deltas/in-sync-peers.js'
import type { HeldGroup, Member } from '../membership/heartbeat.js'
import type { PeerClient } from '../peers/peer-client.js'
import { Remembered } from '../peers/remembered.js'
import type { CacheOfMember, CachePeers } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { Subscription } from '../transport/transport.js'
import { isProven, type Phase } from '../membership/phase-names.js'
import type { NodeStore } from '../roster/node-stores.js'
import type { RosterHas, RosterNode, RosterSync } from '../roster/roster-node.js'
import type { Roster } from '../roster/roster.js'
import { DroppingOut, type DroppingOutParts } from './dropping-out.js'

export interface RosterWatchParts extends DroppingOutParts {
  readonly roster: Roster
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly client: PeerClient
  readonly inSync: Pick<InSyncPeers, 'isLagging' | 'changes'>
  /** Is called after each look at a view that has changed. */
  readonly onLook: () => void
  /** Hears of placement groups that have begun without a store that had them. */
  readonly onLoss: (groups: readonly number[]) => void
  /** @throws StoreError */
  readonly saveRoster: (text: string) => void
}

/**
 * Of a group that is being fetched there may be nothing, or what the node was given meanwhile. Such
 * a group becomes a stray when its node leaves, so a stray does not show that its store had all.
 * If it did, the roster remembers that from before.
 */
const HAS: { readonly [phase in Phase]: RosterHas } = {
  syncing: 'partial',
  ready: 'ready',
  stale: 'had-all',
  leaving: 'had-all',
  stray: 'partial'
}

/** A node that may lose what it has fetched, or may be behind, replaces no store that had it. */
function hasIn (phase: Phase, covers: boolean): RosterHas {
  return phase === 'ready' && !covers ? 'had-all' : HAS[phase]
}

export class RosterWatch {
  readonly #context: CacheContext
  readonly #parts: RosterWatchParts
  /** The groups that began without a store that had held them, in this life of the node. */
  readonly lostGroups = new Set<number>()
  readonly remembered: Remembered
  readonly #connection: Subscription
  readonly #droppingOut: DroppingOut
  /** The changes of the view and of the in-sync peers, at the last look. */
  #viewVersion = -1
  /** Before that, this node does not hold yet what it has. */
  #started = false
  #timer: Timer | undefined
  /** Until the next store may be lost. */
  #aging: Timer | undefined
  /** So much of View.deafMs the roster was told of. */
  #deafMs = 0
  /** By the number of shards in a group. */
  readonly #emptyRoots = new Map<number, string>()
  /** By node, the groups of which it had nothing at the last look. */
  readonly #emptyAt = new Map<string, readonly number[]>()
  /** The nodes that did not count as ready at the last look, whatever they said. */
  readonly #doubted = new Set<string>()
  /** How long the last save took. */
  #lastSaveMs = 0
  /** Saves in a row that failed. */
  #failures = 0
  #saves = 0
  #nextSave: Promise<void> | undefined
  #wake: () => void = () => {}
  /** At the last look. */
  #keptFetched = false
  #closed = false

  constructor (context: CacheContext, parts: RosterWatchParts) {
    this.#context = context
    this.#parts = parts
    this.remembered = new Remembered(context, parts.peers, parts.client)
    this.#droppingOut = new DroppingOut(context, parts, () => this.#saveSoon())
    this.#connection = context.messenger.transport.onConnection(() => this.#age())
  }

  /** The roster was read, and the placement groups of this node are held from now on. */
  start (): void {
    this.#started = true
    this.#viewVersion = -1
  }

  /**
   * This node takes part from now on. It writes down first who is there: killed a moment later, and
   * started alone, it would take itself for the first node.
   */
  takePart (): void {
    this.look()
    this.#save()
    this.remembered.ask()
  }

  /**
   * Call it with every heartbeat of a peer, also before start: what it says of its store is the
   * last word on it, and it may leave before this node has loaded.
   */
  heard (peer: Member): void {
    // The view does not change when a node that fetches a group is given its first entries.
    const { peers } = this.#parts
    const isFilled = this.#emptyAt.get(peer.id)?.some(group => {
      const held = peers.groupAt(peer, group)
      return held !== undefined && !this.#isEmpty(group, held)
    })
    const isCleared = this.#doubted.has(peer.id) && !this.#mayBeBehind(peer)
    if (isFilled === true || isCleared) this.#look(false)
    this.look()
    const theirs = this.#parts.peers.cacheOf(peer)
    if (theirs !== undefined) this.#parts.roster.heard(theirs.store.id, toldBy(peer, theirs))
  }

  /** Call it before the next look: that one has the roster written down. */
  saidGoodbye (peer: Member): void {
    const theirs = this.#parts.peers.cacheOf(peer)
    if (theirs !== undefined) this.#parts.roster.closed(theirs.store.id)
  }

  /** Call it whenever the view may have changed. */
  look (): void {
    const version = this.#context.membership.viewVersion + this.#parts.inSync.changes
    const keepsFetched = this.#parts.keepsFetched()
    if (version === this.#viewVersion && keepsFetched === this.#keptFetched) return
    this.#viewVersion = version
    this.#keptFetched = keepsFetched
    this.#look(false)
  }

  /** @param isLast nothing that the peers take or become from now on is heard here */
  #look (isLast: boolean): void {
    const { shape, store, self } = this.#context
    const { roster, peers, held, inSync, onLook } = this.#parts
    const own: RosterNode = {
      store: { id: store.id, durable: store.durable, node: self.id },
      life: self.incarnation,
      told: { openedMs: store.openedMs, count: 0 },
      groups: this.#ownGroups(),
      sync: syncOf(held.all.map(group => [group, held.phase(group)]), () => 'in-sync')
    }
    this.#emptyAt.clear()
    this.#doubted.clear()
    const nodes = peers.all().map((peer): RosterNode => {
      const cache = peers.cacheOf(peer) as CacheOfMember // `all` has no other members
      const theirs = [...cache.held]
      const empty = theirs.filter(([group, its]) => this.#isEmpty(group, its))
        .map(([group]) => group)
      if (empty.length > 0) this.#emptyAt.set(peer.id, empty)
      if (this.#mayBeBehind(peer)) this.#doubted.add(peer.id)
      const covers = cache.keepsFetched && !this.#doubted.has(peer.id)
      const groups = new Map(theirs.map(([group, { phase }]) => [group, hasIn(phase, covers)]))
      if (!isLast) { for (const group of empty) groups.set(group, 'empty') }
      const serves = theirs.some(([, { phase }]) => isProven(phase))
      const isConfirmed = cache.keepsFetched && peer.isDeaf !== true
      const sync = syncOf(
        theirs.map(([group, { phase }]) => [group, phase]),
        group =>
          inSync.isLagging(peer.id, group) ? 'behind' : isConfirmed ? 'in-sync' : 'unconfirmed'
      )
      return {
        store: { id: cache.store.id, durable: cache.store.durable, node: peer.id },
        told: toldBy(peer, cache),
        life: peer.incarnation,
        groups,
        serves,
        sync
      }
    })
    if (roster.look([own, ...nodes], shape.replicas)) this.#saveSoon()
    const isWhole = held.all.length > 0 && held.all.every(group => isProven(held.phase(group)))
    if (isWhole && roster.forgetNear()) this.#saveSoon()
    this.#age()
    onLook()
  }

  /**
   * A node that is silent, has just come, or does not hear this one may call itself ready by a
   * proof of long ago. It replaces no store that is gone before it has had time to find that out.
   */
  #mayBeBehind ({ lastHeardMs, cameMs = -Infinity, isDeaf = false }: Member): boolean {
    const { ports: { clock }, membership: { pace: { failureTimeoutMs } } } = this.#context
    return isDeaf || lastHeardMs - cameMs < failureTimeoutMs ||
      goneByMs(clock) - lastHeardMs > failureTimeoutMs
  }

  /** Before start each group may be among those that were stored. */
  #ownGroups (): Map<number, RosterHas> {
    const { held, keepsFetched } = this.#parts
    const groups = new Map<number, RosterHas>()
    if (!this.#started) {
      for (const group of this.#context.topology.allGroups()) groups.set(group, 'empty')
    }
    for (const group of held.all) {
      const phase = held.phase(group)
      if (phase !== undefined) {
        const isUnproven = phase === 'syncing' || phase === 'stray'
        groups.set(group, isUnproven ? 'empty' : hasIn(phase, keepsFetched()))
      }
    }
    return groups
  }

  /** Whether a node that is not proven has nothing of a group yet, by its last heartbeat. */
  #isEmpty (group: number, { phase, sequence, root }: HeldGroup): boolean {
    return !isProven(phase) && sequence === 0 && root === this.#emptyRootOf(group)
  }

  #emptyRootOf (group: number): string {
    const shards = this.#context.topology.shardsOf(group).length
    const root = this.#emptyRoots.get(shards) ?? emptyRoot(shards)
    this.#emptyRoots.set(shards, root)
    return root
  }

  /** A store that is away is lost at some time, also where nothing else happens. */
  #age (): void {
    this.#aging?.cancel()
    this.#droppingOut.look()
    const { roster, held } = this.#parts
    // Without a connection nobody can be heard, and their silence says nothing.
    if (!this.#context.messenger.transport.connected) return
    const { deafMs } = this.#context.membership
    if (deafMs > this.#deafMs) roster.wasCutOff(deafMs - this.#deafMs)
    this.#deafMs = deafMs
    const { isChanged, nextMs } = roster.age(group => isProven(held.phase(group)))
    if (isChanged) {
      this.#saveSoon()
      held.askAgain() // a store that was lost may be loading by now
    }
    if (this.#closed || nextMs === Infinity) return
    this.#aging = this.#context.ports.timers.after(nextMs, () => {
      this.look() // its node may be there without the cache by now
      this.#age()
    })
  }

  /**
   * Learns from a peer what it knows of the stores.
   * @throws as PeerClient.ask does
   */
  async learn (peer: string): Promise<void> {
    const { roster, client } = this.#parts
    if (roster.learn(await client.ask(client.life(peer), 'roster', {}), peer)) this.#saveSoon()
    this.#age()
  }

  /**
   * An operator says that a store will not come back, by its id or the name of its node.
   * @returns the stores that this node had waited for
   */
  giveUp (named: string): NodeStore[] {
    const given = this.#parts.roster.giveUp(named)
    if (given.length > 0) {
      this.#saveSoon()
      this.#parts.held.askAgain()
    }
    return given
  }

  /** The store of this node has lost records of these groups. That is written down at once. */
  damaged (groups: readonly number[]): void {
    for (const group of groups) this.#parts.roster.damaged(group)
    this.#save()
    this.#context.onEvent({ type: 'store-damaged', cache: this.#context.cache, groups })
  }

  /** Groups have begun without these stores. */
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

  /** Until the roster of the last life was read, its text must stay. */
  #saveSoon (): void {
    if (this.#closed || !this.#started) return
    const waitMs = this.#failures === 0
      ? rosterSaveMs(this.#lastSaveMs)
      : storeRetryMs(this.#failures)
    this.#timer ??= this.#context.ports.timers.after(waitMs, () => this.#save())
  }

  /** A store on disk does this at once, and the event loop waits for it. */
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

  /** Whether all that the roster says now is written down. */
  get isSaved (): boolean {
    this.look()
    return this.#timer === undefined
  }

  /**
   * Resolves once all that it says now is written down, or could not be. Somebody waits for that:
   * it is put off no longer than for others that ask at the same time, however slow the store is.
   */
  async written (): Promise<void> {
    if (this.isSaved) return
    if (this.#nextSave === undefined) {
      this.#timer?.cancel()
      this.#timer = this.#context.ports.timers.after(intervals.minRosterSaveMs, () => this.#save())
    }
    await (this.#nextSave ??= new Promise(resolve => {
      this.#wake = resolve
    }))
  }

  /** How often it was written down, or could not be: a full disk keeps no group from moving. */
  get saves (): number {
    return this.#saves
  }

  /** The node is about to close: writes down what is not yet. */
  flush (): void {
    this.#look(true)
    if (this.#timer !== undefined) this.#save()
  }

  close (): void {
    this.#closed = true
    this.remembered.close()
    this.#droppingOut.close()
    this.#connection.close()
    this.#timer?.cancel()
    this.#aging?.cancel()
  }
}

/** A stale group lacks what the other side took. */
function syncOf (
  phases: ReadonlyArray<readonly [group: number, phase: Phase | undefined]>,
  ofProven: (group: number) => RosterSync
): Map<number, RosterSync> {
  const sync = new Map<number, RosterSync>()
  for (const [group, phase] of phases) {
    if (phase === 'stale') sync.set(group, 'behind')
    else if (isProven(phase)) sync.set(group, ofProven(group))
  }
  return sync
}

function toldBy ({ count }: Member, { store }: CacheOfMember): RosterNode['told'] {
  return { openedMs: store.openedMs ?? 0, count }
}
