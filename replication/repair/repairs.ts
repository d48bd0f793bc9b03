/**
 * When a peer is asked for something that is missing here, and in which way:
 *
 *   missing batches   taken from the inbox where they came behind a gap; else asked for again,
 *                     while the peer still keeps them; else the groups differ
 *   differing groups  an exchange (exchange.ts)
 *
 * Per peer one such repair runs at a time, and the groups found meanwhile wait as a set, so a flood
 * of gaps costs one round. A group that moves is fetched beside it (`now`). A failed round is
 * reported, unless the peer is out of reach; the next heartbeat that still shows a difference
 * starts another. Groups of which this node refuses what the peer has rest
 * (repair-rest.ts). Peers take turns in a group, the nearest first (peers/repair-turns.ts).
 */
import { gapPatienceMs } from '../../engine/timing.js'
import { asError } from '../../engine/base/thrown.js'
import { RemoteError } from '../../engine/errors.js'
import { turnsOf } from '../../engine/turns.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { Inbox } from '../deltas/inbox.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeLife } from '../membership/heartbeat.js'
import type { DigestWatch } from './digest-watch.js'
import { hasNothingOf } from './diff-fetch.js'
import type { Exchange } from './exchange.js'
import { isOutOfReach, type PeerClient } from '../peers/peer-client.js'
import type { PeerAnswer } from '../peers/peer-protocol.js'
import type { PeerWork, RepairTurns } from '../peers/repair-turns.js'
import type { RepairRest } from './repair-rest.js'
import { Urgency, type UrgencyParts } from '../peers/rates/urgency.js'

/** Groups of one peer that wait for their repair. */
interface RepairWork extends PeerWork {
  readonly missing: Set<number>
  busy: boolean
}

function workOf (missing: readonly number[] = []): RepairWork {
  return {
    missing: new Set(missing),
    differing: new Set(),
    asked: new Set(),
    large: new Set(),
    urgent: new Set(),
    waiting: new Map(),
    busy: false
  }
}

export interface RepairsParts {
  readonly client: PeerClient
  readonly inbox: Inbox
  readonly exchange: Exchange
  readonly rest: RepairRest
  readonly digests: DigestWatch
  readonly turns: Pick<RepairTurns, 'sortOut' | 'withNearer'>
  readonly held:
    & UrgencyParts['held']
    & Pick<
      HeldGroups,
      'in' | 'phase' | 'isDeferred' | 'isWithItsOwners' | 'isFragment' | 'passesOver'
    >
  readonly shards: Pick<ShardSet, 'stateVector'>
}

export class Repairs {
  readonly #context: CacheContext
  readonly #parts: RepairsParts
  readonly #peers = new Map<string, RepairWork>()
  readonly #urgency: Urgency
  #closed = false

  constructor (context: CacheContext, parts: RepairsParts) {
    this.#context = context
    this.#parts = parts
    const urgency = this.#urgency = new Urgency(context, parts)
    if (parts.client.rated !== undefined) parts.client.rated.isUrgent = () => urgency.isUrgent
  }

  /** A writer at this peer has waited for long for batches of the group that are missing here. */
  overdue (peer: string, group: number): void {
    this.#urgency.overdue(this.#parts.client.life(peer), group)
  }

  /**
   * Batches of this peer are missing in a group.
   * @param isWaitedFor whether a writer waits until they are here
   */
  missing (peer: string, group: number, isWaitedFor = false): void {
    const { rest, exchange: { moving } } = this.#parts
    const isLeftOut = isWaitedFor ? moving.get(group) === 'is fetched' : moving.has(group)
    if (isLeftOut || rest.groupRests(peer, group)) return
    this.#work(peer).missing.add(group)
    if (isWaitedFor) this.#work(peer).urgent.add(group)
    this.#start(peer, gapPatienceMs(this.#context.timing))
  }

