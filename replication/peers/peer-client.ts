/**
 * Sends requests (peer-protocol.ts) to peers and validates their replies. It sizes replies to the
 * link, and applies the rate limits of repair. Each request is addressed to one incarnation of the
 * peer, because another process may have its name by now.
 */
import { encodeCbor } from '../../engine/base/cbor.js'
import { decodeStateVector, encodeStateVector,
  type StateVector } from '../../engine/base/state-vector.js'
import * as v from '../../engine/checks/schema.js'
import { EnvelopeError, MillpondError, TimeoutError,
  UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Clock } from '../../engine/ports.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import type { Residency } from '../../storage/residency.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext, ClusterContext } from '../contexts.js'
import { withGeneration } from '../membership/catalog.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import { zoneOf } from '../membership/placement.js'
import { splitIntoRequests } from '../transport/envelope.js'
import { assertHistory, BYTES_OF, isAboutShards, PeerAnswers, type PeerAnswer, type PeerOp,
  type PeerRequest, type SizedOp } from './peer-protocol.js'
import type { RatedPeer, RepairRateLimiter } from './repair-rate-limiter.js'

/*
 * Chooses how many bytes to request from a peer at a time (SPEC R30). Heartbeats and live deltas
 * queue behind a reply on its way here, so a reply should be only as large as the link carries in a
 * short time. Only the requester can measure that, because the slow link may lie between it and the
 * NATS server.
 *
 *   first, or after idling    limits.firstAnswerBytes
 *   after a reply             what would have taken intervals.answerOnLinkMs, at most 4 times more
 *   after a timeout           a quarter
 *
 * The shortest round trip to the peer is subtracted from each measurement, so that a distant peer
 * does not count as slow. Concurrent replies share the link, so each further one is requested
 * smaller.
 *
 * Source: Shalunov et al., "Low Extra Delay Background Transport" (RFC 6817).
 */

const MAX_GROWTH = 4

interface PeerLink {
  /** The size of a reply that has the link to itself. */
  bytes: number
  shortestRoundTripMs: number
  usedMs: number
}

/** A request in flight. Call either `answered` or `failed`, exactly once. */
export interface SizedRequest {
  readonly maxBytes: number
  readonly answered: (bytes: number) => void
  readonly failed: (isTimedOut: boolean) => void
}

type AnswerBounds = Pick<Limits, 'minAnswerBytes' | 'firstAnswerBytes' | 'maxDiffReplyBytes'>

const sizesByConnection = new WeakMap<object, AnswerSizes>()

/** Returns one instance for each connection, because the caches of a node share the link. */
function answerSizesOf (
  { messenger, ports, limits }: Pick<ClusterContext, 'messenger' | 'ports' | 'limits'>
): AnswerSizes {
  const sizes = sizesByConnection.get(messenger) ?? new AnswerSizes(ports.clock, limits)
  sizesByConnection.set(messenger, sizes)
  return sizes
}

/** The speed of a link is measured again after it has been idle for this long. */
const LINK_MEMORY_MS = 30_000

export class AnswerSizes {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  readonly #limits: AnswerBounds
  /** By peer. Idle links are removed at the next request. */
  readonly #links = new Map<string, PeerLink>()
  #inFlight = 0

  constructor (clock: Pick<Clock, 'monotonicMs'>, limits: AnswerBounds) {
    this.#clock = clock
    this.#limits = limits
  }

  /** The size to request for the next reply of a peer. */
  next (peer: string): number {
    return this.#bounded(this.#linkTo(peer).bytes / (1 + this.#inFlight))
  }

  /** Records the round-trip time of a request of any kind. */
  roundTrip (peer: string, roundTripMs: number): void {
    const link = this.#linkTo(peer)
    link.shortestRoundTripMs = Math.min(link.shortestRoundTripMs, roundTripMs)
  }

