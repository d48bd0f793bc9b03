/**
 * Brings placement groups in sync, and drives the handover of those that leave this node. A group
 * that may lack data is fetched as follows:
 *
 *   stale    from each replica that is reachable again (PartitionResync)
 *   syncing  from one in-sync replica, which in turn fetches this node's recovered state; if
 *            there is none, from every replica (JointSync)
 *   both     first from a nearer replica, and last what replicas published meanwhile (CatchUp)
 *
 * One step runs at a time, however often it is triggered. A failed step is reported, and retried at
 * the next heartbeat, or at once if it was triggered meanwhile. Stale groups have their own queue:
 * they lack only a few seconds of writes, and should not wait for groups that are fetched in full.
 */
import { groupedBy } from '../../engine/base/collections.js'
import { asError } from '../../engine/base/thrown.js'
import { TimeoutError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { elapsedWithSuspendMs, type Timer } from '../../engine/ports.js'
import { flushedMs } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers, NearReplicas } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { UNNAMED, UNNAMED_STORES, type NodeStore } from '../groups/roster-state.js'
import type { Roster } from '../groups/roster.js'
import { isInSync } from '../membership/phases.js'
import type { UndiscoveredPeers } from '../membership/presence-probe.js'
import { isUnreachable } from '../peers/peer-client.js'
import { hasNothingOf, type Exchange, type FetchState,
  type MovingGroups } from '../repair/exchange.js'
import type { CatchUp, FetchAgain } from '../repair/repair-scheduler.js'
import { LeavingGroups, type HandOver } from './handover.js'
import type { RecoveredState } from './recovered-state.js'
import type { RosterWatch } from './roster-watch.js'

/*
 * Joint sync: if no replica is in sync, the replicas together have all the data that exists. A
 * group then becomes in sync once it has been fetched from every one of them, no undiscovered node
 * is connected, and no store that had the group may come back (SPEC R20, R22).
 */

interface JointSyncParts {
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly roster: Roster
  readonly rosters: PeerRosters
  readonly probe: PresenceCheck
  readonly watch: RosterWatch
  readonly fetch: (
    peer: string,
    groups: readonly number[],
    fetched: (group: number) => void,
    grown: ChunkSize
  ) => Promise<void>
  /** @returns the groups that lack nothing which a replica has published meanwhile */
  readonly whole: (fetched: readonly number[], contactLosses: number) => Promise<Set<number>>
  readonly onAllHeard: () => void
  readonly onFailed: (error: unknown) => void
}

class JointSync {
  readonly #parts: JointSyncParts

  constructor (parts: JointSyncParts) {
    this.#parts = parts
  }

  async prove (): Promise<void> {
    const { held, peers, roster, probe, watch } = this.#parts
    const waiting = held.in('syncing').filter(group => this.#isNotInSync(group))
    if (held.in('syncing').length === 0) probe.rest()
    this.#ask(waiting.filter(group => !held.allDiscovered(group)))
    const heard = waiting.filter(group => held.allDiscovered(group))
    const reported = await this.#parts.rosters.fromAll(heard)
    const notInSync = heard.filter(group => reported.has(group) && !held.waits(group))
    const lost = new Map<number, NodeStore[]>()
    const { contactLosses } = held
    const fetched = new Map<number, Set<string>>(notInSync.map(group => [group, new Set()]))
    const grown = { groups: 0 }
    for (const peer of peers.all()) {
      const theirs = notInSync.filter(group => peers.groupAt(peer, group) !== undefined)
      if (theirs.length === 0) continue
      await this.#parts.fetch(peer.id, theirs, group => fetched.get(group)?.add(peer.id), grown)
      // Fetch the roster again: the peer may have found damage only now, while it read its store
      // for this fetch. A new cache has nothing stored, so its first start skips this second
      // request.
      const isNew = theirs.every(group => roster.isNew(group) && !roster.migrated.has(group))
      if (isNew || await this.#parts.rosters.of(peer.id)) continue
      for (const from of fetched.values()) from.delete(peer.id)
    }
    const whole = await this.#parts.whole(notInSync, contactLosses)
    for (const [group, from] of fetched) {
      const isWhole = whole.has(group) &&
        peers.all().every(peer => from.has(peer.id) || peers.groupAt(peer, group) === undefined)
      if (
        !isWhole || !this.#isNotInSync(group) || !held.allDiscovered(group) || held.waits(group)
      ) continue
      lost.set(group, [...roster.lost(group), ...probe.overlooked])
      held.tell(group, 'proven')
    }
    watch.beganWithout(lost)
  }

  /** Probes for undiscovered nodes, and triggers the next step if there are none. */
  #ask (groups: readonly number[]): void {
    void this.#parts.probe.call(groups).then(allDiscovered => {
      if (allDiscovered) this.#parts.onAllHeard()
    }, this.#parts.onFailed)
  }

