/**
 * The requests of nodes among themselves, and their answers. Every request is harmless to repeat.
 *
 *   resend    batches that are missing here           cheap, while the sender still keeps them
 *   round     where do our groups differ?             first trip: a sketch (round-answer.ts)
 *   pull      everything above these state vectors    second trip; answered up to a size,
 *                                                     the rest is asked for again
 *   blocks    the next blocks of one diff             for a diff that is too large for an answer
 *   tombstones  the next compacted tombstones       after the blocks of a full resync
 *   covers    do you have all of this?                the proof that lets a node give up a group
 *   takes     do you have all of this? If not,      for what a node brings from its last life
 *             fetch it from me
 *   cursors   the committed cursors of these shards   answered up to a number and a size, the rest
 *                                                     is asked for again
 *   vectors   your state vectors of these shards      so that tombstones that all replicas have
 *                                                     seen can be dropped
 *   salvages  are you salvaging this shard now?
 *   roster    the stores that you know of, so that a node that joined later misses the same ones
 *   knows     have you written down that I am         answered once that is done
 *             there?
 */
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import { DeltaBatch } from '../deltas/outbox.js'
import { ScrubAnswers, scrubRequestsWithin } from './scrub-protocol.js'
import { TombstoneChunk, TombstonesAfter } from './tombstone-transfer.js'

const GroupNumber = v.count
const ShardNumber = v.count
const CacheName = v.string()
/**
 * The incarnation that the request is for. Two processes may briefly share a name, and each answers
 * only for itself.
 */
const TargetIncarnation = v.count

/** The approximate size limit of the reply. Default and maximum: limits.maxDiffReplyBytes. */
const MaxBytes = v.optional(v.pipe(v.count, v.minValue(1)))

/** Builds the schema of a request, with a bound on each list. */
export function peerRequestWithin (limits: Limits) {
  const boundedList = <T extends v.GenericSchema>(item: T) =>
    v.pipe(v.array(item), v.maxLength(limits.maxItemsPerRequest))
  return v.variant('op', [
    v.object({
      op: v.literal('resend'),
      cache: CacheName,
      to: TargetIncarnation,
      maxBytes: MaxBytes,
      groups: boundedList(v.tuple([GroupNumber, v.count]))
    }),
    /** `q` is the request, encoded by sketch/round-bytes.ts. */
    v.object({ op: v.literal('round'), cache: CacheName, to: TargetIncarnation, q: v.bytes }),
    /** `packed` is encoded by packVectors. */
    v.object({ op: v.literal('pull'), cache: CacheName, to: TargetIncarnation, maxBytes: MaxBytes, packed: v.bytes }),
    v.object({
      op: v.literal('blocks'),
      cache: CacheName,
      to: TargetIncarnation,
      maxBytes: MaxBytes,
      shard: ShardNumber,
      since: v.bytes,
      reached: v.bytes,
      until: v.nullable(v.bytes),
      cutsRest: v.optional(v.boolean())
    }),
    v.object({ op: v.literal('tombstones'), cache: CacheName, to: TargetIncarnation, maxBytes: MaxBytes, shard: ShardNumber, after: TombstonesAfter }),
    v.object({
      op: v.literal('covers'),
      cache: CacheName,
      to: TargetIncarnation,
      /** The node that asks. */
      from: v.string(),
      shards: boundedList(v.tuple([ShardNumber, v.bytes])),
      cursors: boundedList(v.tuple([ShardNumber, v.string(), v.bytes]))
    }),
    v.object({
      op: v.literal('takes'),
      cache: CacheName,
      to: TargetIncarnation,
      /** The node to fetch it from. */
      from: v.string(),
      shards: boundedList(v.tuple([ShardNumber, v.bytes]))
    }),
    v.object({
      op: v.literal('cursors'),
      cache: CacheName,
      to: TargetIncarnation,
      groups: boundedList(GroupNumber),
      /** The shards of those groups whose cursors are wanted. */
      shards: boundedList(ShardNumber),
      /** How many of the cursors the requester already has. */
      from: v.count
    }),
    v.object({ op: v.literal('roster'), cache: CacheName, to: TargetIncarnation }),
    v.object({ op: v.literal('consumerGroups'), cache: CacheName, to: TargetIncarnation }),
    v.object({
      op: v.literal('knows'),
      cache: CacheName,
      to: TargetIncarnation,
      /**
       * The requesting node. The incarnation distinguishes it from earlier runs under that name.
       */
      from: v.string(),
      incarnation: v.count
    }),
    ...scrubRequestsWithin(limits),
    v.object({ op: v.literal('salvages'), cache: CacheName, to: TargetIncarnation, shard: ShardNumber }),
    v.object({ op: v.literal('vectors'), cache: CacheName, to: TargetIncarnation, shards: boundedList(ShardNumber) })
  ])
}
export type PeerRequest = v.InferOutput<ReturnType<typeof peerRequestWithin>>
export type PeerOp = PeerRequest['op']

