/**
 * One anti-entropy exchange: fetches from a peer everything that it has of some placement groups
 * and that this node lacks.
 *
 *   sketch round (round trip 1) -> the shards that differ -> their diffs (round trip 2)
 *
 * One round covers all the groups, unless thousands of shards differ. In that case the groups of
 * each round are fetched before the next round, and stay fetched if a later one fails.
 *
 * An exchange is always a pull. The node that lacks data requests it at its own pace, which
 * provides flow control. repair-scheduler.ts decides when an exchange is worth its round trips.
 */
import { settledWithin } from '../../engine/async/timers.js'
import { groupedBy } from '../../engine/base/collections.js'
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { asError } from '../../engine/base/thrown.js'
import { EnvelopeError, TimeoutError } from '../../engine/errors.js'
import { headLengthOf } from '../../engine/log/update-heads.js'
import type { Clock } from '../../engine/ports.js'
import type { Steps } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { StoreBackpressure, type Persister } from '../../storage/write-behind.js'
import type { CacheContext } from '../contexts.js'
import type { Inbox } from '../deltas/inbox.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { isInSync, type Phase } from '../membership/phases.js'
import { hasLocality, type Locality } from '../membership/placement.js'
import type { FetchedDiff } from '../peers/block-fetch.js'
import { isUnreachable, type PeerClient, type RateLimitStats } from '../peers/peer-client.js'
import { assertHistory, BYTES_OF, type DiffsAnswer, type RequestedVectors,
  type ShardBlocks } from '../peers/peer-protocol.js'
import type { OfferedShards } from '../peers/peer-server.js'
import { asManyAsFit, splitIntoRequests } from '../transport/envelope.js'
import { applyDiff, applyInChunks, retireAsSender, Transfers,
  type TransferProgress } from './diff-transfer.js'
import type { RepairCause, RepairCounters, SketchRoundTrips } from './sketch-round.js'

/*
 * Locks on the syncing and stale shards that have a request in flight. A diff is computed from the
 * state vector in the request, so replicas that are asked concurrently would each send all that the
 * shard lacks. That is common after a partition and under load, when gaps are repaired from each
 * replica while the fetch runs.
 *
 *   free --requested from one replica--> taken --reply merged, or timeout--> free
 *
 * The next replica is asked with the updated state vector, and sends only the remainder.
 *
 * An unanswered request holds a shard for at most timing.requestTimeoutMs. A silent replica delays
 * the others by that much once, and a slow one with each of its replies.
 */

/**
 * Whether fetches lock the shard. An in-sync or stray replica never waits for a silent peer,
 * because writes may depend on it. Locking costs a resync about two round trips, which pays off if
 * its bytes may cross zones or hosts.
 */
function locksShards (phase: Phase | undefined, self: Locality): boolean {
  return phase === 'syncing' || (phase === 'stale' && hasLocality(self))
}

export class ShardFetchLocks {
  readonly #context: Pick<CacheContext, 'ports' | 'timing'>
  readonly #taken = new Map<number, Promise<void>>()

  constructor (context: Pick<CacheContext, 'ports' | 'timing'>) {
    this.#context = context
  }

  isTaken (shard: number): boolean {
    return this.#taken.has(shard)
  }