  /** Whether every peer has sent a heartbeat since the group began to sync, and none is in sync. */
  #isNotInSync (group: number): boolean {
    const { held, peers } = this.#parts
    const all = peers.all()
    return held.hasHeard(group, all) && peers.inSyncAt(group, all).length === 0
  }
}

/**
 * Runs a task that many callers trigger, one run at a time. A trigger during a run causes one more
 * run, because the current run may have missed its reason.
 */
export class CoalescingRunner {
  readonly #work: () => Promise<void>
  #isRunning = false
  #isDue = false

  /** @param work must not reject */
  constructor (work: () => Promise<void>) {
    this.#work = work
  }

  ask (): void {
    this.#isDue = true
    if (!this.#isRunning) void this.#run()
  }

  async #run (): Promise<void> {
    this.#isRunning = true
    while (this.#isDue) {
      this.#isDue = false
      await this.#work()
    }
    this.#isRunning = false
  }
}

/*
 * Syncing placement groups with a large diff (SPEC R31). They are fetched one by one, concurrently
 * with the steps of GroupMoves, so that no other group waits for them.
 */

class LargeFetches {
  /**
   * Has each group from when it is postponed until its fetch ends. Repair and handover skip these.
   */
  readonly groups = new Set<number>()
  readonly #ready: number[] = []
  readonly #runner: CoalescingRunner

  /** @param fetch fetches one group and marks it in sync. It must not reject */
  constructor ({ moving }: Exchange, fetch: (group: number) => Promise<void>) {
    moving.postponed.add(this.groups)
    this.#runner = new CoalescingRunner(async () => {
      for (let group; (group = this.#ready.shift()) !== undefined;) {
        await fetch(group)
        this.groups.delete(group)
      }
    })
  }

  /** Fetches the other syncing groups, and then starts on those that this fetch has postponed. */
  async after (
    syncing: readonly number[],
    fetch: (groups: readonly number[], postponed: Set<number>) => Promise<void>
  ): Promise<void> {
    const others = syncing.filter(group => !this.groups.has(group))
    try {
      await fetch(others, this.groups)
    } finally {
      if (this.#ready.push(...others.filter(group => this.groups.has(group))) > 0) {
        this.#runner.ask()
      }
    }
  }
}

/*
 * Before a placement group becomes in sync, peers report which of its stores are gone (SPEC R22).
 */

interface PeerRostersParts {
  readonly held: HeldGroups
  readonly peers: CachePeers
  readonly watch: RosterWatch
}

class PeerRosters {
  readonly #parts: PeerRostersParts
  readonly #failed: (peer: string, error: unknown) => void

  constructor (parts: PeerRostersParts, failed: (peer: string, error: unknown) => void) {
    this.#parts = parts
    this.#failed = failed
  }

  /** Fetches the rosters of all peers. @returns the groups for which every peer has reported */
  async fromAll (groups: readonly number[]): Promise<Set<number>> {
    const { held, peers } = this.#parts
    for (const { id } of peers.all()) await this.from(id, groups)
    return new Set(
      groups.filter(group =>
        peers.all().every(({ id }) => held.groupsNeedingRoster(id, [group]).length === 0)
      )
    )
  }

