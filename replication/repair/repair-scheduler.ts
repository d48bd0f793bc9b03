/**
 * Decides when to request missing data, from which peer, and how:
 *
 *   missing batches   merged from the inbox if they arrived behind a gap; otherwise requested
 *                     again while the peer still keeps them; otherwise the group differs
 *   differing groups  an exchange (exchange.ts)
 *
 * One repair runs per peer at a time. Groups that are found meanwhile wait in a set, so a flood of
 * gaps costs one round. A moving group is fetched concurrently (`now`).
 *
 * A failed round is reported unless the peer is unreachable, and the next heartbeat that still
 * shows a difference starts another. Groups whose data this node rejects back off (exchange.ts).
 * The peers of a group are asked one after another, the nearest first.
 */
import { chunksOf } from '../../engine/base/collections.js'
import { asError } from '../../engine/base/thrown.js'
import { RemoteError } from '../../engine/errors.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { gapTimeoutMs, intervals } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { Acks } from '../deltas/acks.js'
import type { FlushSchedule } from '../deltas/flush.js'
import type { Inbox } from '../deltas/inbox.js'
import type { Outbox } from '../deltas/outbox.js'
import { CachePeers, type NearReplicas } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { HeldGroup, Member, NodeIncarnation } from '../membership/heartbeat.js'
import { isInSync } from '../membership/phases.js'
import { isUnreachable, type PeerClient } from '../peers/peer-client.js'
import type { PeerAnswer } from '../peers/peer-protocol.js'
import type { OfferedShards } from '../peers/peer-server.js'
import { hasNothingOf, type Exchange, type RepairBackoff } from './exchange.js'

/*
 * Urgency: the rate limits of repair are lifted if a caller would fail otherwise (SPEC R43).
 *
 *   a writer is overdue     its replica says so in a batch, and earlier batches are missing here
 *   no replica is in sync   no node can serve a placement group until this one has fetched it
 *   a peer is draining      it stops after drainTimeoutMs, with or without a successor
 *
 * The limits are lifted for the whole cache, because the fetch that is needed may be queued behind
 * any other, and may go to a different peer than the one that is waiting.
 */

/** Two, because one reminder may get lost. */
const REMINDERS = 2

interface UrgencyParts {
  readonly inbox: Pick<Inbox, 'missing'>
  readonly held: Pick<HeldGroups, 'in' | 'has' | 'waits'>
}

class Urgency {
  readonly #context: CacheContext
  readonly #parts: UrgencyParts
  readonly #peers: CachePeers
  /** By placement group, the replica that last reported an overdue writer. */
  readonly #overdue = new Map<number, NodeIncarnation & { readonly untilMs: number }>()
  #notInSync = { viewVersion: -1, isStale: false, syncing: [] as readonly number[] }

  constructor (context: CacheContext, parts: UrgencyParts) {
    this.#context = context
    this.#parts = parts
    this.#peers = new CachePeers(context)
  }

  /** Notes that a writer at this peer has been waiting for a long time. */
  overdue ({ id, incarnation }: NodeIncarnation, group: number): void {
    const { ports, membership } = this.#context
    const forMs = REMINDERS * (intervals.minReminderMs + membership.pace.heartbeatMs)
    this.#overdue.set(group, { id, incarnation, untilMs: ports.clock.monotonicMs() + forMs })
  }

  get isUrgent (): boolean {
    return this.#isWriterOverdue() || this.#hasNoInSyncReplica() ||
      this.#peers.all().some(({ weight }) => weight === 0)
  }

