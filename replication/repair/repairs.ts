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
import { gapTimeoutMs } from '../../engine/timing.js'
import { asError } from '../../engine/base/thrown.js'
import { RemoteError } from '../../engine/errors.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { Inbox } from '../deltas/inbox.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import type { DigestWatch } from './digest-watch.js'
import { hasNothingOf } from './diff-fetch.js'
import type { Exchange } from './exchange.js'
import { isUnreachable, type PeerClient } from '../peers/peer-client.js'
import type { PeerAnswer } from '../peers/peer-protocol.js'
import type { PeerWork, PeerOrder } from '../peers/repair-turns.js'
import type { RepairBackoff } from './repair-rest.js'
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

export interface RepairSchedulerParts {
  readonly client: PeerClient
  readonly inbox: Inbox
  readonly exchange: Exchange
  readonly rest: RepairBackoff
  readonly digests: DigestWatch
  readonly turns: Pick<PeerOrder, 'admitGroups' | 'withNearer'>
  readonly held:
    & UrgencyParts['held']
    & Pick<
      HeldGroups,
      'in' | 'phase' | 'isDeferred' | 'isWithItsOwners' | 'isFragment' | 'skipsResync'
    >
  readonly shards: Pick<ShardSet, 'stateVector'>
}

export class RepairScheduler {
  readonly #context: CacheContext
  readonly #parts: RepairSchedulerParts
  readonly #peers = new Map<string, RepairWork>()
  readonly #urgency: Urgency
  #closed = false

  constructor (context: CacheContext, parts: RepairSchedulerParts) {
    this.#context = context
    this.#parts = parts
    const urgency = this.#urgency = new Urgency(context, parts)
    if (parts.client.rated !== undefined) parts.client.rated.isUrgent = () => urgency.isUrgent
  }

  /**
   * A writer at this peer has waited a long time for this node to get missing batches of the group.
   */
  overdue (peer: string, group: number): void {
    this.#urgency.overdue(this.#parts.client.life(peer), group)
  }

  /**
   * Schedules the repair of missing batches of this peer in a group.
   * @param isWaitedFor whether a writer is waiting for them to arrive here
   */
  missing (peer: string, group: number, isWaitedFor = false): void {
    const { rest: backoff, exchange: { moving } } = this.#parts
    const isLeftOut = isWaitedFor ? moving.get(group) === 'is fetched' : moving.has(group)
    if (isLeftOut || backoff.isGroupInBackoff(peer, group)) return
    this.#work(peer).missing.add(group)
    if (isWaitedFor) this.#work(peer).urgent.add(group)
    this.#start(peer, gapTimeoutMs(this.#context.timing))
  }