  async from (peer: string, groups: readonly number[]): Promise<void> {
    const { held } = this.#parts
    const unreported = held.groupsNeedingRoster(peer, groups)
    if (unreported.length > 0 && await this.of(peer)) held.rosterReceived(peer, unreported)
  }

  /** @returns whether the peer's roster was received */
  async of (peer: string): Promise<boolean> {
    try {
      await this.#parts.watch.learn(peer)
      return true
    } catch (error) {
      this.#failed(peer, error)
      return false
    }
  }
}

/*
 * Resync after a partition: exchanges the stale placement groups with each replica that is
 * reachable again (SPEC R19).
 *
 * Between busy nodes a round trip takes up to half a second, so a few replicas are asked
 * concurrently. One of them is fetched from first, because the others have mostly the same data and
 * then need not send it. Concurrent repairs may still fetch it from each of them, unless this node
 * has a zone or host (replication/repair/exchange.ts).
 *
 *   first    roster -> fetch -> catch up
 *   others   roster ----------> fetch -> catch up
 *
 * Replicas reappear one by one, and each joins the queue at that moment. If a later one had to wait
 * for all the work with the first, the wait for it would time out before it was asked.
 */

export interface PartitionResyncParts {
  readonly held: Pick<HeldGroups, 'resyncs' | 'contactLosses'>
  readonly moving: Pick<MovingGroups, 'postponed'>
  /** Whether the peer is in view, this node is open, and no more peers are about to appear. */
  readonly canAsk: (peer: string) => boolean
  /** @returns whether the peer's roster was received */
  readonly learnRoster: (peer: string) => Promise<boolean>
  /** See fetchGroups for the last two parameters. @returns the groups that were fetched */
  readonly fetch: (
    peer: string,
    groups: readonly number[],
    grown: ChunkSize,
    postponed?: Set<number>
  ) => Promise<number[]>
  /** @returns the groups that lack nothing which a replica has published meanwhile */
  readonly whole: (
    fetched: readonly number[],
    contactLosses: number,
    fetchAgain: FetchAgain
  ) => Promise<Set<number>>
  readonly onFailed: (error: unknown) => void
  /** The work with a replica has ended. */
  readonly onEnded: () => void
}

export class PartitionResync {
  readonly #parts: PartitionResyncParts
  readonly #limits: Limits
  /**
   * The replicas that are queued or being asked. The value is true if `step` was called meanwhile.
   */
  readonly #busy = new Map<string, boolean>()
  readonly #queue: Array<[peer: string, awaited: readonly number[]]> = []
  /** The first fetch since contact was lost, while it runs, and `contactLosses` at that time. */
  #first: Promise<unknown> | undefined
  #firstAt = -1
  /** Large diffs are fetched last, and from one replica at a time (SPEC R31). */
  #large: Promise<unknown> = Promise.resolve()
  #grown = { groups: 0 }

  constructor (parts: PartitionResyncParts, limits: Limits) {
    this.#parts = parts
    this.#limits = limits
  }

  /** Asks the awaited replicas. One that is already being asked is checked again afterwards. */
  step (): void {
    for (const peer of this.#busy.keys()) this.#busy.set(peer, true)
    if (this.#busy.size === 0) this.#grown = { groups: 0 }
    this.#enqueue()
    this.#begin()
  }

  #enqueue (): void {
    const { held, canAsk, onFailed } = this.#parts
    try {
      for (const [peer, awaited] of held.resyncs.apart(this.#busy)) {
        if (!canAsk(peer)) continue
        this.#busy.set(peer, false)
        this.#queue.push([peer, awaited])
      }
    } catch (error) {
      onFailed(error)
    }
  }

  #begin (): void {
    const capacity = this.#limits.maxPeersAtOnce - (this.#busy.size - this.#queue.length)
    for (const [peer, awaited] of this.#queue.splice(0, capacity)) {
      void this.#resyncWith(peer, awaited)
    }
  }

  async #resyncWith (peer: string, awaited: readonly number[]): Promise<void> {
    const { held, moving, onFailed, onEnded } = this.#parts
    // Another replica that reappears meanwhile invalidates the exchange, so repeat it at once.
    for (let round = 0; round < this.#limits.maxCatchUpRounds; round++) {
      const { contactLosses } = held
      const postponed = new Set<number>()
      moving.postponed.add(postponed)
      await this.#exchange(peer, awaited, postponed).catch(onFailed)
      moving.postponed.delete(postponed)
      if (held.contactLosses === contactLosses) break
    }
    const isDue = this.#busy.get(peer) === true
    this.#busy.delete(peer)
    if (isDue) this.#enqueue()
    this.#begin()
    onEnded()
  }

