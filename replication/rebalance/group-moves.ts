/**
 * The loop that brings placement groups in sync and hands them over. Each step asks `nextStep`
 * (replication/groups/readiness.ts) what each group needs, and does that for all groups that need
 * the same:
 *
 *   resync -> PartitionResync
 *   fetch  -> probe -> get rosters -> merge -> hand over the groups that are leaving
 *
 * One step runs at a time, however often it is triggered. A failed step is reported, and retried at
 * the next heartbeat, or at once if it was triggered meanwhile. Two kinds of work run beside the
 * steps. Stale groups lack only a few seconds of writes, and should not wait for groups that are
 * fetched in full. And no group should wait for one with a very large diff (SPEC R31).
 */
import { elapsedWithSuspendMs, type Timer } from '../../engine/ports.js'
import { flushedMs } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import { mergeStep, nextStep, type Step } from '../groups/readiness.js'
import type { NodeStore } from '../groups/roster-state.js'
import type { Roster } from '../groups/roster.js'
import { isUnreachable } from '../peers/peer-client.js'
import { hasNothingOf } from '../repair/exchange.js'
import type { FetchAgain } from '../repair/repair-scheduler.js'
import { GroupFetcher, type ChunkSize, type GroupFetcherParts } from './group-fetcher.js'
import { LeavingGroups, type HandOver } from './handover.js'
import { PartitionResync } from './partition-resync.js'
import type { PresenceCheck } from './presence-check.js'
import type { RecoveredState } from './recovered-state.js'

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

  trigger (): void {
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

interface GroupMovesParts extends GroupFetcherParts {
  readonly shards: Pick<ShardSet, 'stateVector'>
  readonly peers: CachePeers
  readonly handOver: HandOver
  readonly recovered: RecoveredState
  readonly probe: PresenceCheck
  readonly roster: Roster
}

export class GroupMoves {
  readonly #context: CacheContext
  readonly #parts: GroupMovesParts
  readonly #fetcher: GroupFetcher
  readonly #resync: PartitionResync
  readonly #leaving: LeavingGroups
  readonly #steps = new CoalescingRunner(() => this.#reported(this.#step()))
  /** The groups with a large diff, until their fetch ends. Repair and handover skip them. */
  readonly #large = new Set<number>()
  readonly #largeQueue: number[] = []
  readonly #largeFetches = new CoalescingRunner(() => this.#fetchLarge())
  #timer: Timer | undefined
  #closed = false

  constructor (context: CacheContext, parts: GroupMovesParts) {
    const { held, peers, exchange: { moving } } = parts
    const onFailed = (error: unknown): void => this.#failed(context.self.id, error)
    this.#context = context
    this.#parts = parts
    this.#fetcher = new GroupFetcher(parts, (peer, error) => this.#failed(peer, error))
    this.#leaving = new LeavingGroups({ ...parts, onFailed }, context.limits)
    this.#resync = new PartitionResync({
      held,
      moving,
      fetcher: this.#fetcher,
      canAsk: peer => !this.#closed && peers.has(peer) && !peers.areMoreComing,
      onFailed,
      onEnded: () => this.#schedule()
    }, context.limits)
    moving.postponed.add(this.#large)
  }

  /** Call it at every heartbeat, and when placement changed. */
  step (): void {
    if (this.#closed) return
    this.#resync.step()
    this.#steps.trigger()
    this.#schedule()
  }

  async #step (): Promise<void> {
    const { held, watch } = this.#parts
    if (this.#closed) return
    watch.update()
    this.#fetcher.forgetFinished()
    await this.#fetchSmall(held.in('syncing'))
    await this.#syncWithoutSource(held.in('syncing'))
    watch.update() // a node that is alone gets no peer heartbeats
    await this.#leaving.step(this.#large)
  }

  /** Fetches the groups that have an in-sync source, and queues those that turn out to be large. */
  async #fetchSmall (syncing: readonly number[]): Promise<void> {
    const groups = syncing.filter(group => !this.#large.has(group))
    try {
      await this.#fetchFromSources(groups, this.#large)
    } finally {
      this.#largeQueue.push(...groups.filter(group => this.#large.has(group)))
      if (this.#largeQueue.length > 0) this.#largeFetches.trigger()
    }
  }

  async #fetchLarge (): Promise<void> {
    for (let group; (group = this.#largeQueue.shift()) !== undefined;) {
      await this.#reported(this.#fetchFromSources([group]))
      this.#large.delete(group)
    }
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
    for (const [source, groups] of this.#bySource(wanted)) {
      const empty = groups.filter(group => hasNothingOf(shards, topology.shardsOf(group)))
      if (empty.length > groups.length / 2) await Promise.all(checks.splice(0))
      if (checks.length === limits.maxPeersAtOnce) await checks.shift()
      const first = groups.filter(group => this.#fetcher.failuresOf(group) === 0)
      await this.#fetcher.prefetch(source, first, postponed)
      const left = groups.filter(group => postponed?.has(group) !== true)
      const { contactLosses } = held
      const grown = { groups: 0 }
      const fetch: FetchAgain = some => this.#fetch(source, some, grown, postponed)
      const check = this.#markInSync(source, await fetch(left), contactLosses, fetch)
      checks.push(check.catch((error: unknown) => this.#failed(self.id, error)))
    }
    await Promise.all(checks)
  }

  /** The groups to fetch, by their source. After a failure the next source is chosen. */
  #bySource (groups: readonly number[]): Map<string, number[]> {
    const { held, peers } = this.#parts
    const all = peers.all()
    const bySource = new Map<string, number[]>()
    for (const group of groups) {
      const step = nextStep(held.syncingFacts(group, all))
      if (step.action !== 'fetch') continue
      const source = step.from[this.#fetcher.failuresOf(group) % step.from.length] as string
      bySource.getOrInsert(source, []).push(group)
    }
    return bySource
  }

  /**
   * Marks groups as in sync that an in-sync replica has just sent. See GroupFetcher.catchUp for the
   * other parameters.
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
    await this.#getRoster(source, fetched)
    const taken = await this.#takenBy(source, fetched)
    let whole = await this.#fetcher.catchUp(taken, contactLosses, fetch)
    if (whole.size > 0 && !this.#isCurrentSince(source, fetchedMs)) {
      const again = await fetch([...whole]) // little is new: this is short
      fetchedMs = elapsedWithSuspendMs(clock)
      whole = await this.#fetcher.catchUp(again, contactLosses, fetch)
    }
    const isCurrent = this.#isCurrentSince(source, fetchedMs)
    for (const group of whole) {
      if (isCurrent) held.apply(group, 'synced')
      else this.#fetcher.countFailure(group)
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
    await this.#fetcher.fetch(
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
      if (!fetched.has(group) && !postponed?.has(group)) this.#fetcher.countFailure(group)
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
      // The next step asks the next replica.
      for (const group of groups) this.#fetcher.countFailure(group)
      return []
    }
  }

  /** Takes the groups that have no in-sync replica as far as they can go (SPEC R20, R22). */
  async #syncWithoutSource (syncing: readonly number[]): Promise<void> {
    const { held, peers, roster, probe, watch } = this.#parts
    if (syncing.length === 0) probe.reset()
    const all = peers.all()
    const steps = new Map(syncing.map(group => [group, nextStep(held.syncingFacts(group, all))]))
    const needing = (...actions: Array<Step['action']>): number[] =>
      [...steps].filter(([, { action }]) => actions.includes(action)).map(([group]) => group)
    this.#probe(needing('probe'))

    const candidates = needing('get-rosters', 'merge')
    await this.#getRosters(candidates)
    // The rosters decide which stores are needed. The view is checked again after the merge.
    const replicas = new Map<number, readonly string[]>()
    for (const group of candidates) {
      const step = mergeStep(held.syncingFacts(group))
      if (step.action === 'merge') replicas.set(group, step.from)
    }

    const { contactLosses } = held
    const merged = new Map(replicas.keys().map(group => [group, new Set<string>()]))
    const grown = { groups: 0 }
    for (const { id } of peers.all()) {
      const theirs = [...replicas].filter(([, from]) => from.includes(id)).map(([group]) => group)
      if (theirs.length === 0) continue
      await this.#fetcher.fetch(id, theirs, group => merged.get(group)?.add(id), grown)
      // Fetch the roster again: the peer may have found damage only now, while it read its store
      // for this fetch. A new cache has nothing stored, so its first start skips this request.
      const isNew = theirs.every(group => roster.isNew(group) && !roster.migrated.has(group))
      if (isNew || await this.#fetcher.fetchRoster(id)) continue
      for (const from of merged.values()) from.delete(id)
    }

    const lost = new Map<number, NodeStore[]>()
    const whole = await this.#fetcher.catchUp([...merged.keys()], contactLosses)
    for (const [group, from] of merged) {
      const { action } = nextStep({ ...held.syncingFacts(group), merged: from })
      if (action !== 'mark-in-sync' || !whole.has(group)) continue
      lost.set(group, [...roster.lost(group), ...probe.overlooked])
      held.apply(group, 'synced')
    }
    watch.beganWithout(lost)
  }

  /** Probes for undiscovered nodes, and triggers the next step if there are none. */
  #probe (groups: readonly number[]): void {
    void this.#parts.probe.run(groups).then(allDiscovered => {
      if (allDiscovered) this.step()
    }, (error: unknown) => this.#failed(this.#context.self.id, error))
  }

  async #getRosters (groups: readonly number[]): Promise<void> {
    for (const { id } of this.#parts.peers.all()) await this.#getRoster(id, groups)
  }

  /** Asks for the peer's roster, unless it has sent it since these groups began to sync. */
  async #getRoster (peer: string, groups: readonly number[]): Promise<void> {
    const { held } = this.#parts
    const waiting = held.groupsNeedingRoster(peer, groups)
    if (waiting.length > 0 && await this.#fetcher.fetchRoster(peer)) {
      held.rosterReceived(peer, waiting)
    }
  }

  async #reported (work: Promise<void>): Promise<void> {
    await work.catch((error: unknown) => this.#failed(this.#context.self.id, error))
    this.#schedule()
  }

  /** Schedules a step while a group is not in sync, in case no peer heartbeat triggers one. */
  #schedule (): void {
    const { ports, timing } = this.#context
    const { held } = this.#parts
    this.#timer?.cancel()
    if (this.#closed || held.in('syncing').length + held.in('stale').length === 0) return
    this.#timer = ports.timers.after(timing.heartbeatMs, () => this.step())
  }

  #failed (node: string, error: unknown): void {
    const { cache, onEvent } = this.#context
    if (this.#closed || isUnreachable(error)) return
    onEvent({ type: 'repair-failed', cache, node, error })
  }

  /** Stops dropping groups, because the node is about to close. */
  keepAll (): void {
    this.#leaving.keepAll()
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
  }
}
