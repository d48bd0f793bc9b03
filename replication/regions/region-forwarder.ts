/**
 * Fetches from one other region what this one lacks, and applies it (SPEC R51).
 *
 * At most two requests are in flight to each remote node, for all placement groups that this node
 * forwards from there: one for a large shard, and one for all others. So batches grow with the
 * round-trip time, few replies queue on a slow link, and no write waits for the whole of a large
 * shard.
 *
 * A shard is requested from one region at a time, or a third region would send the same entries
 * again. So a request leases its shards for requestTimeoutMs. A request to a node that has failed
 * to reply takes no leases (SPEC R55). A transfer in blocks may take hours, and renews a separate
 * lease that blocks only other transfers of the shard.
 */
import { KeyedBackoff } from '../../engine/async/backoff.js'
import { groupedBy } from '../../engine/base/collections.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { decodeStateVector, encodeStateVector, meet,
  type StateVector } from '../../engine/base/state-vector.js'
import { asOneUpdate, IncomingDiff } from '../../engine/blocks/transfer.js'
import { plainParts, plainRuns } from '../../engine/cold/shard-metadata.js'
import { TimeoutError, UnavailableError, UpdateRefusedError } from '../../engine/errors.js'
import { entriesIn, UPDATE_FORM, withDependency } from '../../engine/log/update.js'
import type { MergeResult } from '../../engine/shard.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { regionHeartbeatMs } from '../../engine/timing.js'
import { canPatch, decodeHorizon, type Horizon,
  type HorizonBounds } from '../../engine/tombstones/horizon.js'
import { expandWriterSummaries, joinWriterSummaries,
  writerSummaryOf } from '../../engine/tombstones/writer-summaries.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import { decodeOrRefuse } from '../groups/sketches.js'
import type { TombstonePins } from '../maintenance/stability.js'
import { fetchBlocks, vectorIn, type FetchedDiff } from '../peers/block-fetch.js'
import { AnswerSizes } from '../peers/peer-client.js'
import { encodePosition } from '../peers/shard-diffs.js'
import type { LocalWrites } from '../writes/local-writes.js'
import { NO_DIGEST, type BacklogParts, type FollowedGroup,
  type RegionBacklog } from './region-backlog.js'
import { decodeChangedShards, OutOfReachError, withLastMembers, type RegionAnswer,
  type RegionChannel, type RegionRequest } from './region-protocol.js'

/*
 * One request for diffs to a node of another region, and the handling of each shard in its reply
 * (SPEC R51, R55):
 *
 *   a diff, or nothing new    it is merged, and the shard is done
 *   too large                 the shard is marked `large`, requested alone, and sent in blocks
 *   postponed, or unclear     it is requested again at once
 *   unreadable, or rejected   only this shard backs off, and the failure is reported
 *
 * A shard that is not done always ends up dirty again, and without a lease.
 */

/** The longest backoff for a shard. It is long, because a rejection is likely to recur. */
const SHARD_BACKOFF_HEARTBEATS = 32

/** A backoff that begins at half a region heartbeat. */
function backoffUpTo (heartbeats: number, { ports, timing }: CacheContext): KeyedBackoff<number> {
  const heartbeatMs = regionHeartbeatMs(timing)
  return new KeyedBackoff(ports.clock, heartbeatMs / 2, heartbeats * heartbeatMs)
}

interface WantedShard {
  readonly shard: number
  readonly followed: FollowedGroup
  readonly since: StateVector
}

/** By shard, which request holds its lease, and until when. */
type Leases = Map<number, { readonly by: object, readonly untilMs: number }>

interface RegionDiffsParts extends BacklogParts {
  readonly wire: RegionChannel
  readonly backlog: RegionBacklog
  readonly arrivals: RegionDiffApplier
  /** Shared by the links to all regions. */
  readonly claims: Readonly<Record<'diffs' | 'blocks', Leases>>
}