  async #exchange (
    peer: string,
    awaited: readonly number[],
    postponed: Set<number>
  ): Promise<void> {
    const { held, held: { resyncs }, canAsk, learnRoster, whole } = this.#parts
    const fetch: FetchAgain = groups => this.#parts.fetch(peer, groups, this.#grown)
    if (!canAsk(peer)) return
    if (resyncs.needsRoster(peer, awaited) && await learnRoster(peer)) resyncs.told(peer)
    if (this.#first !== undefined) await this.#first
    const groups = resyncs.waitingFor(peer, awaited)
    if (!canAsk(peer) || groups.length === 0 || resyncs.needsRoster(peer, groups)) return
    const { contactLosses } = held
    const fetched = this.#parts.fetch(peer, groups, this.#grown, postponed)
    if (this.#firstAt !== contactLosses) {
      this.#firstAt = contactLosses
      this.#first ??= Promise.allSettled([fetched]).then(() => this.#first = undefined)
    }
    const finish = async (some: Promise<readonly number[]>): Promise<void> => {
      for (const group of await whole(await some, contactLosses, fetch)) {
        resyncs.exchanged(group, peer)
      }
    }
    await finish(fetched)
    for (const group of postponed) {
      if (held.contactLosses !== contactLosses) return // the small groups must go first again
      const large = this.#large.then(() => canAsk(peer) ? fetch([group]) : [])
      this.#large = Promise.allSettled([large])
      await finish(large)
      postponed.delete(group)
    }
  }
}

/*
 * Fetches moving placement groups in full. With gigabytes that takes minutes, while the other
 * replicas keep taking writes. A concurrent repair would fetch everything again, so repairs skip
 * these groups (Exchange.moving).
 *
 * Groups are fetched in chunks. If a write waits for this node in a group that is far back in the
 * queue, that group is repaired first. Chunks grow while they carry little data, because round
 * trips are then the only cost, and between busy nodes each takes about 100 ms.
 */

/** Each chunk costs a few round trips. */
const MIN_CHUNK_GROUPS = 8
const MAX_CHUNKS = 16
/** Growth is bounded, because a chunk may have been small only because a repair came first. */
const MAX_GROWTH = 8

interface ChunkSize {
  groups: number
}

/**
 * @param fetched see Exchange.exchange, also for `postponed`
 * @param onFailed called for each chunk that was not fetched completely. The other chunks are still
 *   fetched if the peer is reachable
 * @param grown the current chunk size, shared by fetches of the same groups from several peers
 */
export async function fetchGroups (
  exchange: Pick<Exchange, 'exchange' | 'moving'>,
  peer: string,
  groups: readonly number[],
  fetched: (group: number, wasInSync: boolean) => void,
  onFailed: (error: Error) => void,
  grown: ChunkSize = { groups: 0 },
  postponed?: Set<number>
): Promise<void> {
  const moving = new Map<number, FetchState>(groups.map(group => [group, 'waits']))
  exchange.moving.fetches.add(moving)
  const least = Math.max(MIN_CHUNK_GROUPS, Math.ceil(groups.length / MAX_CHUNKS))
  const left = [...groups]
  for (let size = Math.max(least, grown.groups); left.length > 0;) {
    // This peer may have much more than the last one, and no write should wait for all of it.
    const isGuess = left.length === groups.length && size > least
    const some = left.splice(0, size)
    for (const group of some) moving.set(group, isGuess ? 'waits' : 'is fetched')
    const outcome = await exchange.exchange(peer, some, fetched, postponed).catch(asError)
    for (const group of some) moving.delete(group)
    if (typeof outcome === 'number') {
      const growth = Math.min(MAX_GROWTH, 1 / outcome)
      size = grown.groups = Math.max(least, Math.floor(some.length * growth))
      continue
    }
    grown.groups = 0
    onFailed(outcome)
    // every other chunk would time out too
    if (isUnreachable(outcome) || outcome instanceof TimeoutError) break
    size = least
  }
  exchange.moving.fetches.delete(moving)
}