  #isWriterOverdue (): boolean {
    const { inbox, held } = this.#parts
    const nowMs = this.#context.ports.clock.monotonicMs()
    for (const [group, { id, incarnation, untilMs }] of this.#overdue) {
      const mayWait = nowMs < untilMs && held.has(group) && this.#peers.has(id)
      if (mayWait && inbox.missing(id, incarnation, group).state !== 'none') return true
      this.#overdue.delete(group)
    }
    return false
  }

  /**
   * Ignores syncing groups that wait for a store or node: no fetch helps them, and it may take
   * days.
   */
  #hasNoInSyncReplica (): boolean {
    const { held } = this.#parts
    const { viewVersion } = this.#context.membership
    if (this.#notInSync.viewVersion !== viewVersion) {
      const all = this.#peers.all()
      const hasNone = (group: number): boolean => this.#peers.inSyncAt(group, all).length === 0
      const [stale, syncing] = [held.in('stale'), held.in('syncing')]
      this.#notInSync = {
        viewVersion,
        isStale: stale.some(hasNone),
        syncing: syncing.filter(hasNone)
      }
    }
    return this.#notInSync.isStale || this.#notInSync.syncing.some(group => !held.waits(group))
  }
}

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
  readonly peerOrder: Pick<PeerOrder, 'admitGroups' | 'withNearer'>
  readonly held:
    & UrgencyParts['held']
    & Pick<
      HeldGroups,
      'in' | 'phase' | 'isDeferred' | 'isWithItsOwners' | 'isFragment' | 'skipsResync'
    >
  readonly shards: Pick<ShardSet, 'stateVector'>
}

/**
 * An unanswered request for missing batches is repeated only if it asks for at most this many. A
 * lost message is then recovered soon, and a busy node does not send much twice.
 */