interface FetchListener {
  /** The next request for the shard is about to leave. */
  readonly onAsking: (wanted: WantedShard) => void
  readonly onFailed: (error: unknown) => void
}

interface FetchedBlocks {
  readonly diff: RegionDiff
  /**
   * Call it synchronously with the merge. @throws UnavailableError if the diff must not be merged
   */
  readonly assertSafe: (horizon: HorizonBounds) => void
}

type SizedRequest = Extract<RegionRequest, { op: 'diffs' | 'blocks' | 'tombstones' }>

class RegionDiffs {
  readonly backoff: KeyedBackoff<number>
  /** Shards whose last diff did not fit into an answer. */
  readonly large = new Set<number>()
  /**
   * Transfers in blocks whose last request got no reply. They are resumed before another one
   * begins. Their blocks are kept only in memory, and so do not survive a restart of either side.
   */
  readonly broken = new WeakMap<FollowedGroup, { shard: number, incoming: IncomingDiff }>()
  readonly #context: CacheContext
  readonly #parts: RegionDiffsParts
  readonly #listener: FetchListener
  readonly #sizes: AnswerSizes
  /** Shards whose next vector has to name the members of its writer summaries. */
  readonly #unclear = new Set<number>()
  #closed = false

  constructor (context: CacheContext, parts: RegionDiffsParts, listener: FetchListener) {
    this.#context = context
    this.#parts = parts
    this.#listener = listener
    this.#sizes = new AnswerSizes(context.ports.clock, context.limits)
    this.backoff = backoffUpTo(SHARD_BACKOFF_HEARTBEATS, context)
  }

  /**
   * @param wanted either one large shard, or any number of others
   * @throws only if the remote node is at fault, and not a single shard
   */
  async run (incarnation: number, wanted: readonly WantedShard[]): Promise<void> {
    const { shards, claims } = this.#parts
    const left = new Set(wanted)
    const isAlone = wanted.every(({ shard }) => this.large.has(shard))
    const release = (one: WantedShard): void => {
      for (const some of [claims.diffs, claims.blocks]) {
        if (some.get(one.shard)?.by === one) some.delete(one.shard)
      }
    }
    try {
      const spelled = wanted.map(({ shard }) => shard).filter(shard => this.#unclear.delete(shard))
      const answer = await this.#sized(incarnation, maxBytes => ({
        op: 'diffs' as const,
        maxBytes,
        spelled,
        wanted: wanted.map(({ shard, since }): [number, Uint8Array] => [shard, encodeStateVector(
          spelled.includes(shard) ? withLastMembers(shards.horizon(shard), since) : since
        )])
      }))
      const [rest, unclear] = [new Set(answer.rest), new Set(answer.unclear)]
      const large = new Set(answer.large.map(([shard]) => shard))
      // These now depend only on this node, which may have to load them, so the lease does not
      // expire.
      for (const by of wanted.filter(({ shard }) => !large.has(shard))) {
        claims.diffs.set(by.shard, { by, untilMs: Infinity })
      }
      let isOfUse = false
      for (const one of wanted) {
        const { shard } = one
        if (this.#context.topology.isParent(shard)) return // it was split during the last merge
        const isPostponed = rest.has(shard) || (unclear.has(shard) && spelled.includes(shard))
        isOfUse ||= !isPostponed
        if (isPostponed) continue
        if (unclear.has(shard)) this.#unclear.add(shard)
        else if (large.has(shard) && !isAlone) {
          this.large.add(shard)
          if (spelled.includes(shard)) this.#unclear.add(shard)
        } else if (await this.#take(incarnation, one, answer)) left.delete(one)
        release(one)
      }
      if (!isOfUse) throw new UnavailableError('the other region postponed all requested shards')
    } finally {
      for (const { shard, followed } of left) followed.dirty.set(shard, NO_DIGEST)
      wanted.forEach(release)
    }
  }

