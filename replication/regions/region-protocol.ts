/**
 * The messages between two regions (SPEC R50). Regions share the dots of their entries, so the
 * state vector of a shard is the cursor from which its forwarder goes on.
 *
 *   offer     to all nodes of the other region: the placement groups that this node answers for,
 *             and the shards of these that changed since its last offer
 *   changes   the shards that changed since an earlier offer, or all: after offers were missed
 *   diffs     the entries above state vectors
 *   blocks    a diff that is too large for one answer (SPEC R28)
 *   tombstones  the next compacted tombstones, after the blocks of a full resync
 *   seen      what all replicas and consumer groups of the region have seen
 *   reminder  the number of a request whose answer has not come (region-wire.ts)
 *
 * Requests and answers are compressed where that saves an eighth.
 */
import { ByteReader } from '../../engine/bytes/byte-reader.js'
import { ByteWriter } from '../../engine/bytes/byte-writer.js'
import { decodeCbor, encodeCbor, isPlainCbor } from '../../engine/bytes/cbor.js'
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import type { TopologyShape } from '../../engine/topology/topology.js'
import { compress, decompress } from '../../storage/stores/blocks/compression.js'
import { ShardBlocks } from '../peers/peer-protocol.js'
import { TombstoneChunk, TombstonesAfter } from '../peers/tombstone-transfer.js'
import { decodeOrRefuse } from '../sketch/round-bytes.js'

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
export const RegionRequestEnvelope = v.tuple([v.count, RegionShape, RegionRequest])

export const RegionAnswers = {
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

export function packValue (value: unknown, limits: Limits): Uint8Array {
  const plain = encodeCbor(value)
  const fits = plain.length >= limits.minCompressedBytes &&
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