  /**
   * The peer's state of a group differs from ours, and not because something is on its way.
   * @param isWaitedFor whether the peer waits until this node has what it has
   */
  differing (peer: string, group: number, isWaitedFor = false): void {
    if (this.isMoving(group) || this.#parts.rest.groupRests(peer, group)) return
    this.#work(peer).differing.add(group)
    if (isWaitedFor) this.#work(peer).urgent.add(group)
    this.#start(peer, 0)
  }

  /** A heartbeat of the peer has come: groups that wait for other peers may have their turn. */
  heard (peer: string): void {
    const work = this.#peers.get(peer)
    if (work === undefined) return
    for (const [group, beats] of work.waiting) {
      if (!this.isNeedless(group)) this.differing(peer, group)
      if (work.differing.has(group)) work.waiting.set(group, beats + 1)
      else work.waiting.delete(group)
    }
  }

  /** Whether the group is fetched whole. Heartbeats show what is missing then. */
  isMoving (group: number): boolean {
    return this.#parts.exchange.moving.has(group)
  }

  /**
   * Whether the group is deferred, or only waits to be given up. A node that was alone has taken
   * every group, and would fetch each of them whole, from each of its holders. A stray that has
   * something is repaired while an owner is still fetching: it confirms writes in that one's place.
   * A fragment has as much to fetch as that owner. Nodes that start one by one all have some.
   */
  isNeedless (group: number): boolean {
    const { held, shards } = this.#parts
    if (held.isDeferred(group)) return true
    if (held.phase(group) === 'stale') return held.passesOver(group)
    if (held.phase(group) !== 'stray') return false
    return held.isWithItsOwners(group) || held.isFragment(group) ||
      hasNothingOf(shards, this.#context.topology.shardsOf(group))
  }

  /**
   * Fetches what is missing of these groups at once, whether or not a repair is under way.
   * @throws UnavailableError when the peer has left; as PeerClient.ask does
   */
  async now (peer: string, groups: readonly number[]): Promise<void> {
    const work = workOf(groups)
    await this.#resend(peer, work)
    if (work.differing.size > 0) await this.#parts.exchange.exchange(peer, [...work.differing])
  }

  /** How many placement groups wait for a repair by some peer, or for their first fetch. */
  get waitingGroups (): number {
    const works = [...this.#peers.values()]
    const sets = works.flatMap(it => [it.missing, it.differing, it.large, it.waiting.keys()])
    const unproven = (['syncing', 'stale'] as const).map(phase => this.#parts.held.in(phase))
    return new Set([...sets, ...unproven].flatMap(groups => [...groups])).size
  }

  forgetPeer (peer: string): void {
    this.#peers.delete(peer)
  }

  #work (peer: string): RepairWork {
    let work = this.#peers.get(peer)
    if (work === undefined) this.#peers.set(peer, work = workOf())
    return work
  }

  #start (peer: string, delayMs: number): void {
    const work = this.#work(peer)
    if (work.busy || this.#closed) return
    work.busy = true
    this.#context.ports.timers.after(delayMs, () => {
      void this.#repair(peer, work)
    })
  }

  async #repair (peer: string, work: RepairWork): Promise<void> {
    try {
      let failure: Error | undefined
      for (const group of work.missing) if (this.isNeedless(group)) work.missing.delete(group)
      for (const group of work.large) {
        work.missing.delete(group)
        work.differing.delete(group)
      }
      this.#leaveLongGaps(peer, work)
      if (work.missing.size > 0) {
        await this.#resend(peer, work).catch((error: unknown) => {
          failure = asError(error)
        })
      }
      // Also where no batch came again: that may fail for ever, and this is what mends it then.
      if (work.differing.size > 0 && !isOutOfReach(failure)) {
        this.#parts.turns.sortOut(peer, work, this.#peers, (...other) => this.differing(...other))
        const putOff = new Set<number>()
        await this.#parts.exchange.exchange(peer, [...work.asked], undefined, putOff)
        void this.#fetchLarge(peer, work.large, putOff)
      } else if (failure !== undefined) throw failure
    } catch (error) {
      this.#failed(peer, error)
      work.missing.clear()
      work.differing.clear()
    } finally {
      work.busy = false
      work.asked.clear()
      for (const group of work.urgent) {
        if (!work.missing.has(group) && !work.differing.has(group)) work.urgent.delete(group)
      }
    }
    if (work.missing.size + work.differing.size > 0) this.#start(peer, 0)
  }

  /**
   * Only their author has batches by their numbers, but a nearer holder has what is in them. A few
   * are asked of the author all the same: that takes one trip, and two exchanges take four.
   */
  #leaveLongGaps (peer: string, { missing, differing, urgent }: RepairWork): void {
    const { membership: { members }, limits } = this.#context
    const { inbox, turns } = this.#parts
    const incarnation = members.get(peer)?.incarnation
    if (incarnation === undefined) return
    for (const group of turns.withNearer(peer, missing)) {
      const gap = inbox.missing(peer, incarnation, group)
      const isLong = gap.state === 'from' && gap.batches > limits.maxBatchesToRepeat
      if (!isLong || urgent.has(group)) continue
      missing.delete(group)
      differing.add(group)
    }
  }

  async #fetchLarge (peer: string, large: Set<number>, more: ReadonlySet<number>): Promise<void> {
    const isRunning = large.size > 0
    for (const group of more) large.add(group)
    for (const group of isRunning ? [] : large) {
      if (!this.#closed && !this.isMoving(group)) {
        await this.#parts.exchange.exchange(peer, [group])
          .catch((error: unknown) => this.#failed(peer, error))
      }
      large.delete(group)
    }
  }

  #failed (peer: string, error: unknown): void {
    const { cache, onEvent } = this.#context
    if (!this.#closed && !isOutOfReach(error)) {
      onEvent({ type: 'repair-failed', cache, node: peer, error })
    }
    this.#parts.digests.repairFailed(peer)
  }

  /** Asks for batches again. Groups where that is not enough are left as differing. */
  async #resend (peer: string, work: RepairWork): Promise<void> {
    const { membership, cache, limits, ports, onEvent } = this.#context
    const { client, inbox } = this.#parts
    const groups = [...work.missing]
    work.missing.clear()
    if (!membership.members.has(peer)) return
    const life = client.life(peer)
    const buffered = groups.filter(group => inbox.hasBuffered(peer, life.incarnation, group))
    while (buffered.length > 0 && !this.#closed) {
      await turnsOf(ports).runAhead(() => this.#mergeSome(life, buffered))
    }
    const judged = groups.flatMap(group => inbox.judged(peer, life.incarnation, group) ?? [])
    if (judged.length > 0) await Promise.all(judged)
    const ask: Array<[group: number, from: number]> = []
    let missed = 0
    for (const group of groups) {
      const missing = inbox.missing(peer, life.incarnation, group)
      if (missing.state === 'unknown') work.differing.add(group)
      else if (missing.state === 'from') {
        ask.push([group, missing.sequence])
        missed += missing.batches
      }
    }
    if (ask.length === 0) return
    const asked = new Map(ask)
    let batches = 0
    const question = { groups: ask.slice(0, limits.maxItemsPerRequest) }
    const isRepeated = missed <= limits.maxBatchesToRepeat
    const answer = await client.ask(life, 'resend', question, { isRepeated }).catch(
      (error: unknown): PeerAnswer<'resend'> => {
        if (!(error instanceof RemoteError)) throw error
        return ask.map(([group]) => [group, null]) // the peer is there, and another way may work
      }
    )
    for (const [group, found] of answer) {
      for (const batch of found ?? []) {
        if (batch.incarnation === life.incarnation) void inbox.merge(peer, group, batch)
      }
      const merging = inbox.judged(peer, life.incarnation, group)
      if (merging !== undefined) await merging
      const still = inbox.missing(peer, life.incarnation, group)
      if (still.state !== 'none') work.differing.add(group)
      // A batch that was refused, in whole or in part, moves no position.
      const hasMoved = still.state !== 'from' || still.sequence !== asked.get(group)
      if (hasMoved) batches += found?.length ?? 0
    }
    if (batches > 0) onEvent({ type: 'gap-repaired', cache, node: peer, batches })
  }

  /**
   * Merges one piece of the batches that came behind gaps: they may be megabytes.
   * @param groups loses those whose next batch is not there, or cannot be merged
   */
  #mergeSome ({ id, incarnation }: NodeLife, groups: number[]): void {
    const { maxMergedAtOnce, maxMergedAtOnceBytes } = this.#context.limits
    const { inbox } = this.#parts
    for (let batches = 0, bytes = 0; batches < maxMergedAtOnce && !this.#closed; batches++) {
      const [group] = groups
      if (group === undefined) return
      bytes += inbox.bufferedBytes(id, incarnation, group)
      if (batches > 0 && bytes > maxMergedAtOnceBytes) return
      if (!inbox.mergeBuffered(id, incarnation, group)) groups.shift()
    }
  }

  close (): void {
    this.#closed = true
    this.#parts.client.rated?.close()
  }
}
