/**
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
import { encodeStateVector, type StateVector } from '../../engine/base/state-vector.js'
import { TimeoutError, UnavailableError } from '../../engine/errors.js'
import type { CacheContext } from '../contexts.js'
import { AnswerSizes } from '../peers/answer-size.js'
import type { RegionDiffApplier } from './arrivals.js'
import { NO_DIGEST, type BacklogParts, type FollowedGroup, type RegionBacklog } from './backlog.js'
import { BlockFetch, type FetchedBlocks } from './block-fetch.js'
import { withLastMembers } from './foreign-eras.js'
import type { RegionAnswer, RegionRequest } from './region-protocol.js'
import { OutOfReachError, type RegionChannel } from './region-wire.js'
import { KeyedBackoff } from './rests.js'

/** The longest backoff for a shard. It is long, because a rejection is likely to recur. */
const SHARD_BACKOFF_HEARTBEATS = 32

export interface WantedShard {
  readonly shard: number
  readonly followed: FollowedGroup
  readonly since: StateVector
}

/** By shard, which request holds its lease, and until when. */
type Leases = Map<number, { readonly by: object, readonly untilMs: number }>

export interface RegionDiffsParts extends BacklogParts {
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

type SizedRequest = Extract<RegionRequest, { op: 'diffs' | 'blocks' | 'tombstones' }>

export class RegionDiffs {
  readonly backoff: KeyedBackoff
  /** Shards whose last diff did not fit into an answer. */
  readonly large = new Set<number>()
  /** Transfers whose last request got no reply. They are resumed before another one begins. */
  readonly broken = new WeakMap<FollowedGroup, BlockFetch>()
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
    this.backoff = new KeyedBackoff(context, SHARD_BACKOFF_HEARTBEATS)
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
  async #take (incarnation: number, wanted: WantedShard, answer: RegionAnswer<'diffs'>): Promise<boolean> {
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
      const large = from &&
        await this.#blocks(incarnation, wanted, begun ?? new BlockFetch(this.#context, shard, from))
      const diff = large?.diff ?? (found && { update: found[1], known: found[2], horizon: found[3] })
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

  async #blocks (incarnation: number, wanted: WantedShard, fetch: BlockFetch): Promise<FetchedBlocks> {
    const { shard, followed } = wanted
    const ask = <Q extends SizedRequest>(requestFor: (maxBytes: number) => Q) => {
      this.#assertWanted(wanted)
      this.#listener.onAsking(wanted)
      return this.#sized(incarnation, requestFor)
    }
    try {
      return await fetch.run(
        position => ask(maxBytes => ({ op: 'blocks' as const, maxBytes, shard, ...position })),
        after => ask(maxBytes => ({ op: 'tombstones' as const, maxBytes, shard, after }))
      )
    } catch (error) {
      if (isUnanswered(error)) this.broken.set(followed, fetch)
      throw error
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