  /** The shortest round trip to the farthest peer, or 0 if none was measured yet. */
  get farthestRoundTripMs (): number {
    const roundTripsMs = Array.from(this.#links.values(), link => link.shortestRoundTripMs)
    return Math.max(0, ...roundTripsMs.filter(Number.isFinite))
  }

  begin (peer: string): SizedRequest {
    const maxBytes = this.next(peer)
    const link = this.#linkTo(peer)
    const sharing = ++this.#inFlight
    const askedMs = link.usedMs = this.#clock.monotonicMs()
    const baseMs = link.shortestRoundTripMs === Infinity ? 0 : link.shortestRoundTripMs
    const end = (bytes: number): void => {
      this.#inFlight--
      link.bytes = this.#bounded(bytes)
      link.usedMs = this.#clock.monotonicMs()
      this.#links.set(peer, link)
    }
    return {
      maxBytes,
      answered: bytes => {
        const onLinkMs = Math.max(1, this.#clock.monotonicMs() - askedMs - baseMs)
        const fitting = bytes * sharing * intervals.answerOnLinkMs / onLinkMs
        // A small, late reply indicates a busy peer and not a slow link. A small, early one says
        // little.
        if (onLinkMs > intervals.answerOnLinkMs && bytes >= this.#limits.minAnswerBytes / 2) {
          end(Math.max(link.bytes / MAX_GROWTH, Math.min(link.bytes, fitting)))
        } else end(Math.max(link.bytes, Math.min(fitting, bytes * sharing * MAX_GROWTH)))
      },
      failed: isTimedOut => end(link.bytes / (isTimedOut ? MAX_GROWTH : 1))
    }
  }

  #linkTo (peer: string): PeerLink {
    const usedMs = this.#clock.monotonicMs()
    for (const [name, link] of this.#links) {
      if (usedMs - link.usedMs > LINK_MEMORY_MS) this.#links.delete(name)
    }
    const link = this.#links.get(peer) ??
      { bytes: this.#limits.firstAnswerBytes, shortestRoundTripMs: Infinity, usedMs }
    this.#links.set(peer, link)
    return link
  }

  #bounded (bytes: number): number {
    const { minAnswerBytes, maxDiffReplyBytes } = this.#limits
    return Math.floor(Math.min(maxDiffReplyBytes, Math.max(minAnswerBytes, bytes)))
  }
}

/*
 * Applies the node's rate limits (repair-rate-limiter.ts) to the requests of one cache. A reply
 * counts with its full CBOR size, whatever the operation.
 */

/**
 * Operations that bypass the rate limits. All others wait, including any that are added later.
 * `resend` recovers lost live deltas. The rest carry no records, and syncing and durable writes
 * wait for them.
 */
const NEVER_WAIT: ReadonlySet<PeerOp> = new Set(
  ['resend', 'covers', 'takes', 'vectors', 'salvages', 'roster', 'knows'] as const
)

/** Totals since the node started. */
export interface RateLimitStats {
  /** The sum over all requests. */
  waitedMs: number
  /** Bytes of replies that bypassed the limits because they were urgent. */
  urgentBytes: number
}

/**
 * A diff that would take longer under the repair rate limit is fetched after the other placement
 * groups.
 */
const PROMPT_DIFF_MS = 2000

class RateLimitedRequests {
  readonly stats: RateLimitStats = { waitedMs: 0, urgentBytes: 0 }
  /**
   * Whether all requests of the cache should bypass the limits now
   * (replication/repair/repair-scheduler.ts).
   */
  isUrgent: () => boolean = () => false
  readonly #context: CacheContext
  readonly #rates: RepairRateLimiter
  #closed = false

  constructor (context: CacheContext, rates: RepairRateLimiter) {
    this.#context = context
    this.#rates = rates
  }

  applyTo (peer: NodeIncarnation, op: PeerOp): boolean {
    return !NEVER_WAIT.has(op) && this.answerBytes(peer) < Infinity
  }

  answerBytes (peer: NodeIncarnation): number {
    return this.#rates.answerBytes(this.#withZone(peer))
  }

  /** A diff larger than this would keep the other placement groups waiting for the rate limit. */
  promptBytes (peer: NodeIncarnation): number {
    return this.#rates.bytesPerSecond(this.#withZone(peer)) * PROMPT_DIFF_MS / 1000
  }

  /** Whether a request of any cache to this peer waits for the limits. */
  hasWaiting (peer: string): boolean {
    return this.#rates.hasWaiting(peer)
  }

  /**
   * Sends a request once the rate limits allow it.
   * @param bytes the requested maximum size of the reply, or 0 if the operation has none
   * @param send receives `bytes`, or Infinity if the request is urgent
   * @throws UnavailableError if the peer leaves or this node closes meanwhile; BusyError; whatever
   *   `send` throws
   */
  async inTurn<T> (
    peer: NodeIncarnation,
    { bytes, isUrgent }: { readonly bytes: number, readonly isUrgent: boolean },
    send: (mostBytes: number) => Promise<T>
  ): Promise<T> {
    const { ports: { clock }, membership } = this.#context
    const fromMs = clock.monotonicMs()
    const turn = await this.#rates.turn({
      peer: this.#withZone(peer),
      bytes,
      state: () => {
        const isThere = membership.members.get(peer.id)?.incarnation === peer.incarnation
        if (this.#closed || !isThere) return 'ended'
        return isUrgent || this.isUrgent() ? 'urgent' : 'waits'
      }
    })
    this.stats.waitedMs += clock.monotonicMs() - fromMs
    if (turn === 'ended') {
      throw new UnavailableError(
        this.#closed ? 'this node is closing' : `${peer.id} has left the cluster`
      )
    }
    const answer = await send(turn === 'urgent' ? Infinity : bytes).catch((error: unknown) => {
      // A reply that timed out may still occupy the link.
      if (turn !== 'urgent') turn(error instanceof TimeoutError ? bytes : 0)
      throw error
    })
    const { length } = encodeCbor(answer)
    if (turn === 'urgent') this.stats.urgentBytes += length
    else turn(length)
    return answer
  }