const DiffEnd = v.object({
  /**
   * The sender's GC horizon, if the requester is below it. The update is then the sender's whole
   * state, and causes a full resync.
   */
  floor: v.nullable(v.bytes),
  /**
   * Incarnations that the requester still lists but that own no live entry, with their final
   * clocks.
   */
  retired: v.array(v.tuple([v.count, v.count]))
})
export type DiffEnd = v.InferOutput<typeof DiffEnd>

export interface ShardDiff extends DiffEnd {
  shard: number
  /** Must be applied as a whole. */
  update: Uint8Array
  /** The sender's state vector. */
  known: Uint8Array
}

/** The decoded reply to `pull`. */
export interface DiffsAnswer {
  diffs: ShardDiff[]
  /** Shards that did not fit into this answer. */
  rest: number[]
  /** Requested placement groups that the peer has dropped since the round. */
  gone: number[]
  /** Placement groups in which the peer is currently not in sync. */
  unproven: number[]
  /** Shards whose diffs have to be asked for in blocks, each with an estimate of its bytes. */
  tooLarge: Array<[shard: number, bytes: number]>
}

/** SentBlocks (engine/blocks/transfer.ts) on the wire. The last blocks come with `end`. */
export const ShardBlocks = v.pipe(
  v.object({
    incarnation: v.count,
    known: v.bytes,
    below: v.bytes,
    purged: v.count,
    isRest: v.boolean(),
    isProven: v.boolean(),
    blocks: v.array(v.bytes),
    end: v.nullable(DiffEnd),
    /**
     * The GC horizon comes without its compacted tombstones, because they do not fit in one reply.
     */
    lacksArchive: v.optional(v.literal(true))
  }),
  v.check(({ blocks, end }) => blocks.length > 0 || end !== null)
)
export type ShardBlocks = v.InferOutput<typeof ShardBlocks>

export const PeerAnswers = {
  /**
   * For each group the requested batches, or null if they are no longer kept or are too large for
   * one reply. Groups that did not fit are left out.
   */
  resend: v.array(v.tuple([GroupNumber, v.nullable(v.array(DeltaBatch))])),
  round: v.bytes,
  pull: v.bytes,
  /** Null if the peer no longer holds the shard. */
  blocks: v.nullable(ShardBlocks),
  tombstones: v.nullable(TombstoneChunk),
  vectors: v.array(v.tuple([ShardNumber, v.bytes])),
  ...ScrubAnswers,
  salvages: v.boolean(),
  covers: v.object({ lacking: v.array(ShardNumber) }),
  /**
   * `isFetching`: whether a long fetch from the requester is running. See Exchange.isTakingFrom.
   */
  takes: v.object({ lacking: v.array(ShardNumber), isFetching: v.boolean() }),
  cursors: v.array(v.tuple([ShardNumber, v.string(), v.bytes])),
  consumerGroups: v.array(v.string()),
  /** In the format of roster-text.ts. */
  roster: v.string(),
  /** False if no heartbeat of the requester has arrived yet. */
  knows: v.object({ isKnown: v.boolean() })
}
export type PeerAnswer<Op extends PeerOp> = v.InferOutput<typeof PeerAnswers[Op]>