export interface GroupMovesParts {
  readonly held: HeldGroups
  readonly shards: Pick<ShardSet, 'stateVector'>
  readonly peers: CachePeers
  readonly near: NearReplicas
  readonly exchange: Exchange
  readonly catchUp: CatchUp
  readonly handOver: HandOver
  readonly recovered: RecoveredState
  readonly probe: PresenceCheck
  readonly roster: Roster
  readonly watch: RosterWatch
}

export class GroupMoves {
  readonly #context: CacheContext
  readonly #parts: GroupMovesParts
  /** How often the fetch of each group has failed. A syncing group then tries the next replica. */
  readonly #failures = new Map<number, number>()
  /** Groups that have waited once for a silent replica, and no longer wait for it. */
  readonly #waited = new Set<number>()
  readonly #rosters: PeerRosters
  readonly #large: LargeFetches
  readonly #joint: JointSync
  readonly #resync: PartitionResync
  readonly #departures: LeavingGroups
  readonly #steps = new CoalescingRunner(() => this.#reported(this.#step()))
  #timer: Timer | undefined
  #closed = false

  constructor (context: CacheContext, parts: GroupMovesParts) {
    this.#context = context
    this.#parts = parts
    const onFailed = (error: unknown): void => this.#failed(context.self.id, error)
    this.#rosters = new PeerRosters(parts, (peer, error) => this.#failed(peer, error))
    this.#large = new LargeFetches(
      parts.exchange,
      group => this.#reported(this.#fetchFromSources([group]))
    )
    this.#joint = new JointSync({
      ...parts,
      rosters: this.#rosters,
      fetch: (...asked) => this.#exchange(...asked),
      whole: (fetched, contactLosses) => this.#whole(fetched, contactLosses),
      onAllHeard: () => this.step(),
      onFailed
    })
    this.#departures = new LeavingGroups({ ...parts, onFailed }, context.limits)
    this.#resync = new PartitionResync({
      held: parts.held,
      moving: parts.exchange.moving,
      canAsk: peer => !this.#closed && parts.peers.has(peer) && !parts.peers.areMoreComing,
      learnRoster: peer => this.#rosters.of(peer),
      fetch: async (peer, groups, grown, postponed) => {
        const fetched: number[] = []
        const awaited = (group: number): string[] => parts.held.resyncs.awaitedIn(group)
        const left = await this.#fetchNear(peer, groups, postponed, awaited)
        await this.#exchange(peer, left, group => fetched.push(group), grown, postponed)
        return fetched
      },
      whole: (fetched, contactLosses, again) => this.#whole(fetched, contactLosses, again),
      onFailed,
      onEnded: () => this.#plan()
    }, context.limits)
  }

  /** Call it at every heartbeat, and when placement changed. */
  step (): void {
    if (this.#closed) return
    this.#resync.step()
    this.#steps.ask()
    this.#plan()
  }

  async #reported (work: Promise<void>): Promise<void> {
    await work.catch((error: unknown) => this.#failed(this.#context.self.id, error))
    this.#plan()
  }

  /** Schedules a step while a group is not in sync, in case no peer heartbeat triggers one. */
  #plan (): void {
    const { ports, timing } = this.#context
    const { held } = this.#parts
    this.#timer?.cancel()
    if (this.#closed || held.in('syncing').length + held.in('stale').length === 0) return
    this.#timer = ports.timers.after(timing.heartbeatMs, () => this.step())
  }

  async #step (): Promise<void> {
    const { held, watch } = this.#parts
    if (this.#closed) return
    watch.look()
    for (const group of this.#waited) {
      if (!held.has(group) || isInSync(held.phase(group))) this.#waited.delete(group)
    }
    await this.#large.after(held.in('syncing'), (...some) => this.#fetchFromSources(...some))
    await this.#joint.prove()
    watch.look() // a node that is alone gets no peer heartbeats
    await this.#departures.step(this.#large.groups)
  }

  /**
   * Fetches from one source at a time. The checks after a fetch take many round trips, so they
   * overlap with the next fetch if the store or repairs have already supplied most of its groups.
   * Otherwise, on a narrow link, those round trips would queue behind groups that are sent in full.
   */
  async #fetchFromSources (wanted: readonly number[], postponed?: Set<number>): Promise<void> {
    const { limits, self, topology } = this.#context
    const { held, shards } = this.#parts
    const checks: Array<Promise<void>> = []
    for (const [source, groups] of this.#sources(wanted)) {
      const empty = groups.filter(group => hasNothingOf(shards, topology.shardsOf(group)))
      if (empty.length > groups.length / 2) await Promise.all(checks.splice(0))
      if (checks.length === limits.maxPeersAtOnce) await checks.shift()
      const first = groups.filter(group => !this.#failures.has(group))
      await this.#fetchNear(source, first, postponed)
      const left = groups.filter(group => postponed?.has(group) !== true)
      const { contactLosses } = held
      const grown = { groups: 0 }
      const fetch: FetchAgain = some => this.#fetch(source, some, grown, postponed)
      const check = this.#markInSync(source, await fetch(left), contactLosses, fetch)
      checks.push(check.catch((error: unknown) => this.#failed(self.id, error)))
    }
    await Promise.all(checks)
  }

  /**
   * Marks groups as in sync that an in-sync replica has just sent. See #whole for the other
   * parameters.
   */
  async #markInSync (
    source: string,
    fetched: readonly number[],
    contactLosses: number,
    fetch: FetchAgain
  ): Promise<void> {
    const { clock } = this.#context.ports
    const { held } = this.#parts
    let fetchedMs = elapsedWithSuspendMs(clock)
    // If no replica is in sync later, this node must know which stores are gone for good.
    await this.#rosters.from(source, fetched)
    let whole = await this.#whole(await this.#takenBy(source, fetched), contactLosses, fetch)
    if (whole.size > 0 && !this.#isCurrentSince(source, fetchedMs)) {
      const again = await fetch([...whole]) // little is new: this is short
      fetchedMs = elapsedWithSuspendMs(clock)
      whole = await this.#whole(again, contactLosses, fetch)
    }
    const isHeard = this.#isCurrentSince(source, fetchedMs)
    for (const group of whole) {
      if (isHeard) held.tell(group, 'proven')
      else this.#countFailure(group)
    }
  }

  /** @returns the groups that were fetched while the source was in sync */
  async #fetch (
    source: string,
    groups: readonly number[],
    grown: ChunkSize,
    postponed?: Set<number>
  ): Promise<number[]> {
    const fetched = new Set<number>()
    await this.#exchange(
      source,
      groups,
      (group, wasInSync) => {
        if (!wasInSync) return
        fetched.add(group)
        this.#parts.held.fetchedWhole(group)
      },
      grown,
      postponed
    )
    for (const group of groups) {
      if (!fetched.has(group) && !postponed?.has(group)) this.#countFailure(group)
    }
    return [...fetched]
  }

  /**
   * Whether no write can be missing that a replica took after it was fetched from. That holds if
   * the fetch was a moment ago, or if the replica has since sent a heartbeat or left. A silent
   * replica that does not count as gone yet may still take writes. A heartbeat from the very
   * instant of the fetch says nothing about later writes.
   */
  #isCurrentSince (replica: string, fetchedMs: number): boolean {
    const { membership: { members }, ports, timing } = this.#context
    const lastHeardMs = members.get(replica)?.lastHeardMs ?? Infinity
    return lastHeardMs > fetchedMs ||
      elapsedWithSuspendMs(ports.clock) - fetchedMs <= flushedMs(timing)
  }

  async #takenBy (replica: string, groups: readonly number[]): Promise<readonly number[]> {
    try {
      return await this.#parts.recovered.takenBy(replica, groups)
    } catch (error) {
      this.#failed(replica, error)
      for (const group of groups) this.#countFailure(group) // the next replica is asked
      return []
    }
  }

  /**
   * Returns the fetched groups that lack nothing which a replica has published meanwhile. A silent
   * replica blocks a group for one step only. What it still has to send is repaired when it
   * replies.
   * @param contactLosses the value of HeldGroups.contactLosses before the fetch
   * @param fetchAgain see CatchUp.whole
   */
  async #whole (
    fetched: readonly number[],
    contactLosses: number,
    fetchAgain?: FetchAgain
  ): Promise<Set<number>> {
    const { held, catchUp } = this.#parts
    const complete = held.contactLosses !== contactLosses ? new Set(fetched) : await catchUp.whole(
      fetched,
      group => !this.#waited.has(group),
      (peer, error) => this.#failed(peer, error),
      fetchAgain
    )
    // If this node lost contact meanwhile, it may have missed more than it knows of.
    const whole = held.contactLosses === contactLosses ? complete : new Set<number>()
    for (const group of fetched) {
      if (whole.has(group)) {
        this.#failures.delete(group)
        this.#waited.delete(group)
      } else {
        this.#countFailure(group)
        if (!complete.has(group)) this.#waited.add(group)
      }
    }
    return whole
  }

  #countFailure (group: number): void {
    this.#failures.set(group, (this.#failures.get(group) ?? 0) + 1)
  }

  /** Groups the syncing groups by an in-sync source. After a failure the next source is chosen. */
  #sources (wanted: readonly number[]): Map<string, number[]> {
    const { held, peers, near } = this.#parts
    const all = peers.all()
    const bySource = groupedBy(wanted, group => {
      if (held.isDeferred(group) || held.phase(group) !== 'syncing') return undefined
      const inSync = near.sources(group, all)
      return inSync[(this.#failures.get(group) ?? 0) % Math.max(1, inSync.length)]
    })
    bySource.delete(undefined)
    return bySource as Map<string, number[]>
  }

  /**
   * Prefetches groups from replicas that are nearer than the peer. This does not make them in sync.
   * @returns the groups that were not postponed
   */
  async #fetchNear (
    peer: string,
    groups: readonly number[],
    postponed?: Set<number>,
    replicasOf?: (group: number) => readonly string[]
  ): Promise<readonly number[]> {
    for (const [nearer, some] of this.#parts.near.nearerThan(peer, groups, replicasOf)) {
      await this.#exchange(nearer, some, () => {}, { groups: 0 }, postponed)
    }
    return groups.filter(group => postponed?.has(group) !== true)
  }

  async #exchange (
    peer: string,
    groups: readonly number[],
    fetched: (group: number, wasInSync: boolean) => void,
    grown: ChunkSize,
    postponed?: Set<number>
  ): Promise<void> {
    const { exchange } = this.#parts
    await fetchGroups(
      exchange,
      peer,
      groups,
      fetched,
      error => this.#failed(peer, error),
      grown,
      postponed
    )
  }

  /** Stops dropping groups, because the node is about to close. */
  keepAll (): void {
    this.#departures.keepAll()
  }

  #failed (node: string, error: unknown): void {
    const { cache, onEvent } = this.#context
    if (this.#closed || isUnreachable(error)) return
    onEvent({ type: 'repair-failed', cache, node, error })
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
  }
}