  /** Uses the same zones as placement (SPEC R40). */
  #withZone ({ id }: NodeIncarnation): RatedPeer {
    const { membership, self } = this.#context
    const zone = zoneOf(membership.members.get(id) ?? { id })
    return { id, otherZone: zone === zoneOf(self) ? undefined : zone }
  }

  close (): void {
    this.#closed = true
    this.#rates.release()
  }
}

/** A request without its operation, its cache and the target incarnation. */
type RequestBody<Op extends PeerOp> = Omit<
  Extract<PeerRequest, { op: Op }>,
  'op' | 'cache' | 'to'
>

/**
 * Whether a request failed because the peer has left or this node has no connection. Both happen at
 * every restart and have their own events, so they are not reported as failures of repair or
 * maintenance.
 */
export function isUnreachable (error: unknown): boolean {
  return error instanceof MillpondError &&
    (error.code === 'UNAVAILABLE' || error.code === 'CONNECTION')
}

interface AskOptions {
  /**
   * Whether to resend the request until a reply arrives. Use it only for requests that are cheap to
   * answer. The caller limits how many are pending.
   */
  readonly isRepeated?: boolean
  /** Whether the request bypasses the rate limits of repair. */
  readonly isUrgent?: boolean
}

export class PeerClient {
  /** Undefined if the node has no rate limits for repair. */
  readonly rated: RateLimitedRequests | undefined
  readonly #context: CacheContext
  readonly #sizes: AnswerSizes
  #fetchedBytes = 0

  constructor (context: CacheContext) {
    this.#context = context
    this.#sizes = answerSizesOf(context)
    this.rated = context.rates && new RateLimitedRequests(context, context.rates)
  }

  /** Bytes of the batches, diffs and blocks that this incarnation has received in replies. */
  get fetchedBytes (): number {
    return this.#fetchedBytes
  }

  /** Counts a diff that came with the reply to a round. */
  countFetched (bytes: number): void {
    this.#fetchedBytes += bytes
  }

  /** The reply size that would be requested from this peer now. */
  replyBytesFor (peer: NodeIncarnation): number {
    return Math.min(this.#sizes.next(peer.id), this.rated?.answerBytes(peer) ?? Infinity)
  }

  /** A diff larger than this is fetched after the other placement groups (SPEC R31, R42). */
  promptBytesAt (peer: NodeIncarnation): number {
    const { maxPromptDiffBytes } = this.#context.limits
    return Math.min(maxPromptDiffBytes, this.rated?.promptBytes(peer) ?? Infinity)
  }

  /** The latest known incarnation of a peer. @throws UnavailableError if it has left */
  incarnationOf (peer: string): NodeIncarnation {
    const incarnation = this.#context.membership.members.get(peer)?.incarnation
    if (incarnation === undefined) throw new UnavailableError(`${peer} has left the cluster`)
    return { id: peer, incarnation }
  }

  /**
   * Sends a request, after waiting for the rate limits of repair if the node has any.
   * @throws EnvelopeError if the reply is malformed; TimeoutError, UnavailableError, BusyError or
   *   RemoteError from Messenger.request
   */
  ask<Op extends PeerOp> (
    peer: NodeIncarnation,
    op: Op,
    request: RequestBody<Op>,
    { isRepeated = false, isUrgent = false }: AskOptions = {}
  ): Promise<PeerAnswer<Op>> {
    const { history } = this.#context.topology
    const asked = history === '' ? request : { ...request, history }
    const send = (byteLimit: number) => this.#askWithSize(peer, op, asked, isRepeated, byteLimit)
    if (this.rated?.applyTo(peer, op) !== true) return send(Infinity)
    const bytes = Object.hasOwn(BYTES_OF, op) ? this.replyBytesFor(peer) : 0
    return this.rated.inTurn(peer, { bytes, isUrgent }, send)
  }

  async #askWithSize<Op extends PeerOp> (
    peer: NodeIncarnation,
    op: Op,
    request: RequestBody<Op>,
    isRepeated: boolean,
    byteLimit: number
  ): Promise<PeerAnswer<Op>> {
    if (!Object.hasOwn(BYTES_OF, op)) return await this.#ask(peer, op, request, isRepeated)
    const { answered, failed, ...onLink } = this.#sizes.begin(peer.id)
    const maxBytes = Math.min(onLink.maxBytes, byteLimit)
    try {
      const answer = await this.#ask(peer, op, { ...request, maxBytes }, isRepeated)
      const bytes = BYTES_OF[op as SizedOp](answer as never)
      this.#fetchedBytes += bytes
      answered(bytes)
      return answer
    } catch (error) {
      failed(error instanceof TimeoutError)
      throw error
    }
  }