  #isWanted ({ followed }: WantedShard): boolean {
    return !this.#closed && this.#parts.backlog.isCurrent(followed)
  }

  #assertWanted (wanted: WantedShard): void {
    if (!this.#isWanted(wanted)) {
      throw new UnavailableError('another node now fetches the shard from the other region')
    }
  }

  /**
   * @returns whether the reply was fully applied to the shard
   * @throws the errors that isUnanswered matches
   */
  async #take (
    incarnation: number,
    wanted: WantedShard,
    answer: RegionAnswer<'diffs'>
  ): Promise<boolean> {
    const { limits } = this.#context
    const { shards, arrivals, wire } = this.#parts
    const { shard, since, followed } = wanted
    const [, from] = answer.large.find(([its]) => its === shard) ?? []
    const found = answer.diffs.find(([its]) => its === shard)
    const eras = answer.eras.filter(([its]) => its === shard).map(([, members]) => members)
    const begun = this.broken.get(followed)?.shard === shard ? this.broken.get(followed) : undefined
    if (begun !== undefined) this.broken.delete(followed)
    try {
      if (answer.unread === shard) {
        throw new UnavailableError(
          `region ${wire.region} cannot read shard ${shard} from its store`
        )
      }
      const incoming = from && (begun?.incoming ?? new IncomingDiff(vectorIn(from, limits), limits))
      const large = incoming && await this.#blocks(incarnation, wanted, incoming)
      const diff = large?.diff ??
        (found && { update: found[1], known: found[2], floor: found[3] })
      if (diff !== undefined || eras.length > 0) {
        const arrival = { shard, since, diff, eras }
        this.#assertWanted(wanted)
        await shards.pressure
        await arrivals.withRecords(arrival, () => {
          this.#assertWanted(wanted)
          large?.assertSafe(shards.horizon(shard))
          arrivals.take(arrival)
        })
      }
      this.backoff.succeeded(shard)
      this.large.delete(shard)
      return true
    } catch (error) {
      if (isUnanswered(error)) throw error
      if (!this.#isWanted(wanted)) return false
      this.backoff.failed(shard)
      this.#listener.onFailed(error)
      return false
    }
  }

  /**
   * @throws the errors that isUnanswered matches, after which the transfer can be resumed;
   *   UnavailableError if it must restart; whatever fetchBlocks throws
   */
  async #blocks (
    incarnation: number,
    wanted: WantedShard,
    incoming: IncomingDiff
  ): Promise<FetchedBlocks> {
    const { limits } = this.#context
    const { shard, followed } = wanted
    const ask = <Q extends SizedRequest>(requestFor: (maxBytes: number) => Q) => {
      this.#assertWanted(wanted)
      this.#listener.onAsking(wanted)
      return this.#sized(incarnation, requestFor)
    }
    incoming.cutsRest = true
    const result = await fetchBlocks(this.#context, incoming, {
      shard,
      blocks: async () => {
        const position = encodePosition(incoming)
        const reply = await ask(maxBytes => ({ op: 'blocks', maxBytes, shard, ...position }))
        return reply.sent
      },
      tombstones: async after =>
        (await ask(maxBytes => ({ op: 'tombstones' as const, maxBytes, shard, after }))).sent
    }).catch((error: unknown) => {
      if (isUnanswered(error)) this.broken.set(followed, { shard, incoming })
      throw error
    })
    if (result.kind === 'newer release') throw result.error
    if (result.kind !== 'complete') {
      throw new UnavailableError(
        `the transfer of shard ${shard} restarts, because its sender ${result.reason}`
      )
    }
    const { diff, known } = result
    // On a narrow link most diffs come in blocks. As one update they can be published as a delta.
    const isShort = diff.floor === null && incoming.blockBytes <= limits.maxDeltaBytes
    return {
      diff: { ...diff, update: (isShort ? asOneUpdate(diff.update, limits) : null) ?? diff.update },
      assertSafe: horizon => {
        if (!incoming.mayRevive(known, horizon)) return
        throw new UnavailableError(`tombstones were purged during the transfer of shard ${shard}`)
      }
    }
  }

  /**
   * Requests as much as the link carries in a short time (SPEC R30). The time in each reply with
   * entries is checked, because a clock may jump in the middle of a transfer (SPEC R56).
   */
  async #sized<Q extends SizedRequest> (
    incarnation: number,
    requestFor: (maxBytes: number) => Q
  ): Promise<RegionAnswer<Q['op']>> {
    const { clock } = this.#context.ports
    const [peer, askedMs] = [String(incarnation), clock.monotonicMs()]
    const sized = this.#sizes.begin(peer)
    try {
      const answer = await this.#parts.wire.ask(incarnation, requestFor(sized.maxBytes))
      sized.answered(answer.plainBytes)
      this.#sizes.roundTrip(peer, clock.monotonicMs() - askedMs)
      const refusal = this.#parts.sources.refusalOfTime(answer.nowMs)
      if (refusal !== undefined) throw new UnavailableError(refusal)
      return answer
    } catch (error) {
      sized.failed(error instanceof TimeoutError)
      throw error
    }
  }

  followSplit (): void {
    this.large.clear()
    this.#unclear.clear()
    this.backoff.keepOnly(() => false)
  }

  close (): void {
    this.#closed = true
  }
}

