/**
 * The work on placement groups that come or go. A group that may lack something is fetched, and
 * thereby proven. A group that goes is given up once its owners have proved that they cover it.
 *
 *   stale    from each replica that was met again (reunite.ts)
 *   syncing  from one proven replica, which takes what this node brought (brought.ts); where there
 *            is none, from every replica (joint-proof.ts)
 *   both     before that from a nearer replica (groups/near-holders.ts), and then what replicas
 *            published meanwhile (catch-up.ts)
 *
 * One step runs at a time, however often one is asked for; a step that fails is reported, and taken
 * again with the next heartbeat, or as soon as it was asked for meanwhile. Stale groups have a lane
 * of their own. They lack the writes of a few seconds, and would wait for groups that are fetched
 * whole.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import { elapsedWithSuspendMs, type Timer } from '../../engine/ports.js'
import { flushedMs } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { CatchUp, FetchAgain } from '../repair/catch-up.js'
import { hasNothingOf } from '../repair/diff-fetch.js'
import type { Exchange } from '../repair/exchange.js'
import { isUnreachable } from '../peers/peer-client.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { NearReplicas } from '../groups/near-holders.js'
import type { RecoveredState } from './brought.js'
import { LeavingGroups } from './departures.js'
import type { HandOver } from './hand-over.js'
import { JointSync } from './joint-proof.js'
import { LargeFetches } from './large-fetches.js'
import { CoalescingRunner } from './one-at-a-time.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isInSync } from '../membership/phase-names.js'
import type { Roster } from '../roster/roster.js'
import { PeerRosters } from './peer-rosters.js'
import { PartitionResync } from './reunite.js'
import type { PresenceCheck } from './roll-call.js'
import type { RosterWatch } from './roster-watch.js'
import { fetchGroups, type ChunkSize } from './whole-fetch.js'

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
    for (const group of groups) if (!fetched.has(group) && !postponed?.has(group)) this.#countFailure(group)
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
    return lastHeardMs > fetchedMs || elapsedWithSuspendMs(ports.clock) - fetchedMs <= flushedMs(timing)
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