  async #ask<Op extends PeerOp> (
    peer: NodeIncarnation,
    op: Op,
    request: RequestBody<Op>,
    isRepeated: boolean
  ): Promise<PeerAnswer<Op>> {
    const { cache, messenger, subjects, self, timing, ports: { clock } } = this.#context
    const askedMs = clock.monotonicMs()
    const { generation } = this.#context
    const asked = withGeneration({ op, cache, to: peer.incarnation, ...request }, generation)
    const answer = await messenger.request(
      subjects.peer(peer.id, self.id),
      asked,
      timing.requestTimeoutMs,
      {
        what: `${op} request to node ${peer.id}`,
        changes: false,
        node: peer.id,
        extendsTimeout: true,
        ...isRepeated ? { retryMessage: () => asked } : {}
      }
    )
    this.#sizes.roundTrip(peer.id, clock.monotonicMs() - askedMs)
    const { history = '' } = request as { readonly history?: string }
    if (isAboutShards(op)) assertHistory(this.#context.topology, history)
    const parsed = v.safeParse(PeerAnswers[op], answer)
    if (!parsed.success) {
      throw new EnvelopeError(
        'shape',
        `the reply of ${peer.id} to the ${op} request is malformed`
      )
    }
    return parsed.output
  }
}

/*
 * Coverage: asks peers how much they have seen of the local shards. This proves that a placement
 * group can be dropped here, and finds the tombstones that every replica has seen.
 */

/** The content of a placement group. */
export interface GroupContent {
  /** The history of splits and merges that the shard numbers refer to. */
  readonly history: string
  /** The state vector of each shard. */
  readonly vectors: ReadonlyArray<[shard: number, stateVector: Uint8Array]>
  readonly cursors: ReadonlyArray<[shard: number, consumerGroup: string, cursor: Uint8Array]>
}

export class Coverage {
  readonly #context: CacheContext
  readonly #client: PeerClient
  readonly #shards: ShardSet

  constructor (context: CacheContext, client: PeerClient, shards: ShardSet) {
    this.#context = context
    this.#client = client
    this.#shards = shards
  }

  /**
   * Fetches a peer's state vectors of these shards.
   * @throws UnavailableError if the peer has left; whatever PeerClient.ask throws
   */
  async vectors (peer: string, shards: readonly number[]): Promise<Map<number, StateVector>> {
    const { limits } = this.#context
    const answer = await this.#client.ask(this.#client.incarnationOf(peer), 'vectors', {
      shards: [...shards]
    })
    return new Map(answer.map(([shard, sv]) => [shard, decodeStateVector(sv, limits)]))
  }

  /** Covers all that the group has at the time of the call, and possibly some later changes. */
  async contentOf (group: number): Promise<GroupContent> {
    const { topology, ports } = this.#context
    const [slicer, { history }] = [timeSlicerOf(ports), topology]
    const shards = this.#shards
    const vectors: Array<GroupContent['vectors'][number]> = []
    const cursors: Array<GroupContent['cursors'][number]> = []
    if (!shards.cursors.isRead(group)) await shards.withCursors([group], () => {})
    for (const shard of topology.shardsOf(group)) {
      if (slicer.isOverSampled()) await slicer.next() // a shard may have hundreds of cursors
      const committed = shards.cursors.of([shard])
      if (committed.length === 0 && !hasEntries(shards.at(shard))) continue
      vectors.push([shard, encodeStateVector(shards.known(shard))])
      cursors.push(...committed)
    }
    return { history, vectors, cursors }
  }

  /**
   * Returns the shards in which the peer lacks a record or a committed cursor of `content`. An
   * empty result proves that the peer has all of it.
   * @throws UnavailableError if the peer has left; whatever PeerClient.ask throws
   */
  async lacking (peer: string, { history, vectors, cursors }: GroupContent): Promise<number[]> {
    const { limits, self, topology } = this.#context
    const asked = this.#client.incarnationOf(peer)
    const lacking = new Set<number>()
    // Shards and cursors count against the same request limit.
    for (const page of splitIntoRequests([...vectors, ...cursors], limits)) {
      const answer = await this.#client.ask(asked, 'covers', {
        from: self.id,
        shards: page.filter(item => item.length === 2),
        cursors: page.filter(item => item.length === 3)
      })
      for (const shard of answer.lacking) lacking.add(shard)
    }
    assertHistory(topology, history)
    return [...lacking]
  }
}

/** Whether a peer could lack something of this shard. Cold shards count too (SPEC S5). */
function hasEntries (residency: Residency): boolean {
  switch (residency.state) {
    case 'resident':
    case 'cold':
      return true
    case 'absent':
      return false
  }
}