function isUnanswered (error: unknown): boolean {
  return error instanceof TimeoutError || error instanceof OutOfReachError
}

/** The longest backoff for a node. It is short, so that a link is used soon after it heals. */
const NODE_BACKOFF_HEARTBEATS = 4

export interface ForwarderParts extends RegionDiffsParts {
  readonly pins: Pick<TombstonePins, 'askedFor'>
  /** Called when leases have ended. */
  readonly onDone: () => void
}

/** By incarnation, the number of shards that are being requested from it. */
type PendingShardCounts = Map<number, number>

export class RegionForwarder {
  readonly #context: CacheContext
  readonly #parts: ForwarderParts
  readonly #diffs: RegionDiffs
  readonly #nodeBackoff: KeyedBackoff<number>
  readonly #asking: PendingShardCounts = new Map()
  readonly #askingForLarge: PendingShardCounts = new Map()
  /** Incarnations whose last reply reported changes that this node has not fetched yet. */
  readonly #hasCaughtUp = new Set<number>()
  #turn = 0
  #closed = false

  constructor (context: CacheContext, parts: ForwarderParts) {
    this.#context = context
    this.#parts = parts
    this.#nodeBackoff = backoffUpTo(NODE_BACKOFF_HEARTBEATS, context)
    this.#diffs = new RegionDiffs(context, parts, {
      onAsking: wanted => {
        this.#lease(wanted, 'blocks')
        parts.pins.askedFor(wanted.shard)
      },
      onFailed: error => this.#report(error)
    })
  }

  get stats (): { readonly waitingShards: number, readonly failingShards: number } {
    const dirty = this.#parts.backlog.followed.flatMap(({ dirty: its }) => [...its.keys()])
    const asked = [...this.#asking.values(), ...this.#askingForLarge.values()]
    return {
      waitingShards: asked.reduce((sum, some) => sum + some, dirty.length),
      failingShards: dirty.filter(shard => this.#diffs.backoff.hasFailed(shard)).length
    }
  }

  /** Sends a request to each source that has something new and no request in flight. */
  go (): void {
    const { backlog, sources } = this.#parts
    if (this.#closed) return
    this.#nodeBackoff.keepOnly(incarnation => sources.has(incarnation))
    for (const incarnation of this.#hasCaughtUp) {
      if (!sources.has(incarnation)) this.#hasCaughtUp.delete(incarnation)
    }
    const open = backlog.followed.filter(followed =>
      (followed.dirty.size > 0 || backlog.isBehind(followed)) &&
      !(this.#asking.has(followed.incarnation) && this.#diffs.large.size === 0) &&
      !this.#nodeBackoff.isInBackoff(followed.incarnation) &&
      sources.of(followed.group)?.incarnation === followed.incarnation &&
      backlog.isCurrent(followed)
    )
    for (const [incarnation, groups] of groupedBy(open, followed => followed.incarnation)) {
      if (!this.#asking.has(incarnation)) this.#askForMany(incarnation, groups)
      if (!this.#askingForLarge.has(incarnation)) this.#askForLarge(incarnation, groups)
    }
  }

  #askForMany (incarnation: number, groups: readonly FollowedGroup[]): void {
    const { large } = this.#diffs
    const behind = groups.filter(followed => this.#parts.backlog.isBehind(followed))
    // Alternate between listing and fetching: a source may change faster than it can be listed.
    const fetches = this.#hasCaughtUp.delete(incarnation) || behind.length === 0
    const most = fetches ? this.#context.limits.maxShardsPerPoll : 0
    const wanted = this.#choose(groups, most, shard => !large.has(shard))
    if (behind.length + wanted.length === 0) return
    const work = wanted.length > 0
      ? this.#diffs.run(incarnation, wanted)
      : this.#catchUp(incarnation, behind)
    this.#follow(this.#asking, incarnation, wanted.length, work)
  }

  #askForLarge (incarnation: number, groups: readonly FollowedGroup[]): void {
    const { large, broken } = this.#diffs
    if (large.size === 0) return
    const goesOn = this.#choose(groups, 1, (shard, group) => broken.get(group)?.shard === shard)
    const wanted = goesOn.length > 0 ? goesOn : this.#choose(groups, 1, shard => large.has(shard))
    if (wanted.length > 0) {
      this.#follow(this.#askingForLarge, incarnation, 1, this.#diffs.run(incarnation, wanted))
    }
  }

  #follow (
    asked: PendingShardCounts,
    incarnation: number,
    shards: number,
    work: Promise<void>
  ): void {
    asked.set(incarnation, shards)
    void work.then(() => this.#nodeBackoff.succeeded(incarnation), (error: unknown) => {
      this.#nodeBackoff.failed(incarnation)
      this.#report(error)
    }).then(() => {
      asked.delete(incarnation)
      this.#parts.onDone()
    })
  }

  /** A broken link is not reported as a failure. The `region-link` event covers it. */
  #report (error: unknown): void {
    const { cache, onEvent } = this.#context
    if (this.#closed || error instanceof OutOfReachError) return
    onEvent({ type: 'region-failed', cache, region: this.#parts.wire.region, error })
  }

  async #catchUp (incarnation: number, behind: readonly FollowedGroup[]): Promise<void> {
    const { topology, limits } = this.#context
    const { wire, backlog } = this.#parts
    const groups = behind.toSorted((a, b) => (a.cursor ?? -1) - (b.cursor ?? -1))
      .slice(0, topology.groupsFor(limits.maxShardsPerHint))
    const since = groups.map(({ group, cursor }): [number, number | null] => [group, cursor])
    const least = this.#parts.sources.of(behind[0]?.group ?? 0)?.number ?? 0
    const { number, changes } = await wire.ask(incarnation, { op: 'changes', since })
    // Without this error, the request would be repeated at once, and for ever.
    if (number < least) {
      throw new UnavailableError('a reply is older than the last change notification')
    }
    if (!this.#closed) backlog.caughtUp(groups, number, decodeChangedShards(changes, limits))
    this.#hasCaughtUp.add(incarnation)
  }

  /** Takes shards out of the backlog. Each request starts at a different placement group. */
  #choose (
    groups: readonly FollowedGroup[],
    most: number,
    fits: (shard: number, followed: FollowedGroup) => boolean
  ): WantedShard[] {
    const { shards, backlog, claims } = this.#parts
    const { backoff, large, broken } = this.#diffs
    const [nowMs, first] = [this.#context.ports.clock.monotonicMs(), this.#turn % groups.length]
    const wanted: WantedShard[] = []
    for (const followed of [...groups.slice(first), ...groups.slice(0, first)]) {
      for (const [shard, digest] of followed.dirty) {
        if (wanted.length >= most) break
        const isLeased = (claims.diffs.get(shard)?.untilMs ?? 0) > nowMs ||
          (large.has(shard) && (claims.blocks.get(shard)?.untilMs ?? 0) > nowMs)
        if (!fits(shard, followed) || backoff.isInBackoff(shard) || isLeased) continue
        followed.dirty.delete(shard)
        if (backlog.has(shard, digest)) {
          large.delete(shard)
          if (broken.get(followed)?.shard === shard) broken.delete(followed)
        } else wanted.push({ shard, followed, since: new Map(shards.known(shard)) })
      }
    }
    if (wanted.length > 0) this.#turn++
    for (const one of wanted) this.#lease(one, 'diffs')
    return wanted
  }

  #lease (by: WantedShard, op: keyof ForwarderParts['claims']): void {
    const { ports, timing } = this.#context
    if (this.#nodeBackoff.hasFailed(by.followed.incarnation)) return
    const untilMs = ports.clock.monotonicMs() + timing.requestTimeoutMs
    this.#parts.claims[op].set(by.shard, { by, untilMs })
  }

  followSplit (): void {
    this.#diffs.followSplit()
  }

  close (): void {
    this.#closed = true
    this.#diffs.close()
  }
}

/*
 * Applies the entries of another region. The forwarder merges a diff, and publishes it as its own
 * delta. A diff omits what the requester's entries have superseded. The delta therefore names those
 * entries as its causal dependency, and a replica that lacks one fetches it first (SPEC E2).
 *
 * A full resync, and a diff that is too large for a delta, are only merged. The other replicas get
 * them through anti-entropy.
 */

export interface RegionDiffApplierParts {
  readonly shards: ShardSet
  readonly writes: Pick<LocalWrites, 'takeUpdate'>
}

/** Regions do not retire each other's incarnations. */
type RegionDiff = Omit<FetchedDiff, 'shard' | 'retired'>

export interface Arrival {
  readonly shard: number
  /** The local state vector of the shard at the time of the request. */
  readonly since: StateVector
  readonly diff: RegionDiff | undefined
  readonly eras: readonly Uint8Array[]
}

export class RegionDiffApplier {
  /** The number of new entries since the node started. */
  entries = 0
  /** The number of full resyncs, of shards that were below the GC horizon of the other region. */
  resets = 0

  constructor (readonly context: CacheContext, readonly parts: RegionDiffApplierParts) {}

  /**
   * Calls `work` in its own time slice, once `take` needs no disk read. Of a cold shard it reads
   * only as much as for a delta (SPEC S16). A child shard is materialized first (SPEC R61).
   * @throws whatever `work` throws; BusyError, UnreadShardError or StoreError if `work` was not
   *   called
   */
  async withRecords (arrival: Arrival, work: () => void): Promise<void> {
    const { shard } = arrival
    const { ports, limits } = this.context
    const { shards } = this.parts
    const slicer = timeSlicerOf(ports)
    const whole = () => shards.during(shard, () => slicer.runWithPriority(work))
    await slicer.runWithPriority((): Promise<void> | void => {
      if (shards.isInSplit(shard)) return whole()
      if (!shards.isSpilled(shard)) return work()
      const update = this.#plainUpdateOf(arrival)
      if (update === null) return whole()
      if (shards.mergesAtOnce(shard, update)) return work()
      const runs = plainRuns(shards.horizon(shard), update, limits)
      const keys = runs && [...new Set(entriesIn(runs).map(({ key }) => key))]
      return keys === null || keys.length > limits.maxExcerptItems
        ? whole()
        : shards.withShard(shard, { kind: 'keys', keys, isChange: true }, work)
    })
  }

  /** @returns null if the diff has blocks, copies, a GC horizon or writer summaries */
  #plainUpdateOf ({ diff, eras, since }: Arrival): Uint8Array | null {
    if (diff?.floor !== null || eras.length > 0 || Array.isArray(diff.update)) return null
    const delta = withDependency({ dependency: since, update: diff.update })
    return plainParts(delta, this.context.limits).update === delta ? null : diff.update
  }

  /**
   * Call it within `withRecords`.
   * @throws UnavailableError if the diff must be requested again; UpdateRefusedError,
   *   EnvelopeError, BusyError
   */
  take (arrival: Arrival): void {
    const { limits } = this.context
    const { shard, diff } = arrival
    const writerSummaries = decodeOrRefuse(
      'a summary of retired writers',
      () => arrival.eras.map(it => decodeStateVector(it, limits))
    )
    const result = diff === undefined ? undefined : this.#merge(arrival, diff, writerSummaries)
    if (result?.outcome === 'refused') {
      throw new UpdateRefusedError(result.reason, `shard ${shard} refused the diff`)
    }
    if (result?.outcome === 'gap') {
      throw new UnavailableError(`shard ${shard} lacks earlier updates that the diff depends on`)
    }
    if (result?.outcome === 'merged') this.entries += result.entries
    for (const dependency of writerSummaries) {
      this.parts.writes.takeUpdate(shard, withDependency({ dependency, update: null }))
    }
  }

  #merge (
    { shard, since }: Arrival,
    { update, known, floor: horizon, archive }: RegionDiff,
    writerSummaries: readonly StateVector[]
  ): MergeResult {
    const { limits } = this.context
    const { shards, writes } = this.parts
    if (!Array.isArray(update) && update[0] !== UPDATE_FORM) {
      return { outcome: 'refused', reason: 'form' }
    }
    shards.assertCapacity()
    if (horizon !== null) {
      const whole = { ...this.#horizonOf(shard, horizon), ...archive && { archive } }
      const result = shards.reset(shard, update, whole)
      if (result.outcome === 'merged') this.resets++
      return result
    }
    const own = shards.horizon(shard)
    const theirs = expandWriterSummaries(
      joinWriterSummaries(own.eras, writerSummaries.map(writerSummaryOf)),
      vectorIn(known, limits)
    )
    // The sender may still have records that were deleted here. It gets a full resync when it
    // fetches from this region.
    if (!canPatch(own, theirs)) {
      throw new UnavailableError(
        `the other region has not yet received some deletes in shard ${shard}`
      )
    }
    const dependency = meet(since, theirs)
    if (!shards.hasSeen(shard, dependency)) return { outcome: 'gap' }
    if (Array.isArray(update)) return shards.merge(shard, update)
    const delta = dependency.size === 0 ? update : withDependency({ dependency, update })
    return delta.length > limits.maxDeltaBytes
      ? shards.merge(shard, update)
      : writes.takeUpdate(shard, delta)
  }

  /**
   * Decodes a GC horizon, and rejects one from the future. A forgotten delete outranks older writes
   * to all keys of its shard (engine/write/write-buffer.ts). One with a future timestamp would
   * block those writes here too, and a GC horizon is never lowered (SPEC R56).
   * @throws UnavailableError, EnvelopeError
   */
  #horizonOf (shard: number, bytes: Uint8Array): Horizon {
    const { limits, membership: { time } } = this.context
    const horizon = decodeOrRefuse(
      'a record of purged tombstones',
      () => decodeHorizon(bytes, limits)
    )
    const aheadMs = horizon.forgotten / VERSION_UNITS_PER_MS - time.nowMs()
    if (aheadMs <= limits.maxFutureMs) return horizon
    throw new UnavailableError(
      `the other region has purged tombstones of shard ${shard} whose timestamps are ` +
        `${Math.round(aheadMs / 1000)} s in the future, which would block all writes to that ` +
        'shard here. Wait that long, or restart that region with empty disks'
    )
  }
}