/*
 * The presence probe finds out whether every node that runs the cache has been discovered. It is
 * used for placement groups without an in-sync replica (SPEC R20).
 *
 * A process that is connected but silent may hold data that no other has, so it is waited for. A
 * frozen machine may stay that way, and there are two ways out (SPEC R22):
 * - If its store is lost, or a later incarnation has the store, the process is ignored. A machine
 *   that loses power leaves such connections at its NATS server for minutes.
 * - Otherwise an operator gives it up as `unknown`, which counts as data loss.
 *
 * A process that replies is always waited for: it is loading, and will send heartbeats.
 */

export interface PresenceCheckParts {
  readonly held: Pick<HeldGroups, 'asked'>
  readonly peers: Pick<CachePeers, 'all'>
  readonly roster: Pick<Roster, 'isOwn' | 'endedIncarnations'>
  readonly strangers: Pick<UndiscoveredPeers, 'find'>
  readonly watch: Pick<RosterWatch, 'learn'>
}

export class PresenceCheck {
  readonly #context: CacheContext
  readonly #parts: PresenceCheckParts
  /** Whether the last probe found a process that does not reply. */
  #hasSilent = false
  /** Whether an operator has given up such processes. */
  #isGivenUp = false
  /**
   * The incarnations of the peers that have reported which incarnations they know to have ended.
   */
  readonly #reported = new Set<number>()
  #isProbing = false