  /**
   * Resolves when one of these shards is released. Another request may have taken it again by then.
   */
  async freed (shards: readonly number[]): Promise<void> {
    await Promise.race(new Set(shards.map(shard => this.#taken.get(shard) ?? Promise.resolve())))
  }

  /**
   * @param shards must be free
   * @param work the request for them, and the merge of its reply
   * @param isAnswered whether the reply has arrived. The lock then outlasts the timeout: the delay
   *   is this node's own, and a second reply would add to it
   */
  take (shards: readonly number[], work: Promise<unknown>, isAnswered: () => boolean): void {
    if (shards.length === 0) return
    const { ports, timing } = this.#context
    const free = (): void => {
      for (const shard of shards) this.#taken.delete(shard)
    }
    const freed = settledWithin(work, ports.timers, timing.requestTimeoutMs)
      .then(isOver => !isOver && isAnswered() ? work.then(free, free) : free())
    for (const shard of shards) this.#taken.set(shard, freed)
  }
}

/*
 * The shards of one fetch whose diffs did not fit into a reply. Each is sent in blocks, which costs
 * at least one round trip. The first replies are small (replication/peers/peer-client.ts), so
 * shards of ordinary size end up here too. Those are requested together again once replies have
 * grown.
 */

/**
 * With a smaller factor, a fluctuating reply size would request the same shards again and again.
 */
const MIN_GROWTH = 2

class LargeDiffs {
  /**
   * By shard, the size of the reply that it did not fit into, or its minimum size if that is
   * greater.
   */
  readonly #shards = new Map<number, number>()

  get size (): number {
    return this.#shards.size
  }

  get all (): number[] {
    return [...this.#shards.keys()]
  }

  add (shard: number, bytes: number): void {
    this.#shards.set(shard, bytes)
  }

  /** Removes and returns the shards that may fit into a reply of this size. */
  takeFitting (answerBytes: number): number[] {
    const fitting = [...this.#shards].filter(([, bytes]) => bytes * MIN_GROWTH <= answerBytes)
    for (const [shard] of fitting) this.#shards.delete(shard)
    return fitting.map(([shard]) => shard)
  }

  /** Removes and returns the first shard. There must be one. */
  takeFirst (): number {
    const [shard] = this.#shards.keys()
    this.#shards.delete(shard as number)
    return shard as number
  }
}

/*
 * The second round trip of an exchange: requests the diffs above the local state vectors and merges
 * them. It asks again for shards that did not fit into the reply. Diffs that are too large for any
 * reply are fetched last, in blocks (diff-transfer.ts), so that no large shard delays the small
 * ones.
 */

interface DiffFetchParts {
  readonly client: PeerClient
  readonly roundTrips: Pick<SketchRoundTrips, 'compare' | 'diffs'>
  readonly counters: Pick<RepairCounters, 'spent' | 'round'>
  readonly shards: ShardSet
  readonly held: HeldGroups
  readonly rest: RepairBackoff
  readonly named: OfferedShards
  /** Records each shard that has merged entries from a peer, for the scrub's vote. */
  readonly sources?: { add(shard: number, peer: string): void }
  readonly transfers: Transfers
  readonly persister: Pick<Persister, 'unstoredBytes' | 'synced'>
}

/** Updated while a fetch runs, so that the results are known even if it fails. */
interface FetchTotals {
  /** The shards that received something new. */
  readonly merged: number[]
  /** The size of the new entries. */
  entryBytes: number
}

interface DiffRequest {
  readonly peer: NodeIncarnation
  readonly wanted: readonly number[]
  /** The reply to the first request, if it came with the round. */
  readonly came: DiffsAnswer | undefined
  readonly left: ShardsLeft
  readonly gains: FetchTotals
  /** See Exchange.exchange. */
  readonly postponed: Set<number> | undefined
}

/**
 * A shard that did not fit must be requested again with its vector, so a request names only a few
 * times as many shards as fitted into the last reply.
 */
const PAGE_GROWTH = 4
const MIN_PAGE_SHARDS = 64

interface FetchResult {
  readonly bytes: number
  readonly failed: Set<number>
  readonly refused: Set<number>
  /** Groups that were skipped, in whole or in part, because they went back to their owners. */
  readonly givenBack: Set<number>
  /** Groups in which the peer was not in sync when it replied. */
  readonly notInSync: Set<number>
  /**
   * Groups in which the peer may still have deleted records. It is asked to fetch from here first.
   */
  readonly below: Set<number>
  /** The error of the first transfer that failed because of its own shard. */
  readonly failure: Error | undefined
}

/** Whether no write of these shards was ever seen here. */
export function hasNothingOf (
  shards: Pick<ShardSet, 'stateVector'>,
  those: readonly number[]
): boolean {
  return those.every(shard => shards.stateVector(shard).size === 0)
}

/**
 * Rejects a reply about shards that were not requested. Such a shard would be opened and stored
 * even if the cache does not have it, and a wrong entry in `rest` would be requested for ever.
 * @throws EnvelopeError if the reply names a shard that was not requested, or one twice in `rest`
 */
function assertAsked (
  peer: NodeIncarnation,
  page: RequestedVectors,
  { diffs, rest, tooLarge }: DiffsAnswer
): void {
  const asked = new Set(page.map(([shard]) => shard))
  const named = [...diffs.map(({ shard }) => shard), ...tooLarge.map(([shard]) => shard)]
  const other = named.find(shard => !asked.has(shard)) ?? rest.find(shard => !asked.delete(shard))
  if (other === undefined) return
  throw new EnvelopeError(
    'shape',
    `the reply of ${peer.id} contains shard ${other}, which was not requested`
  )
}

class DiffFetch {
  readonly #context: CacheContext
  readonly #parts: DiffFetchParts
  readonly #asked: ShardFetchLocks
  #closed = false

  constructor (context: CacheContext, parts: DiffFetchParts) {
    this.#context = context
    this.#parts = parts
    this.#asked = new ShardFetchLocks(context)
  }

  /**
   * Fetches and merges the diffs of these shards, in as many requests as needed.
   * @returns among other things, `failed`: the groups with a diff that was not merged, or that the
   *   peer has dropped; and `refused`: the groups with a diff that was rejected, now or recently
   */
  async fetch ({ peer, wanted, came, left, gains, postponed }: DiffRequest): Promise<FetchResult> {
    const { client, roundTrips, counters, shards, held, rest, transfers, persister } = this.#parts
    const { topology, limits } = this.#context
    const failed = new Set<number>()
    const notInSync = new Set<number>()
    const below: number[] = []
    const isDue = (shard: number): boolean => !rest.isShardInBackoff(peer.id, shard)
    const refused = new Set(
      wanted.filter(shard => !isDue(shard)).map(shard => topology.groupOf(shard))
    )
    const pace = new StoreBackpressure(this.#context, persister)
    const large = new LargeDiffs()
    let failure: Error | undefined
    const givenBack = new Set<number>()
    const isWanted = (shard: number): boolean => {
      const group = topology.groupOf(shard)
      if (!givenBack.has(group) && this.#isGivenBack(peer.id, group)) givenBack.add(group)
      return !givenBack.has(group)
    }
    const { sources } = this.#parts
    let [bytes, blockBytes, pageShards] = [0, 0, Infinity]
    const isClosed = (): boolean => this.#closed
    const unmerged = new Set<number>()
    const merge = function* (diff: FetchedDiff): Steps {
      yield* shards.longMerges.settle(diff.shard)
      if (isClosed() || !isWanted(diff.shard)) return
      const group = topology.groupOf(diff.shard)
      const outcome = yield* applyDiff(shards, diff, held.phase(group), limits)
      if (outcome === 'merged') sources?.add(diff.shard, peer.id)
      unmerged.delete(diff.shard)
      if (outcome !== 'below' && !isClosed()) yield* retireAsSender(shards, diff)
      if (outcome === 'merged') {
        const { shard, update } = diff
        gains.merged.push(shard)
        gains.entryBytes += Array.isArray(update)
          ? blockBytes
          : update.length - headLengthOf(update)
      } else if (outcome === 'below') below.push(diff.shard)
      else if (outcome === 'refused') {
        rest.refused(peer.id, diff.shard)
        refused.add(group)
      } else if (outcome !== 'known') failed.add(group)
    }
    let answered: unknown
    /** @returns the shards that did not fit into the answer */
    const mergePage = async (page: Array<[shard: number, known: Uint8Array]>) => {
      const capacityBytes = client.replyBytesFor(peer)
      const { diffs, rest: unsent, ...now } = answered === undefined && came !== undefined
        ? came
        : await roundTrips.diffs(peer, page)
      assertAsked(peer, page, { diffs, rest: unsent, ...now })
      answered = page
      for (const group of now.gone) failed.add(group)
      for (const [shard, size] of now.tooLarge) {
        shards.materializer.fallBehind(shard)
        if (postponed && size > client.promptBytesAt(peer)) postponed.add(topology.groupOf(shard))
        else large.add(shard, Math.max(size, capacityBytes))
      }
      for (const group of now.unproven) notInSync.add(group)
      for (const { update } of diffs) bytes += update.length
      for (const { shard } of diffs) {
        unmerged.add(shard)
        shards.materializer.fallBehind(shard)
      }
      await applyInChunks({ ...this.#context, shards, isClosed }, diffs, merge)
      for (const shard of isClosed() ? unmerged : []) failed.add(topology.groupOf(shard))
      return unsent
    }
    const transfer = async (shard: number): Promise<void> => {
      const group = topology.groupOf(shard)
      blockBytes = 0
      const onAnswer = async (answer: ShardBlocks): Promise<void> => {
        if (!answer.isProven) notInSync.add(group)
        const size = BYTES_OF.blocks(answer)
        bytes += size
        blockBytes += size
        counters.spent('diffs', size)
        if (pace.isAhead && answer.end === null) await pace.wait()
      }
      const order = { peer, shard, isWanted: () => isWanted(shard), onAnswer, merge }
      const fetch = () => transfers.fetch(order)
      const outcome = await (shards.isOversize(shard) ? fetch() : shards.during(shard, fetch))
        .catch(
          (error: unknown) => {
            // every other shard would time out too
            if (isUnreachable(error) || error instanceof TimeoutError) throw error
            failure ??= asError(error)
          }
        )
      if (outcome === 'waited') waiting.push(shard)
      else if (outcome !== 'fetched') failed.add(group)
    }
    let waiting = wanted.filter(isDue)
    while ((waiting = waiting.filter(isWanted)).length + large.size > 0 && !this.#closed) {
      left.shards = waiting.length + large.size
      if (pace.isAhead) await pace.wait()
      if (waiting.length === 0) waiting = large.takeFitting(client.replyBytesFor(peer))
      if (waiting.length === 0) {
        await transfer(large.takeFirst())
        continue
      }
      const free = waiting.filter(shard => !this.#asked.isTaken(shard))
      const taken = waiting.filter(shard => this.#asked.isTaken(shard))
      if (free.length === 0) {
        await this.#asked.freed(taken)
        continue
      }
      const page = asManyAsFit(this.#vectors(free.slice(0, pageShards)), limits)
      const merging = mergePage(page)
      const needsLock = (shard: number): boolean =>
        locksShards(held.phase(topology.groupOf(shard)), this.#context.self)
      this.#asked.take(
        free.slice(0, page.length).filter(needsLock),
        merging,
        () => answered === page
      )
      const unsent = await merging
      if (unsent.length === page.length) {
        throw new Error(`${peer.id} sent none of the ${unsent.length} requested shards`)
      }
      pageShards = Math.max(MIN_PAGE_SHARDS, PAGE_GROWTH * (page.length - unsent.length))
      waiting = unsent.concat(free.slice(page.length), taken)
    }
    // left over only after close
    for (const shard of [...waiting, ...large.all]) failed.add(topology.groupOf(shard))
    await this.#offer(peer, below)
    const groupsBelow = new Set(below.map(shard => topology.groupOf(shard)))
    return { bytes, failed, refused, givenBack, notInSync, below: groupsBelow, failure }
  }

  /**
   * Whether to stop fetching a group that has gone back to its owners. A short partition assigns a
   * node more groups, and takes them back before they are fetched. Continuing would delay the
   * resync by seconds, and leave a copy that must be handed over. A stray replica that has data
   * does continue: while it is below the GC horizon of the owners, it cannot give them that data.
   */
  #isGivenBack (peer: string, group: number): boolean {
    const { held, named, shards } = this.#parts
    const phase = held.phase(group)
    if (phase === undefined) return true
    if (phase === 'stale') return named.of(peer, group).length === 0 && held.skipsResync(group)
    return phase === 'stray' && named.of(peer, group).length === 0 &&
      hasNothingOf(shards, this.#context.topology.shardsOf(group))
  }

  /** Asks the peer to fetch these shards from here. If that fails, the next exchange asks again. */
  async #offer (peer: NodeIncarnation, offered: readonly number[]): Promise<void> {
    const { self, limits } = this.#context
    for (const shards of splitIntoRequests([...this.#vectors(offered)], limits)) {
      await this.#parts.client.ask(peer, 'takes', { from: self.id, shards }).catch(() => {})
    }
  }

  /** The local state vectors of these shards. */
  *#vectors (shards: readonly number[]): Generator<[shard: number, known: Uint8Array]> {
    for (const shard of shards) yield [shard, encodeStateVector(this.#parts.shards.known(shard))]
  }

  close (): void {
    this.#closed = true
  }
}

/* The progress of a cache's fetches, so that the status shows movement during a long one. */

/** Updated by a running fetch. */
interface ShardsLeft {
  shards: number
}

export interface FetchStats {
  readonly fetchedBytes: number
  readonly shardsToFetch: number
  readonly transfers: TransferProgress[]
  readonly repairLimits?: RateLimitStats
}

class FetchProgress {
  readonly #client: Pick<PeerClient, 'fetchedBytes' | 'rated'>
  readonly #transfers: Pick<Transfers, 'progress'>
  readonly #fetches = new Set<ShardsLeft>()

  constructor (
    client: Pick<PeerClient, 'fetchedBytes' | 'rated'>,
    transfers: Pick<Transfers, 'progress'>
  ) {
    this.#client = client
    this.#transfers = transfers
  }

  async during<T> (fetch: (left: ShardsLeft) => Promise<T>): Promise<T> {
    const left = { shards: 0 }
    this.#fetches.add(left)
    try {
      return await fetch(left)
    } finally {
      this.#fetches.delete(left)
    }
  }

  /** Whether a fetch from the peer is running that may take minutes to finish any shard. */
  hasLongFetchFrom (peer: string): boolean {
    return this.#client.rated?.hasWaiting(peer) === true ||
      this.#transfers.progress.some(({ node }) => node === peer)
  }

  get stats (): FetchStats {
    return {
      ...this.#client.rated && { repairLimits: { ...this.#client.rated.stats } },
      fetchedBytes: this.#client.fetchedBytes,
      shardsToFetch: [...this.#fetches].reduce((sum, { shards }) => sum + shards, 0),
      transfers: this.#transfers.progress
    }
  }
}

/**
 * The placement groups that are being fetched in full (replication/rebalance/group-fetcher.ts). A
 * concurrent repair would fetch them again. Several fetches may include the same group, so each has
 * its own states.
 */
export type FetchState = 'waits' | 'is fetched'

export class MovingGroups {
  /** For each running fetch, the groups that it has not finished. */
  readonly fetches = new Set<ReadonlyMap<number, FetchState>>()
  /** For each join or resync, the groups that were postponed because they are large. */
  readonly postponed = new Set<ReadonlySet<number>>()

  /** The state in the most advanced fetch, or undefined if no fetch includes the group. */
  get (group: number): FetchState | undefined {
    let found: FetchState | undefined
    for (const groups of this.postponed) if (groups.has(group)) found = 'waits'
    for (const marks of this.fetches) if (found !== 'is fetched') found = marks.get(group) ?? found
    return found
  }

  has (group: number): boolean {
    return this.get(group) !== undefined
  }
}

export interface ExchangeParts extends Omit<DiffFetchParts, 'transfers'> {
  readonly inbox: Inbox
}

export class Exchange {
  readonly moving = new MovingGroups()
  readonly progress: FetchProgress
  readonly transfers: Transfers
  readonly #context: CacheContext
  readonly #parts: ExchangeParts
  readonly #diffs: DiffFetch

  constructor (context: CacheContext, parts: ExchangeParts) {
    this.#context = context
    this.#parts = parts
    const isAwaited = (shard: number): boolean => this.moving.has(context.topology.groupOf(shard))
    this.transfers = new Transfers(context, {
      ...parts,
      isAwaited,
      longMerges: parts.shards.longMerges
    })
    this.#diffs = new DiffFetch(context, { ...parts, transfers: this.transfers })
    this.progress = new FetchProgress(parts.client, this.transfers)
  }

  /**
   * Afterwards, everything that the peer had published in these groups before the call is merged
   * here, unless an update was rejected. Groups in backoff are skipped, and so are groups that go
   * back to their owners, even half-way.
   * @param fetched called as soon as a group that the peer holds is fully merged, so that progress
   *   survives a later failure. `wasInSync` says whether the peer had all acknowledged writes of
   *   the group. It comes from the reply, because the heartbeat by which the peer was chosen may be
   *   old
   * @param postponed collects the groups with a diff above PeerClient.promptBytesAt, which is then
   *   not fetched. By default all diffs are fetched
   * @returns the amount received, in units of limits.maxDiffReplyBytes. It may be a fraction
   * @throws UnavailableError if the peer has left; whatever PeerClient.ask throws; after all
   *   groups, whatever Transfers.fetch has thrown
   */
  async exchange (
    peer: string,
    groups: readonly number[],
    fetched: (group: number, wasInSync: boolean) => void = () => {},
    postponed?: Set<number>
  ): Promise<number> {
    const { cache, limits, topology, onEvent } = this.#context
    const { client, shards, inbox, rest, named, roundTrips, counters } = this.#parts
    const [asked, { history }] = [client.incarnationOf(peer), topology]
    let [repaired, bytes] = [0, 0]
    let failure: Error | undefined
    let open: readonly number[] = groups.filter(group => !rest.isGroupInBackoff(peer, group))
    while (open.length > 0) {
      shards.assertCapacity()
      const causes = new Map(open.map(group => [group, causeOf(this.#parts, asked, group)]))
      const found = await roundTrips.compare(asked, open)
      open = found.left
      const offered = [...found.facts.keys()].flatMap(group => named.of(peer, group))
      const wanted = [...new Set([...found.shards, ...offered])]
      const came = wanted.length === found.shards.length ? found.diffs : undefined
      const gains: FetchTotals = { merged: [], entryBytes: 0 }
      const causeIn = (shard: number) => causes.get(topology.groupOf(shard)) ?? 'no-gap'
      const { failed, refused, givenBack, notInSync, below, ...outcome } = await this.progress
        .during(left => this.#diffs.fetch({ peer: asked, wanted, came, left, gains, postponed }))
        .finally(() => counters.round(peer, groupedBy(gains.merged, causeIn), gains.entryBytes))
      assertHistory(topology, history)
      const isLeft = (group: number): boolean =>
        givenBack.has(group) || postponed?.has(group) === true
      named.fetched(peer, wanted.filter(shard => !isLeft(topology.groupOf(shard))))
      repaired += gains.merged.length
      bytes += outcome.bytes
      failure ??= outcome.failure
      for (const [group, { sequence, isInSync: wasInSync }] of found.facts) {
        if (isLeft(group)) continue
        if (failed.has(group)) rest.failed(peer, group)
        else if (refused.has(group)) rest.begin(peer, group)
        else if (below.has(group)) rest.below(peer, group)
        else rest.fetched(peer, group)
        if (failed.has(group) || refused.has(group) || below.has(group)) continue
        inbox.caughtUp(peer, asked.incarnation, group, sequence)
        if (wasInSync) {
          this.transfers.broken.forget(({ shard }) => topology.groupOf(shard) === group)
        }
        fetched(group, wasInSync && !notInSync.has(group))
      }
    }
    if (repaired > 0) onEvent({ type: 'digest-repaired', cache, node: peer, shards: repaired })
    if (failure !== undefined) throw failure
    return bytes / limits.maxDiffReplyBytes
  }

  /**
   * Whether data that the peer has offered may be in transit. Groups whose fetches keep failing do
   * not count: a rejected diff is fetched again and again, and under a rate limit or over a slow
   * link that would look like constant progress.
   */
  isTakingFrom (peer: string): boolean {
    const { named, held, rest } = this.#parts
    return this.progress.hasLongFetchFrom(peer) &&
      named.groups(peer).some(group => held.has(group) && !rest.keepsFailing(peer, group))
  }

  close (): void {
    this.#diffs.close()
    this.transfers.close()
  }
}

/** Why a placement group may lack something that the peer has. */
function causeOf (
  { held, inbox, named }: ExchangeParts,
  peer: NodeIncarnation,
  group: number
): RepairCause {
  const phase = held.phase(group)
  if (!isInSync(phase)) return phase === 'stale' ? 'cut-off' : 'syncing'
  if (named.of(peer.id, group).length > 0) return 'offered'
  return inbox.missing(peer.id, peer.incarnation, group).state === 'none'
    ? 'no-gap'
    : 'lost-batches'
}

/*
 * Backoff for repairs that achieve nothing because this node rejects the peer's data. Without it,
 * every heartbeat of every peer would fetch the same diff, only to reject it again.
 *
 *   an upgrade is needed  the shard is blocked by an entry of a newer release. It is requested
 *                         again once a minute, as that entry may have been superseded by then
 *   any other rejection   the diff was damaged or too large. It is requested again after 10 s
 *
 * A placement group in which only such shards differ is compared with the peer every 10 s, for the
 * sake of its other shards, and at once if one of those has a gap. A group backs off in the same
 * way if two fetches in a row were incomplete for any reason, or if the peer must fetch from this
 * node first and does not.
 */

interface ShardBackoff {
  /** By the monotonic clock. */
  readonly untilMs: number
  /**
   * Whether an entry of a newer release blocked the shard. If so, the backoff ends with the block.
   */
  readonly needsUpgrade: boolean
}

interface PeerBackoff {
  /** The end of each group's backoff, on the monotonic clock. */
  readonly groups: Map<number, number>
  readonly shards: Map<number, ShardBackoff>
  /** Groups whose last repair was incomplete, for a reason that may be temporary. */
  readonly failed: Set<number>
  /** Groups in which the peer has yet to fetch from here, and since when. */
  readonly below: Map<number, number>
  /** Groups that have backed off, and have not been fetched completely since. */
  readonly failing: Set<number>
}

export class RepairBackoff {
  readonly #clock: Clock
  readonly #membership: Pick<CacheContext['membership'], 'pace'>
  readonly #shards: Pick<ShardSet, 'blockedBy'>
  readonly #peers = new Map<string, PeerBackoff>()

  constructor ({ ports, membership }: CacheContext, shards: Pick<ShardSet, 'blockedBy'>) {
    this.#clock = ports.clock
    this.#membership = membership
    this.#shards = shards
  }

  /** A diff of the shard was refused. */
  refused (peer: string, shard: number): void {
    const needsUpgrade = this.#shards.blockedBy(shard) !== null
    const backoffMs = needsUpgrade ? intervals.newerReleaseReportMs : intervals.refusedRetryMs
    this.#of(peer).shards.set(shard, {
      untilMs: this.#clock.monotonicMs() + backoffMs,
      needsUpgrade
    })
  }

  /**
   * Starts the backoff of a group, as when only shards in backoff are left to fetch from the peer.
   */
  begin (peer: string, group: number): void {
    this.#of(peer).groups.set(group, this.#clock.monotonicMs() + intervals.refusedRetryMs)
    this.#of(peer).failing.add(group)
  }

  /** Whether the group has backed off before, and is likely to do so again after its next fetch. */
  keepsFailing (peer: string, group: number): boolean {
    return this.#peers.get(peer)?.failing.has(group) === true
  }

  /** The fetch of the group was incomplete, and not because a diff was rejected. */
  failed (peer: string, group: number): void {
    const { failed } = this.#of(peer)
    if (failed.has(group)) this.begin(peer, group)
    failed.add(group)
  }

  /**
   * The peer may have records that were deleted here, and must fetch first. It either does so at
   * once or cannot, so the group backs off after the failure timeout.
   */
  below (peer: string, group: number): void {
    const { below } = this.#of(peer)
    const nowMs = this.#clock.monotonicMs()
    const sinceMs = below.get(group) ?? nowMs
    below.set(group, sinceMs)
    if (nowMs - sinceMs >= this.#membership.pace.failureTimeoutMs) this.begin(peer, group)
  }

  /** Everything that the peer has of the group is here. */
  fetched (peer: string, group: number): void {
    this.#peers.get(peer)?.failed.delete(group)
    this.#peers.get(peer)?.below.delete(group)
    this.#peers.get(peer)?.failing.delete(group)
  }

  /** A delta of the peer left a gap. If the shard can make progress, its group's backoff ends. */
  gap (peer: string, group: number, shard: number): void {
    if (this.#shards.blockedBy(shard) !== null || this.isShardInBackoff(peer, shard)) return
    this.#peers.get(peer)?.groups.delete(group)
  }

  /** Whether it is too early to compare the group with the peer. */
  isGroupInBackoff (peer: string, group: number): boolean {
    const untilMs = this.#peers.get(peer)?.groups.get(group)
    return untilMs !== undefined && this.#clock.monotonicMs() < untilMs
  }

  /**
   * Whether it is too early to request the shard from the peer. The backoff ends early if an update
   * from any peer has moved the shard past the entry that blocked it.
   */
  isShardInBackoff (peer: string, shard: number): boolean {
    const backoff = this.#peers.get(peer)?.shards.get(shard)
    if (backoff === undefined || this.#clock.monotonicMs() >= backoff.untilMs) return false
    return !backoff.needsUpgrade || this.#shards.blockedBy(shard) !== null
  }

  forgetPeer (peer: string): void {
    this.#peers.delete(peer)
  }

  #of (peer: string): PeerBackoff {
    let state = this.#peers.get(peer)
    if (state === undefined) {
      state = {
        groups: new Map(),
        shards: new Map(),
        failed: new Set(),
        below: new Map(),
        failing: new Set()
      }
      this.#peers.set(peer, state)
    }
    return state
  }
}
