/**
 * The work on placement groups that come or go. A group that may lack something is fetched, and
 * thereby proven. A group that goes is given up once its owners have proved that they cover it.
 *
 *   stale    from each holder that was met again (reunite.ts)
 *   syncing  from one proven holder, which takes what this node brought (brought.ts); where there
 *            is none, from every holder (joint-proof.ts)
 *   both     before that from a nearer holder (groups/near-holders.ts), and then what holders
 *            published meanwhile (catch-up.ts)
 *
 * One step runs at a time, however often one is asked for; a step that fails is reported, and taken
 * again with the next heartbeat, or as soon as it was asked for meanwhile. Stale groups have a lane
 * of their own. They lack the writes of a few seconds, and would wait for groups that are fetched
 * whole.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import { goneByMs, type Timer } from '../../engine/ports.js'
import { flushedMs } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { CatchUp, FetchAgain } from '../repair/catch-up.js'
import { hasNothingOf } from '../repair/diff-fetch.js'
import type { Exchange } from '../repair/exchange.js'
import { isOutOfReach } from '../peers/peer-client.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { NearHolders } from '../groups/near-holders.js'
import type { Brought } from './brought.js'
import { Departures } from './departures.js'
import type { HandOver } from './hand-over.js'
import { JointProof } from './joint-proof.js'
import { LargeFetches } from './large-fetches.js'
import { OneAtATime } from './one-at-a-time.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isProven } from '../membership/phase-names.js'
import type { Roster } from '../roster/roster.js'
import { PeerRosters } from './peer-rosters.js'
import { Reuniter } from './reunite.js'
import type { RollCall } from './roll-call.js'
import type { RosterWatch } from './roster-watch.js'
import { fetchWhole, type PieceSize } from './whole-fetch.js'

export interface GroupMovesParts {
  readonly held: HeldGroups
  readonly shards: Pick<ShardSet, 'stateVector'>
  readonly peers: CachePeers
  readonly near: NearHolders
  readonly exchange: Exchange
  readonly catchUp: CatchUp
  readonly handOver: HandOver
  readonly brought: Brought
  readonly rollCall: RollCall
  readonly roster: Roster
  readonly watch: RosterWatch
}

export class GroupMoves {
  readonly #context: CacheContext
  readonly #parts: GroupMovesParts
  /** How often a group was not fetched whole: a syncing one is asked of the next holder then. */
  readonly #failures = new Map<number, number>()
  /** Groups that have waited for a holder that does not answer, and wait for it no longer. */
  readonly #waited = new Set<number>()
  readonly #rosters: PeerRosters
  readonly #large: LargeFetches
  readonly #joint: JointProof
  readonly #reuniter: Reuniter
  readonly #departures: Departures
  readonly #steps = new OneAtATime(() => this.#reported(this.#step()))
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
    this.#joint = new JointProof({
      ...parts,
      rosters: this.#rosters,
      fetch: (...asked) => this.#exchange(...asked),
      whole: (fetched, contactLosses) => this.#whole(fetched, contactLosses),
      onAllHeard: () => this.step(),
      onFailed
    })
    this.#departures = new Departures({ ...parts, onFailed }, context.limits)
    this.#reuniter = new Reuniter({
      held: parts.held,
      moving: parts.exchange.moving,
      canAsk: peer => !this.#closed && parts.peers.has(peer) && !parts.peers.areMoreComing,
      learnRoster: peer => this.#rosters.of(peer),
      fetch: async (peer, groups, grown, putOff) => {
        const fetched: number[] = []
        const awaited = (group: number): string[] => parts.held.reunions.awaitedIn(group)
        const left = await this.#fetchNear(peer, groups, putOff, awaited)
        await this.#exchange(peer, left, group => fetched.push(group), grown, putOff)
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
    this.#reuniter.step()
    this.#steps.ask()
    this.#plan()
  }

  async #reported (work: Promise<void>): Promise<void> {
    await work.catch((error: unknown) => this.#failed(this.#context.self.id, error))
    this.#plan()
  }

  /** Where a group waits for its proof, no heartbeat of others may come to cause the next step. */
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
      if (!held.has(group) || isProven(held.phase(group))) this.#waited.delete(group)
    }
    await this.#large.after(held.in('syncing'), (...some) => this.#fetchFromSources(...some))
    await this.#joint.prove()
    watch.look() // a node that is alone hears no heartbeat
    await this.#departures.step(this.#large.groups)
  }

  /**
   * One source at a time is fetched from. The proof after a fetch takes many trips, so it runs
   * beside the next fetch where the store or repairs have brought most of those groups. On a narrow
   * link the trips would wait behind groups that come whole.
   */
  async #fetchFromSources (wanted: readonly number[], putOff?: Set<number>): Promise<void> {
    const { limits, self, topology } = this.#context
    const { held, shards } = this.#parts
    const proofs: Array<Promise<void>> = []
    for (const [source, groups] of this.#sources(wanted)) {
      const empty = groups.filter(group => hasNothingOf(shards, topology.shardsOf(group)))
      if (empty.length > groups.length / 2) await Promise.all(proofs.splice(0))
      if (proofs.length === limits.maxPeersAtOnce) await proofs.shift()
      const first = groups.filter(group => !this.#failures.has(group))
      await this.#fetchNear(source, first, putOff)
      const left = groups.filter(group => putOff?.has(group) !== true)
      const { contactLosses } = held
      const grown = { groups: 0 }
      const fetch: FetchAgain = some => this.#fetch(source, some, grown, putOff)
      const proof = this.#prove(source, await fetch(left), contactLosses, fetch)
      proofs.push(proof.catch((error: unknown) => this.#failed(self.id, error)))
    }
    await Promise.all(proofs)
  }

  /** Groups become ready that one proven holder has just sent. The rest is as for #whole. */
  async #prove (
    source: string,
    fetched: readonly number[],
    contactLosses: number,
    fetch: FetchAgain
  ): Promise<void> {
    const { clock } = this.#context.ports
    const { held } = this.#parts
    let fetchedMs = goneByMs(clock)
    // Later, with nobody proven, this node has to know who is gone for good.
    await this.#rosters.from(source, fetched)
    let whole = await this.#whole(await this.#takenBy(source, fetched), contactLosses, fetch)
    if (whole.size > 0 && !this.#isHeardSince(source, fetchedMs)) {
      const again = await fetch([...whole]) // little is new: this is short
      fetchedMs = goneByMs(clock)
      whole = await this.#whole(again, contactLosses, fetch)
    }
    const isHeard = this.#isHeardSince(source, fetchedMs)
    for (const group of whole) {
      if (isHeard) held.tell(group, 'proven')
      else this.#missed(group)
    }
  }

  /** @returns those that the source had, and was proven to have */
  async #fetch (
    source: string,
    groups: readonly number[],
    grown: PieceSize,
    putOff?: Set<number>
  ): Promise<number[]> {
    const fetched = new Set<number>()
    await this.#exchange(
      source,
      groups,
      (group, wasProven) => {
        if (!wasProven) return
        fetched.add(group)
        this.#parts.held.fetchedWhole(group)
      },
      grown,
      putOff
    )
    for (const group of groups) if (!fetched.has(group) && !putOff?.has(group)) this.#missed(group)
    return [...fetched]
  }

  /**
   * Whether nothing can be missing that a holder took after it was fetched from: that was a moment
   * ago, or the holder was heard since, or has left. A silent holder that is not taken for gone yet
   * may still take writes. A heartbeat of the very instant of the fetch says nothing about later.
   */
  #isHeardSince (holder: string, fetchedMs: number): boolean {
    const { membership: { members }, ports, timing } = this.#context
    const lastHeardMs = members.get(holder)?.lastHeardMs ?? Infinity
    return lastHeardMs > fetchedMs || goneByMs(ports.clock) - fetchedMs <= flushedMs(timing)
  }

  async #takenBy (holder: string, groups: readonly number[]): Promise<readonly number[]> {
    try {
      return await this.#parts.brought.takenBy(holder, groups)
    } catch (error) {
      this.#failed(holder, error)
      for (const group of groups) this.#missed(group) // the next holder is asked
      return []
    }
  }

  /**
   * Those of the fetched groups that lack nothing which a holder published meanwhile. A holder that
   * does not answer keeps a group back in one step, and no longer in the next: what it has yet to
   * say is repaired when it answers.
   * @param contactLosses those of the held groups before anything was fetched
   * @param fetchAgain as in CatchUp.whole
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
    // Out of touch meanwhile, this node may have missed more than it has heard of.
    const whole = held.contactLosses === contactLosses ? complete : new Set<number>()
    for (const group of fetched) {
      if (whole.has(group)) {
        this.#failures.delete(group)
        this.#waited.delete(group)
      } else {
        this.#missed(group)
        if (!complete.has(group)) this.#waited.add(group)
      }
    }
    return whole
  }

  #missed (group: number): void {
    this.#failures.set(group, (this.#failures.get(group) ?? 0) + 1)
  }

  /** The syncing groups by the proven holder to fetch them from: after a failure the next one. */
  #sources (wanted: readonly number[]): Map<string, number[]> {
    const { held, peers, near } = this.#parts
    const all = peers.all()
    const bySource = groupedBy(wanted, group => {
      if (held.isDeferred(group) || held.phase(group) !== 'syncing') return undefined
      const proven = near.sources(group, all)
      return proven[(this.#failures.get(group) ?? 0) % Math.max(1, proven.length)]
    })
    bySource.delete(undefined)
    return bySource as Map<string, number[]>
  }

  /**
   * Fetches groups from holders that are nearer than the peer. That proves nothing.
   * @returns the groups that were not put off
   */
  async #fetchNear (
    peer: string,
    groups: readonly number[],
    putOff?: Set<number>,
    holdersOf?: (group: number) => readonly string[]
  ): Promise<readonly number[]> {
    for (const [nearer, some] of this.#parts.near.nearerThan(peer, groups, holdersOf)) {
      await this.#exchange(nearer, some, () => {}, { groups: 0 }, putOff)
    }
    return groups.filter(group => putOff?.has(group) !== true)
  }

  async #exchange (
    peer: string,
    groups: readonly number[],
    fetched: (group: number, wasProven: boolean) => void,
    grown: PieceSize,
    putOff?: Set<number>
  ): Promise<void> {
    const { exchange } = this.#parts
    await fetchWhole(
      exchange,
      peer,
      groups,
      fetched,
      error => this.#failed(peer, error),
      grown,
      putOff
    )
  }

  /** From now on no group is given up here: the node is about to close. */
  keepAll (): void {
    this.#departures.keepAll()
  }

  #failed (node: string, error: unknown): void {
    const { cache, onEvent } = this.#context
    if (this.#closed || isOutOfReach(error)) return
    onEvent({ type: 'repair-failed', cache, node, error })
  }

  close (): void {
    this.#closed = true
    this.#timer?.cancel()
  }
}