  constructor (context: CacheContext, parts: PresenceCheckParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * Probes, and records the result for these groups. Does nothing while a probe is running.
   * @returns whether every node has been discovered
   * @throws whatever the probe's `find` throws
   */
  async call (groups: readonly number[]): Promise<boolean> {
    if (this.#isProbing || groups.length === 0) return false
    this.#isProbing = true
    let allDiscovered = false
    try {
      return allDiscovered = await this.#areAllDiscovered(groups)
    } finally {
      this.#isProbing = false
      this.#parts.held.asked(groups, allDiscovered)
    }
  }

  async #areAllDiscovered (groups: readonly number[]): Promise<boolean> {
    const { peers, roster, strangers } = this.#parts
    const { timing, messenger } = this.#context
    if (this.#hasSilent) await this.#learnIncarnations()
    const heard = peers.all().map(({ incarnation }) => incarnation)
    // Each incarnation costs two dozen more requests, and usually none of them still listens.
    const ended = this.#hasSilent ? roster.endedIncarnations() : []
    const once = heard.length === 0 && groups.every(group => roster.isOwn(group))
    const pastSilent = this.#isGivenUp
    const found = await strangers.find([...heard, ...ended], { once, pastSilent })
    this.#hasSilent = found === 'silent'
    this.#isGivenUp &&= this.#hasSilent
    if (messenger.otherRelease(timing.failureTimeoutMs) !== undefined) {
      this.rest() // a node of another release is not silent, so it is not given up
      return false
    }
    return found === 'nobody' || (found === 'silent' && pastSilent)
  }

  /**
   * A process that died before any peer saw it is recorded only in its own store, so ask each peer.
   */
  async #learnIncarnations (): Promise<void> {
    const { peers, watch } = this.#parts
    for (const { id, incarnation } of peers.all()) {
      if (this.#reported.has(incarnation)) continue
      // A peer that does not reply is asked again at the next probe.
      await watch.learn(id).then(() => this.#reported.add(incarnation), () => {})
    }
  }

  /**
   * Call it when no placement group waits any more. A later silent process may be a different one.
   */
  rest (): void {
    this.#hasSilent = false
    this.#isGivenUp = false
    this.#reported.clear()
  }

  /** The stores that a group loses if it goes on after the last probe. */
  get overlooked (): NodeStore[] {
    return this.#isGivenUp ? [UNNAMED_STORES] : []
  }

  /**
   * Handles an operator's statement that a store will not come back.
   * @param named the id of the store, or the name of its node
   * @returns the stores that the probe was waiting for
   */
  giveUp (named: string): NodeStore[] {
    if (named === UNNAMED && this.#hasSilent) this.#isGivenUp = true
    return named === UNNAMED ? this.overlooked : []
  }
}