export const MAX_BATCHES_TO_REPEAT = 16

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
    this.#urgency.overdue(this.#parts.client.incarnationOf(peer), group)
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
        this.#parts.peerOrder.admitGroups(
          peer,
          work,
          this.#peers,
          (...other) => this.differing(...other)
        )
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
    const { membership: { members } } = this.#context
    const { inbox, peerOrder } = this.#parts
    const incarnation = members.get(peer)?.incarnation
    if (incarnation === undefined) return
    for (const group of peerOrder.withNearer(peer, missing)) {
      const gap = inbox.missing(peer, incarnation, group)
      const isLong = gap.state === 'from' && gap.batches > MAX_BATCHES_TO_REPEAT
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
    const incarnation = client.incarnationOf(peer)
    const buffered = groups.filter(group => inbox.hasBuffered(peer, incarnation.incarnation, group))
    while (buffered.length > 0 && !this.#closed) {
      await timeSlicerOf(ports).runWithPriority(() => this.#mergeSome(incarnation, buffered))
    }
    const applied = groups.flatMap(group =>
      inbox.applied(peer, incarnation.incarnation, group) ?? []
    )
    if (applied.length > 0) await Promise.all(applied)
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
    const isRepeated = missed <= MAX_BATCHES_TO_REPEAT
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
      const merging = inbox.applied(peer, incarnation.incarnation, group)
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

/*
 * Decides when a difference between two replicas is worth an exchange. Under load their digests
 * nearly always differ, because deltas are in flight.
 *
 *   the difference           what it means                      heartbeats until repair
 *   does not change          no delta will fix it               SAME_DIFFERENCE_HEARTBEATS
 *   keeps changing           deltas may fix it                  ANY_DIFFERENCE_HEARTBEATS
 *   survived a repair        the peer lacks something, or       ANY_DIFFERENCE_HEARTBEATS
 *                            this node rejects its data
 *   is only on this side     the peer has the last common       ANY_DIFFERENCE_HEARTBEATS
 *                            root, and will ask by itself
 */

interface DifferenceState {
  readonly difference: string
  readonly still: number
  readonly moving: number
  /**
   * The difference that the last repair should have fixed. Null if there was none, or it failed.
   */
  readonly repaired: string | null
}

/**
 * Consecutive heartbeats with the same difference between two replicas before it is repaired.
 * Under load, replicas differ in most heartbeats because deltas are in flight, but not by the
 * same difference twice.
 */
const SAME_DIFFERENCE_HEARTBEATS = 2
/**
 * Consecutive heartbeats with any difference before it is repaired: 10 s at the default interval.
 */
export const ANY_DIFFERENCE_HEARTBEATS = 20

export class DigestWatch {
  readonly #seen = new Map<string, Map<number, DifferenceState>>()
  /** By peer and placement group, the last root that both had. This node has lost nothing since. */
  readonly #agreed = new Map<string, Map<number, string>>()

  /** Handles one group of a peer's heartbeat. @returns whether to repair the difference now */
  differs (
    peer: string,
    group: number,
    theirs: HeldGroup,
    root: string,
    cursorRoot: string
  ): boolean {
    let groups = this.#seen.get(peer)
    if (groups === undefined) this.#seen.set(peer, groups = new Map<number, DifferenceState>())
    const agreed = this.#agreed.get(peer) ?? new Map<number, string>()
    if (theirs.root === root) this.#agreed.set(peer, agreed.set(group, root))
    if (theirs.root === root && theirs.cursorRoot === cursorRoot) {
      groups.delete(group)
      return false
    }
    const before = groups.get(group)
    const difference = `${theirs.root} ${theirs.cursorRoot} ${root} ${cursorRoot}`
    const repaired = before?.repaired === difference ? difference : null
    const still = before?.difference === difference ? before.still + 1 : 1
    const moving = (before?.moving ?? 0) + 1
    const isBehind = theirs.cursorRoot === cursorRoot && theirs.root === agreed.get(group)
    const isStill = repaired === null && !isBehind && still >= SAME_DIFFERENCE_HEARTBEATS
    if (!isStill && moving < ANY_DIFFERENCE_HEARTBEATS) {
      groups.set(group, { difference, still, moving, repaired })
      return false
    }
    groups.set(group, { difference, still: 0, moving: 0, repaired: difference })
    return true
  }

  /**
   * After a failed repair, the differences with the peer are treated as if it had not been tried.
   */
  repairFailed (peer: string): void {
    const groups = this.#seen.get(peer) ?? new Map<number, DifferenceState>()
    for (const [group, seen] of groups) groups.set(group, { ...seen, repaired: null })
  }

  /** Call it if this node has lost some or all of a placement group. */
  lost (group: number): void {
    for (const agreed of this.#agreed.values()) agreed.delete(group)
  }

  forgetPeer (peer: string): void {
    this.#agreed.delete(peer)
    this.#seen.delete(peer)
  }
}

/*
 * Compares the heartbeats of a peer with the local state. This requests lost batches again, repairs
 * differences that persist, and makes up for lost confirmations.
 */

export interface HeartbeatComparisonParts {
  readonly shards: Pick<ShardSet, 'loggedRoot' | 'cursorRoot' | 'cursors'>
  readonly peers: Pick<CachePeers, 'cacheOf'>
  readonly held: Pick<HeldGroups, 'has'>
  readonly inbox: Pick<Inbox, 'heard'>
  readonly outbox: Pick<Outbox, 'sequence'>
  readonly acks: Pick<Acks, 'confirm' | 'waiting' | 'review'>
  readonly digests: Pick<DigestWatch, 'differs'>
  readonly named: Pick<OfferedShards, 'of'>
  readonly repairs: Pick<
    RepairScheduler,
    'missing' | 'differing' | 'heard' | 'isMoving' | 'skipsRepair'
  >
  readonly flushes: Pick<FlushSchedule, 'soon'>
}

export class HeartbeatComparison {
  readonly #parts: HeartbeatComparisonParts

  constructor (parts: HeartbeatComparisonParts) {
    this.#parts = parts
  }

  /** Handles a heartbeat of a peer that runs this cache. */
  heard (member: Member): void {
    const { inbox, repairs, acks, flushes } = this.#parts
    for (const group of inbox.heard(member)) repairs.missing(member.id, group)
    this.#compare(member)
    repairs.heard(member.id)
    acks.review() // the peer may have dropped a group
    if (acks.waiting > 0) flushes.soon() // the flush requests lost confirmations again
  }

  /** Compares the digests in a heartbeat with those of the groups held here. */
  #compare (member: Member): void {
    const { shards, peers, held, outbox, acks, digests, named, repairs } = this.#parts
    const { held: theirHeld = [], isStored = false } = peers.cacheOf(member) ?? {}
    for (const [group, theirs] of theirHeld) {
      if (!held.has(group)) continue
      const root = shards.loggedRoot(group)
      // The peer has stored all that is here, so count this as a confirmation: the real one is sent
      // only once and may have been lost. A draining peer must confirm explicitly, because it may
      // have lost its name to another process.
      if (isStored && theirs.root === root && member.weight > 0) {
        acks.confirm(member.id, group, outbox.sequence(group))
      }
      const differs = !repairs.isMoving(group) && !repairs.skipsRepair(group) &&
        shards.cursors.isRead(group) &&
        digests.differs(member.id, group, theirs, root, shards.cursorRoot(group))
      const isNamed = named.of(member.id, group).length > 0
      if (differs || isNamed) repairs.differing(member.id, group, isNamed)
    }
  }
}

/*
 * Catch-up: completes placement groups that were fetched while their replicas kept taking writes. A
 * delta that arrives before the entries that it depends on is rejected, and so are the deltas after
 * it, whichever replica sent them. A group has all acknowledged writes once it lacks no batch that
 * a replica is known to have published.
 *
 *   fetched --> is a batch of any replica missing? --no--> complete
 *                    ^                    | yes
 *                    +----- requested ----+      at most limits.maxCatchUpRounds times
 */

export interface CatchUpParts {
  readonly peers: CachePeers
  readonly inbox: Pick<Inbox, 'missing'>
  readonly repairs: Pick<RepairScheduler, 'now'>
  readonly rest: Pick<RepairBackoff, 'isGroupInBackoff'>
}

/** Fetches groups again from their original source. @returns the groups that were fetched */
export type FetchAgain = (groups: readonly number[]) => Promise<readonly number[]>

export class CatchUp {
  readonly #context: Pick<CacheContext, 'limits'>
  readonly #parts: CatchUpParts

  constructor (context: Pick<CacheContext, 'limits'>, parts: CatchUpParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * @param keepsWaiting whether a group keeps waiting for a replica that does not reply
   * @param failed called with the error of a replica that did not reply
   * @param fetchAgain called for the groups that stop waiting. The wait took seconds, and other
   *   replicas have what the silent one published meanwhile. Default: there is no other source
   * @returns the groups that are complete
   */
  async whole (
    groups: readonly number[],
    keepsWaiting: (group: number) => boolean,
    failed: (peer: string, error: unknown) => void,
    fetchAgain: FetchAgain = some => Promise.resolve(some)
  ): Promise<Set<number>> {
    const silent = new Set<string>()
    const { maxCatchUpRounds, maxPeersAtOnce } = this.#context.limits
    const ask = ([peer, some]: readonly [string, number[]]): Promise<void> =>
      this.#parts.repairs.now(peer, some).catch((error: unknown) => {
        silent.add(peer)
        failed(peer, error)
      })
    for (let round = 0; round < maxCatchUpRounds; round++) {
      const asked = [...this.#behind(groups)].filter(([peer]) => !silent.has(peer))
      if (asked.length === 0) break
      for (const some of chunksOf(asked, maxPeersAtOnce)) await Promise.all(some.map(ask))
    }
    const whole = new Set(groups)
    const lacking = new Set<number>()
    for (const [peer, some] of this.#behind(groups)) {
      for (const group of some) {
        if (!silent.has(peer) || keepsWaiting(group)) whole.delete(group)
        else lacking.add(group)
      }
    }
    const again = [...lacking].filter(group => whole.has(group))
    const fetched = new Set(again.length === 0 ? [] : await fetchAgain(again))
    for (const group of again) if (!fetched.has(group)) whole.delete(group)
    return whole
  }

  /**
   * By replica, the groups in which it is known to have published batches that are missing here.
   */
  #behind (groups: readonly number[]): Map<string, number[]> {
    const { peers, inbox, rest: backoff } = this.#parts
    const behind = new Map<string, number[]>()
    for (const peer of peers.all()) {
      const some = groups.filter(group =>
        peers.groupAt(peer, group) !== undefined && !backoff.isGroupInBackoff(peer.id, group) &&
        inbox.missing(peer.id, peer.incarnation, group).state !== 'none'
      )
      if (some.length > 0) behind.set(peer.id, some)
    }
    return behind
  }
}

/*
 * Peer order: decides which peer a repair of a placement group asks now, and which peers wait (SPEC
 * R41). Peers that are asked concurrently would each send everything that is missing, whereas a
 * peer that is asked later sends only the remainder.
 *
 *   differs --a nearer replica is to be asked, or another peer is being asked--> waiting
 *      |                                                                            |
 *      +--> asked <--- at a later heartbeat of the peer, once that is over ---------+
 *
 * Invariants:
 * - A group does not wait if a writer or the peer is waiting for it.
 * - A group does not wait for a peer whose heartbeat is late.
 * - A group waits for at most PEER_WAIT_HEARTBEATS heartbeats of its peer.
 */

/** The groups that are to be exchanged with one peer. */
interface PeerWork {
  /** The groups for the next exchange. */
  readonly differing: Set<number>
  /** The groups of the running exchange. */
  readonly asked: Set<number>
  /** Groups with a large diff. They are fetched one by one, concurrently with the other groups. */
  readonly large: Set<number>
  /** Groups that a writer or the peer is waiting for. */
  readonly urgent: Set<number>
  /** Groups that wait for other peers, each with the number of this peer's heartbeats so far. */
  readonly waiting: Map<number, number>
}

/**
 * For this many heartbeats (10 s by default), the repair from one peer waits for that from
 * another. After that both may send the same data, but a slow peer no longer delays what only the
 * other one has.
 */
const PEER_WAIT_HEARTBEATS = 20

export class PeerOrder {
  readonly #near: Pick<NearReplicas, 'nearerThan' | 'isOnTime' | 'distanceTo'>
  readonly #held: Pick<HeldGroups, 'phase'>

  constructor (
    near: Pick<NearReplicas, 'nearerThan' | 'isOnTime' | 'distanceTo'>,
    held: Pick<HeldGroups, 'phase'>
  ) {
    this.#near = near
    this.#held = held
  }

  /** Returns the groups that can be fetched from a nearer replica than this peer. */
  withNearer (peer: string, groups: Iterable<number>): number[] {
    return [...this.#near.nearerThan(peer, groups).values()].flat()
  }

  /**
   * Moves each differing group of a peer to `asked` or to `waiting`.
   * @param all the work of all peers
   * @param differs schedules an exchange of a group with another peer
   */
  admitGroups (
    peer: string,
    work: PeerWork,
    all: ReadonlyMap<string, PeerWork>,
    differs: (peer: string, group: number) => void
  ): void {
    const { differing, asked, urgent, waiting } = work
    const fresh = [...differing].filter(group => !urgent.has(group) && !waiting.has(group))
    for (const [nearer, groups] of this.#near.nearerThan(peer, fresh)) {
      for (const group of groups) differs(nearer, group)
    }
    const others = [...all].filter(([id]) => id !== peer && this.#near.isOnTime(id))
      .map(([id, theirs]) =>
        [theirs, this.#near.distanceTo(id) < this.#near.distanceTo(peer)] as const
      )
    for (const group of differing) {
      const heartbeats = waiting.get(group) ?? 0
      const waits = !urgent.has(group) && heartbeats < PEER_WAIT_HEARTBEATS &&
        others.some(([theirs, isNearer]) => this.#goesFirst(theirs, isNearer, group))
      if (waits) waiting.set(group, heartbeats)
      else {
        waiting.delete(group)
        asked.add(group)
      }
    }
    differing.clear()
  }

  /** A group that is not in sync is serialized shard by shard instead (exchange.ts). */
  #goesFirst (theirs: PeerWork, isNearer: boolean, group: number): boolean {
    const isUnderWay = theirs.asked.has(group) || theirs.large.has(group)
    if (!isNearer) return isUnderWay && isInSync(this.#held.phase(group))
    return isUnderWay || theirs.differing.has(group) || theirs.waiting.has(group)
  }
}
