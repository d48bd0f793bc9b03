/**
 * The requests of the scrub.
 *
 *   sums       the checksums of a shard at a cut (engine/scrub/tally.ts), and the entries of some
 *              buckets. The request is repeated while the reply is `later`
 *   outvoted   tells a peer that its replica of a shard differs, so that it compares it soon
 */
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'

export function scrubRequestsWithin (limits: Limits) {
  const about = { cache: v.string(), to: v.count, shard: v.count }
  const upTo = (most: number) => v.pipe(v.array(v.count), v.maxLength(most))
  return [
    v.object({
      op: v.literal('sums'),
      ...about,
      /** The requesting node, and an id that distinguishes this request from its others. */
      from: v.string(),
      id: v.pipe(v.string(), v.maxLength(64)),
      cut: v.bytes,
      buckets: v.pipe(v.count, v.minValue(1), v.maxValue(limits.maxScrubBuckets)),
      leftOut: upTo(limits.maxScrubMovedKeys),
      /** The buckets whose entries are asked for. */
      wanted: upTo(limits.maxMendedRecords)
    }),
    v.object({ op: v.literal('outvoted'), ...about })
  ] as const
}
export type ScrubRequest = v.InferOutput<ReturnType<typeof scrubRequestsWithin>[number]>

const ShardSums = v.object({
  sums: v.bytes,
  moved: v.array(v.count),
  /**
   * The nodes that the replica has copied from since all replicas last agreed (copy-sources.ts).
   */
  sources: v.array(v.string()),
  /** If only some records count as copied from those nodes, the hashes of their keys. */
  copiedKeys: v.optional(v.array(v.count)),
  /**
   * If the replica has found a difference in this shard, the nodes that may be right (findings.ts).
   */
  opponents: v.optional(v.array(v.string())),
  /** The state vector of the replica's GC horizon. */
  below: v.bytes,
  /** As many of the wanted buckets as fit, each with all its entries: dot and bytes. */
  entries: v.array(v.tuple([v.count, v.array(v.tuple([v.count, v.count, v.bytes]))]))
})
export type ShardSums = v.InferOutput<typeof ShardSums>

export const ScrubAnswers = {
  /** Null if the shard cannot be compared at this cut. */
  sums: v.union([v.null(), v.literal('later'), ShardSums]),
  outvoted: v.boolean()
}