  /**
   * Schedules an exchange of a group that differs from the peer's, and not just by deltas in
   * flight.
   * @param isWaitedFor whether the peer is waiting for this node to fetch its data
   */
  differing (peer: string, group: number, isWaitedFor = false): void {
    if (this.isMoving(group) || this.#parts.rest.isGroupInBackoff(peer, group)) return
    this.#work(peer).differing.add(group)
    if (isWaitedFor) this.#work(peer).urgent.add(group)
    this.#start(peer, 0)
  }

  /** Call it at each heartbeat of the peer. It retries the groups that wait for other peers. */
  heard (peer: string): void {
    const work = this.#peers.get(peer)
    if (work === undefined) return
    for (const [group, heartbeats] of work.waiting) {
      if (!this.skipsRepair(group)) this.differing(peer, group)
      if (work.differing.has(group)) work.waiting.set(group, heartbeats + 1)
      else work.waiting.delete(group)
    }
  }

  /**
   * Whether the group is being fetched in full. Heartbeats show afterwards what is still missing.
   */
  isMoving (group: number): boolean {
    return this.#parts.exchange.moving.has(group)
  }

  /**
   * Whether repair should skip the group, because it is deferred or only waits to be dropped. A
   * node that was alone has taken every group, and would otherwise fetch each one in full from each
   * of its replicas.
   *
   * A stray replica that has data is repaired while an owner is still fetching, because it confirms
   * writes in that owner's place. A fragment is not, because it has as much to fetch as the owner.
   * Nodes that start one by one all have some fragments.
   */
  skipsRepair (group: number): boolean {
    const { held, shards } = this.#parts
    if (held.isDeferred(group)) return true
    if (held.phase(group) === 'stale') return held.skipsResync(group)
    if (held.phase(group) !== 'stray') return false
    return held.isWithItsOwners(group) || held.isFragment(group) ||
      hasNothingOf(shards, this.#context.topology.shardsOf(group))
  }

  /**
   * Fetches what is missing of these groups at once, even if a repair is running.
   * @throws UnavailableError if the peer has left; whatever PeerClient.ask throws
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
    const notInSync = (['syncing', 'stale'] as const).map(phase => this.#parts.held.in(phase))
    return new Set([...sets, ...notInSync].flatMap(groups => [...groups])).size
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
      for (const group of work.missing) if (this.skipsRepair(group)) work.missing.delete(group)
      for (const group of work.large) {
        work.missing.delete(group)
        work.differing.delete(group)
      }
      this.#divertLongGaps(peer, work)
      if (work.missing.size > 0) {
        await this.#resend(peer, work).catch((error: unknown) => {
          failure = asError(error)
        })
      }
      // Run the exchange even if the resend failed. It may fail for ever, and this is the fallback.
      if (work.differing.size > 0 && !isUnreachable(failure)) {
        this.#parts.turns.admitGroups(peer, work, this.#peers, (...other) => this.differing(...other))
        const postponed = new Set<number>()
        await this.#parts.exchange.exchange(peer, [...work.asked], undefined, postponed)
        void this.#fetchLarge(peer, work.large, postponed)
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
   * Turns long gaps into exchanges if a nearer replica exists. Only their author can resend
   * batches, but a nearer replica has their contents. Short gaps are still requested from the
   * author: that takes one round trip, whereas two exchanges take four.
   */
  #divertLongGaps (peer: string, { missing, differing, urgent }: RepairWork): void {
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
    if (!this.#closed && !isUnreachable(error)) {
      onEvent({ type: 'repair-failed', cache, node: peer, error })
    }
    this.#parts.digests.repairFailed(peer)
  }

  /**
   * Requests missing batches again. Groups for which that is not enough are marked as differing.
   */
  async #resend (peer: string, work: RepairWork): Promise<void> {
    const { membership, cache, limits, ports, onEvent } = this.#context
    const { client, inbox } = this.#parts
    const groups = [...work.missing]
    work.missing.clear()
    if (!membership.members.has(peer)) return
    const incarnation = client.life(peer)
    const buffered = groups.filter(group => inbox.hasBuffered(peer, incarnation.incarnation, group))
    while (buffered.length > 0 && !this.#closed) {
      await timeSlicerOf(ports).runWithPriority(() => this.#mergeSome(incarnation, buffered))
    }
    const judged = groups.flatMap(group => inbox.judged(peer, incarnation.incarnation, group) ?? [])
    if (judged.length > 0) await Promise.all(judged)
    const ask: Array<[group: number, from: number]> = []
    let missed = 0
    for (const group of groups) {
      const missing = inbox.missing(peer, incarnation.incarnation, group)
      if (missing.state === 'unknown') work.differing.add(group)
      else if (missing.state === 'from') {
        ask.push([group, missing.sequence])
        missed += missing.batches
      }
    }
    if (ask.length === 0) return
    const asked = new Map(ask)
    let batches = 0
    const request = { groups: ask.slice(0, limits.maxItemsPerRequest) }
    const isRepeated = missed <= limits.maxBatchesToRepeat
    const answer = await client.ask(incarnation, 'resend', request, { isRepeated }).catch(
      (error: unknown): PeerAnswer<'resend'> => {
        if (!(error instanceof RemoteError)) throw error
        return ask.map(([group]) => [group, null]) // the peer is alive, so an exchange may work
      }
    )
    for (const [group, found] of answer) {
      for (const batch of found ?? []) {
        if (batch.incarnation === incarnation.incarnation) void inbox.merge(peer, group, batch)
      }
      const merging = inbox.judged(peer, incarnation.incarnation, group)
      if (merging !== undefined) await merging
      const still = inbox.missing(peer, incarnation.incarnation, group)
      if (still.state !== 'none') work.differing.add(group)
      // A batch that was rejected, in whole or in part, does not advance the position.
      const hasMoved = still.state !== 'from' || still.sequence !== asked.get(group)
      if (hasMoved) batches += found?.length ?? 0
    }
    if (batches > 0) onEvent({ type: 'gap-repaired', cache, node: peer, batches })
  }

  /**
   * Merges one chunk of the batches that were buffered behind gaps. They may total megabytes.
   * @param groups a group is removed from it if its next batch is absent or cannot be merged
   */
  #mergeSome ({ id, incarnation }: NodeIncarnation, groups: number[]): void {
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
