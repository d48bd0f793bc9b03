/**
 * The messages between two regions, and the channel that carries them (SPEC R50). Regions share the
 * dots of their entries, so the state vector of a shard is the cursor from which its forwarder
 * continues.
 *
 *   offer       sent to all nodes of the other region: the placement groups that this node
 *               represents, and their shards that changed since its last offer
 *   changes     the shards that changed since an earlier offer, or all; used after missed offers
 *   diffs       the entries above the given state vectors
 *   blocks      a diff that is too large for one reply (SPEC R28)
 *   tombstones  the next compacted tombstones, after the blocks of a full resync
 *   seen        what all replicas and consumer groups of the region have seen
 *   reminder    the number of a request whose reply has not arrived
 *
 * Requests and replies are compressed if that saves at least an eighth.
 */
import { ByteReader, ByteWriter } from '../../engine/base/bytes.js'
import { decodeCbor, encodeCbor, isPlainCbor } from '../../engine/base/cbor.js'
import { FIRST_WRITER_SUMMARY, join, meet, writerSummariesIn,
  type StateVector } from '../../engine/base/state-vector.js'
import { messageOf } from '../../engine/base/thrown.js'
import * as v from '../../engine/checks/schema.js'
import { RemoteError, TimeoutError, UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { regionAnswerMs, regionHeartbeatMs } from '../../engine/timing.js'
import { canPatch, type HorizonBounds, type SeenAbove } from '../../engine/tombstones/horizon.js'
import { expandWriterSummaries, membersOf } from '../../engine/tombstones/writer-summaries.js'
import type { TopologyShape } from '../../engine/topology/topology.js'
import { compress, decompress } from '../../storage/stores/compression.js'
import type { CacheContext } from '../contexts.js'
import { decodeOrRefuse } from '../groups/sketches.js'
import { isUnreachable } from '../peers/peer-client.js'
import { ShardBlocks, TombstoneChunk, TombstonesAfter } from '../peers/peer-protocol.js'
import { Messenger, MISSING, NO_ANSWER } from '../transport/messenger.js'
import { regionSubjectsOf } from '../transport/subjects.js'
import type { Subscription, Transport } from '../transport/transport.js'

/** The deepest nesting of a message that is decoded. No answer comes near it. */
const MAX_DEPTH = 8
/** A message is sent compressed only if that reduces it to at most this share of its size. */
const MAX_COMPRESSED_SHARE = 7 / 8
/** How many hex digits of a digest are sent. A change is missed with a probability of 1 in 2^48. */
const DIGEST_DIGITS = 12

/** Shards, placement groups, and the history of splits and merges; null for none. */
const RegionShape = v.tuple([v.count, v.count, v.nullable(v.string())])
export type RegionShape = v.InferOutput<typeof RegionShape>

export function regionShapeOf ({ shards, groups, history }: TopologyShape): RegionShape {
  return [shards, groups, history ?? null]
}

/**
 * Requires identical histories. Regions do not follow each other's splits, so a prefix is not
 * enough: a shard that one of them does not know would look empty (SPEC R56).
 */
export function hasShape (own: TopologyShape, [shards, groups, history]: RegionShape): boolean {
  return own.shards === shards && own.groups === groups && (own.history ?? null) === history
}

/** A tuple and not an object, because it is sent up to twenty times a second. */
export const RegionOffer = v.tuple([
  v.count, // the incarnation of the sender
  v.count, // the number of the offer in that incarnation
  RegionShape,
  v.count, // the time of its region, in milliseconds
  v.count, // the maximum time until its next offer, in milliseconds
  v.bytes, // one bit for each placement group that it represents
  v.bytes // see encodeChangedShards
])

const shardBytes = v.tuple([v.count, v.bytes])

const RegionRequest = v.variant('op', [
  /** Each placement group with the last offer that was followed; null for none. */
  v.object({ op: v.literal('changes'), since: v.array(v.tuple([v.count, v.nullable(v.count)])) }),
  /**
   * `spelled` lists the shards whose vectors include the members of their last writer summaries.
   */
  v.object({
    op: v.literal('diffs'),
    maxBytes: v.count,
    wanted: v.array(shardBytes),
    spelled: v.array(v.count)
  }),
  v.object({
    op: v.literal('blocks'),
    maxBytes: v.count,
    shard: v.count,
    since: v.bytes,
    reached: v.bytes,
    until: v.nullable(v.bytes)
  }),
  v.object({
    op: v.literal('tombstones'),
    maxBytes: v.count,
    shard: v.count,
    after: TombstonesAfter
  }),
  v.object({ op: v.literal('seen'), group: v.count, shards: v.array(v.count) })
])
export type RegionRequest = v.InferOutput<typeof RegionRequest>

/** The number of a request, the shard layout that the requester assumes, and the request itself. */
const RegionRequestEnvelope = v.tuple([v.count, RegionShape, RegionRequest])

const RegionAnswers = {
  changes: v.object({ number: v.count, changes: v.bytes }),
  diffs: v.object({
    nowMs: v.count,
    /**
     * Shard, update, the sender's state vector, and its GC horizon if the update is a full resync.
     */
    diffs: v.array(v.tuple([v.count, v.bytes, v.bytes, v.nullable(v.bytes)])),
    /** The members of each writer summary that the requester lacks, the lowest first. */
    eras: v.array(shardBytes),
    /** Shards with too large a diff, each with the vector from which to request its blocks. */
    large: v.array(shardBytes),
    /** Shards whose vectors name a writer summary that the sender does not know. */
    unclear: v.array(v.count),
    /** A shard that the sender could not read from its store. */
    unread: v.nullable(v.count),
    rest: v.array(v.count)
  }),
  blocks: v.object({ nowMs: v.count, sent: ShardBlocks }),
  tombstones: v.object({ nowMs: v.count, sent: TombstoneChunk }),
  seen: v.object({
    /** Shard, what all replicas have seen, and what the consumer groups have seen as well. */
    vectors: v.array(v.tuple([v.count, v.bytes, v.bytes])),
    /** Incarnations that may write again: those of that region, and those of its linked regions. */
    lives: v.array(v.count),
    fartherLives: v.array(v.count)
  })
} as const
export type RegionAnswer<Op extends RegionRequest['op']> = v.InferOutput<typeof RegionAnswers[Op]>

/** The first byte of a packed value. */
const [PLAIN, COMPRESSED] = [0, 1]

/**
 * A shorter message to another region is not compressed, because that would save only a few
 * bytes.
 */
const MIN_COMPRESSED_BYTES = 256

export function packValue (value: unknown, limits: Limits): Uint8Array {
  const plain = encodeCbor(value)
  const fits = plain.length >= MIN_COMPRESSED_BYTES &&
    plain.length <= limits.maxCompressedBytes
  const small = fits ? compress(plain) : plain
  const pays = small.length <= plain.length * MAX_COMPRESSED_SHARE
  return Buffer.concat([Uint8Array.of(pays ? COMPRESSED : PLAIN), pays ? small : plain])
}

/** @throws EnvelopeError */
export function unpackValue<S extends v.GenericSchema> (
  schema: S,
  packed: unknown,
  { maxCompressedBytes }: Limits
): { readonly value: v.InferOutput<S>, readonly bytes: number, readonly plainBytes: number } {
  return decodeOrRefuse('a message from another region', () => {
    const bytes = v.parse(v.bytes, packed)
    const [form, rest] = [bytes[0], bytes.subarray(1)]
    const plain = form === COMPRESSED ? decompress(rest, maxCompressedBytes) : rest
    if ((form !== PLAIN && form !== COMPRESSED) || !plain || !isPlainCbor(plain, MAX_DEPTH)) {
      throw new RangeError('its content is malformed')
    }
    const value = v.parse(schema, decodeCbor(plain))
    return { value, bytes: bytes.length, plainBytes: plain.length }
  })
}

export type ChangedShard = readonly [shard: number, digest: number]

export function shortDigest (digest: string): number {
  return Number.parseInt(digest.slice(0, DIGEST_DIGITS), 16)
}

export function encodeChangedShards (changes: readonly ChangedShard[]): Uint8Array {
  const writer = ByteWriter.begin()
  for (const [shard, digest] of changes) {
    writer.count(shard)
    writer.count(digest)
  }
  return writer.end()
}

/** @throws EnvelopeError */
export function decodeChangedShards (bytes: Uint8Array, { maxShards }: Limits): ChangedShard[] {
  return decodeOrRefuse('the changes from another region', () => {
    const [reader, changes] = [new ByteReader(bytes), [] as ChangedShard[]]
    while (reader.left > 0) {
      if (changes.push([reader.count(), reader.count()]) > maxShards) {
        throw new RangeError(`they name more than ${maxShards} shards`)
      }
    }
    return changes
  })
}

/*
 * The channel for one cache to one other region. It has its own Messenger, whose replies arrive on
 * subjects of the link. So the other region needs no permission to publish to an inbox of this
 * cluster, and its messages use none of the capacity for the cluster's own (SPEC R55, R57).
 *
 * On a narrow link a reply may queue behind many others. Repeating the request would fill the link
 * with replies that all come too late, so the requester waits and sends reminders. The other side
 * answers `missing` to a reminder of a request that it never got, or answered a while ago. That
 * message travels behind the reply, so if it arrives first, the reply was lost (SPEC R59).
 */

/** The requested node is unreachable. */
export class OutOfReachError extends UnavailableError {}

export interface ChannelListener {
  readonly onOffer: (offer: unknown) => void
  readonly answer: (request: RegionRequest) => Promise<unknown>
}

export class RegionChannel {
  /** The size of the received replies, on the wire and uncompressed. */
  readonly received = { bytes: 0, plainBytes: 0 }
  readonly #context: CacheContext
  readonly #subjects: ReturnType<typeof regionSubjectsOf>
  readonly #messenger: Messenger
  readonly #subscriptions: readonly Subscription[]
  /**
   * By requester and number: the running requests, and those whose replies may not have left yet.
   */
  readonly #served = new Map<string, { untilMs: number }>()
  #asked = 0

  constructor (
    context: CacheContext,
    cluster: string,
    readonly region: string,
    listener: ChannelListener
  ) {
    const { cache, self: { incarnation } } = context
    this.#context = context
    this.#subjects = regionSubjectsOf(cluster, region)
    const theirs = regionSubjectsOf(region, cluster)
    const transport = withInbox(context.messenger.transport, theirs.answers(cache, incarnation))
    const messenger = this.#messenger = new Messenger({ ...context, transport })
    this.#subscriptions = [
      messenger.on(theirs.offers(cache), 'hint', listener.onOffer),
      messenger.serve(theirs.requests(cache, incarnation), (message, _, client) => {
        const nowMs = context.ports.clock.monotonicMs()
        for (const [name, { untilMs }] of this.#served) {
          if (untilMs < nowMs) this.#served.delete(name)
        }
        if (typeof message !== 'number') return this.#answer(client, message, listener)
        return this.#served.has(`${client} ${message}`) ? NO_ANSWER : MISSING
      })
    ]
  }

  async #answer (client: string, packed: unknown, listener: ChannelListener): Promise<Uint8Array> {
    const { limits, ports, timing } = this.#context
    const [number, shape, request] = unpackValue(RegionRequestEnvelope, packed, limits).value
    const served = { untilMs: Infinity }
    this.#served.set(`${client} ${number}`, served)
    try {
      this.#assertTopology(shape)
      const answer = await listener.answer(request)
      this.#assertTopology(shape)
      return packValue(answer, limits)
    } finally {
      // Within this process, a short message may overtake a long one.
      served.untilMs = ports.clock.monotonicMs() + regionHeartbeatMs(timing)
    }
  }

  /** Checked before and after the work, because a split invalidates replies in flight. */
  #assertTopology (meant: RegionShape): void {
    const { cache, topology } = this.#context
    if (hasShape(topology.shape, meant)) return
    throw new UnavailableError(
      `the request assumes a shard layout of cache ${cache} that differs from the one here`
    )
  }

  offer (offer: unknown): void {
    this.#messenger.send(this.#subjects.offers(this.#context.cache), 'hint', offer)
  }

  /**
   * @param timeoutMs default: the time that a reply may take on a narrow link
   * @throws TimeoutError, also for a lost message; OutOfReachError, RemoteError, EnvelopeError
   */
  async ask<Q extends RegionRequest> (
    incarnation: number,
    request: Q,
    timeoutMs = regionAnswerMs(this.#context.timing)
  ): Promise<RegionAnswer<Q['op']> & { readonly plainBytes: number }> {
    const { cache, topology, limits, ports: { clock } } = this.#context
    const shape = regionShapeOf(topology.shape)
    const [number, askedMs] = [this.#asked++, clock.monotonicMs()]
    const what = `${request.op} request to region ${this.region}`
    let isLost = false
    const retryMessage = (isMissing: boolean): number | undefined => {
      isLost = isMissing
      return isMissing ? undefined : number
    }
    const packed = await this.#messenger.request(
      this.#subjects.requests(cache, incarnation),
      packValue([number, shape, request], limits),
      timeoutMs,
      { what, changes: false, extendsTimeout: true, retryMessage }
    ).catch((error: unknown) => {
      if (isLost) throw new TimeoutError(what, Math.ceil(clock.monotonicMs() - askedMs))
      const isAway = isUnreachable(error) && !(error instanceof RemoteError)
      throw isAway ? new OutOfReachError(messageOf(error), error) : error
    })
    this.#assertTopology(shape)
    const { value, bytes, plainBytes } = unpackValue(RegionAnswers[request.op], packed, limits)
    this.received.bytes += bytes
    this.received.plainBytes += plainBytes
    return { ...value as RegionAnswer<Q['op']>, plainBytes }
  }

  close (): void {
    for (const subscription of this.#subscriptions) subscription.close()
    this.#messenger.close()
  }
}

function withInbox (transport: Transport, inbox: string): Transport {
  return {
    inbox,
    get maxMessageBytes () {
      return transport.maxMessageBytes
    },
    get connected () {
      return transport.connected
    },
    get dropped () {
      return transport.dropped
    },
    publish: (subject, bytes, replyTo) => transport.publish(subject, bytes, replyTo),
    subscribe: (pattern, onMessage) => transport.subscribe(pattern, onMessage),
    onConnection: listener => transport.onConnection(listener),
    flush: () => transport.flush(),
    close: () => transport.close()
  }
}

/*
 * Writer summaries between regions (SPEC R54). Within a cluster a writer summary travels as a
 * delta, and a replica that misses it gets a full resync. Deltas do not cross a region link, and a
 * full resync would send a whole shard over it. So the sender interprets the requester's vector
 * with its own writer summaries, and lists those that the requester lacks.
 */

/**
 * How many of its latest writer summaries a requester expands into their members. Each adds about
 * 120 bytes to a vector. A requester with more summaries that the sender lacks gets a full resync.
 */
const EXPANDED_WRITER_SUMMARIES = 16

export interface ReadVector {
  /** The requester's vector, translated to the sender's writer summaries. */
  readonly since: StateVector
  /**
   * The members of each writer summary that the requester lacks and can close, the lowest first.
   */
  readonly lacking: readonly StateVector[]
  /**
   * Whether the requester would get a full resync, but may have seen enough within a writer summary
   * that is unknown here.
   */
  readonly isUnclear: boolean
}

export function readForeignVector ({ known, horizon }: SeenAbove, asked: StateVector): ReadVector {
  const { eras } = horizon
  const since = eras.length === 0
    ? asked
    : join(asked, meet(expandWriterSummaries(eras, asked), known))
  if (!canPatch(horizon, since)) {
    const isUnknown = (id: number): boolean =>
      id >= FIRST_WRITER_SUMMARY && !eras.some(writerSummary => writerSummary.id === id)
    return { since, lacking: [], isUnclear: [...asked.keys()].some(isUnknown) }
  }
  // Two regions may have put the same incarnations into different writer summaries. Having seen the
  // members of a summary does not imply knowing its id, which later summaries refer to.
  const had = writerSummariesIn(asked)
  for (const writerSummary of eras.toReversed()) {
    if (had.has(writerSummary.id)) {
      for (const [id, end] of membersOf([writerSummary])) had.set(id, end)
    }
  }
  const lacking = eras.filter(({ id }) => !had.has(id)).map(writerSummary =>
    membersOf([writerSummary])
  )
  return { since, lacking, isUnclear: false }
}

/** Expands the latest local writer summaries in a vector, for a sender that does not know them. */
export function withLastMembers ({ eras }: HorizonBounds, known: StateVector): StateVector {
  return join(known, membersOf(eras.slice(-EXPANDED_WRITER_SUMMARIES)))
}
