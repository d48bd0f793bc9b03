/**
 * The questions of nodes among themselves, and their answers. Every question is harmless to repeat.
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
import { ScrubAnswers, scrubQuestionsWithin } from './scrub-protocol.js'
import { TombstonePiece, TombstonesAfter } from './tombstone-transfer.js'

const group = v.count
const shard = v.count
const cache = v.string()
/**
 * The process life that is asked: under one name there may be two for a while, and each answers for
 * itself only.
 */
const to = v.count

/** The answer ends at about so many bytes. Default, and at most: limits.maxDiffReplyBytes. */
const maxBytes = v.optional(v.pipe(v.count, v.minValue(1)))

/** The schema of a question, which names a bounded number of each thing. */
export function peerQuestionWithin (limits: Limits) {
  const few = <T extends v.GenericSchema>(item: T) =>
    v.pipe(v.array(item), v.maxLength(limits.maxItemsPerRequest))
  return v.variant('op', [
    v.object({
      op: v.literal('resend'),
      cache,
      to,
      maxBytes,
      groups: few(v.tuple([group, v.count]))
    }),
    /** `q` is the question, as sketch/round-bytes.ts has it. */
    v.object({ op: v.literal('round'), cache, to, q: v.bytes }),
    /** As packed-diffs.ts has it. */
    v.object({ op: v.literal('pull'), cache, to, maxBytes, packed: v.bytes }),
    v.object({
      op: v.literal('blocks'),
      cache,
      to,
      maxBytes,
      shard,
      since: v.bytes,
      reached: v.bytes,
      until: v.nullable(v.bytes),
      cutsRest: v.optional(v.boolean())
    }),
    v.object({ op: v.literal('tombstones'), cache, to, maxBytes, shard, after: TombstonesAfter }),
    v.object({
      op: v.literal('covers'),
      cache,
      to,
      /** The node that asks. */
      from: v.string(),
      shards: few(v.tuple([shard, v.bytes])),
      cursors: few(v.tuple([shard, v.string(), v.bytes]))
    }),
    v.object({
      op: v.literal('takes'),
      cache,
      to,
      /** The node to fetch it from. */
      from: v.string(),
      shards: few(v.tuple([shard, v.bytes]))
    }),
    v.object({
      op: v.literal('cursors'),
      cache,
      to,
      groups: few(group),
      /** Of these shards of the groups. */
      shards: few(shard),
      /** How many of the cursors the asker has. */
      from: v.count
    }),
    v.object({ op: v.literal('roster'), cache, to }),
    v.object({ op: v.literal('consumerGroups'), cache, to }),
    v.object({
      op: v.literal('knows'),
      cache,
      to,
      /** The node that asks, and its process life: the node may have been there before. */
      from: v.string(),
      incarnation: v.count
    }),
    ...scrubQuestionsWithin(limits),
    v.object({ op: v.literal('salvages'), cache, to, shard }),
    v.object({ op: v.literal('vectors'), cache, to, shards: few(shard) })
  ])
}
export type PeerQuestion = v.InferOutput<ReturnType<typeof peerQuestionWithin>>
export type PeerOp = PeerQuestion['op']

const DiffEnd = v.object({
  /**
   * The sender's floor when the asker lies below it: the update is then its whole state, and resets
   * the asker.
   */
  floor: v.nullable(v.bytes),
  /** Incarnations the asker still lists, that own nothing live and end there. */
  retired: v.array(v.tuple([v.count, v.count]))
})
export type DiffEnd = v.InferOutput<typeof DiffEnd>

export interface ShardDiff extends DiffEnd {
  shard: number
  /** To be applied whole. */
  update: Uint8Array
  /** All the sender has seen. */
  known: Uint8Array
}

/** The answer to `pull`, unpacked (packed-diffs.ts). */
export interface DiffsAnswer {
  diffs: ShardDiff[]
  /** Shards that did not fit into this answer. */
  rest: number[]
  /** Placement groups that were asked about, and that the peer has given up since the round. */
  gone: number[]
  /** Placement groups that the peer holds without a proof now. */
  unproven: number[]
  /** Shards whose diffs have to be asked for in blocks, each with an estimate of its bytes. */
  tooLarge: Array<[shard: number, bytes: number]>
}

/** SentBlocks of engine/blocks/transfer.ts. The last ones come with the end of their diff. */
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
    /** The floor lacks its compacted tombstones, which are too many for one answer. */
    lacksArchive: v.optional(v.literal(true))
  }),
  v.check(({ blocks, end }) => blocks.length > 0 || end !== null)
)
export type ShardBlocks = v.InferOutput<typeof ShardBlocks>

export const PeerAnswers = {
  /**
   * Per group the batches asked for, or null when they are no longer kept, or too large for one
   * answer; groups that did not fit are left out.
   */
  resend: v.array(v.tuple([group, v.nullable(v.array(DeltaBatch))])),
  round: v.bytes,
  pull: v.bytes,
  /** Null where the shard is held no longer. */
  blocks: v.nullable(ShardBlocks),
  tombstones: v.nullable(TombstonePiece),
  vectors: v.array(v.tuple([shard, v.bytes])),
  ...ScrubAnswers,
  salvages: v.boolean(),
  covers: v.object({ lacking: v.array(shard) }),
  /** `isFetching`: as FetchProgress.isAtWorkWith the asker. */
  takes: v.object({ lacking: v.array(shard), isFetching: v.boolean() }),
  cursors: v.array(v.tuple([shard, v.string(), v.bytes])),
  consumerGroups: v.array(v.string()),
  /** As roster-text.ts writes it. */
  roster: v.string(),
  /** False where the node that asks was not heard yet. */
  knows: v.object({ isKnown: v.boolean() })
}
export type PeerAnswer<Op extends PeerOp> = v.InferOutput<typeof PeerAnswers[Op]>
