/**
 * The questions of the scrub (replication/scrub/).
 *
 *   sums       the contents of a shard at a cut, as engine/scrub/tally.ts adds them up; also the
 *              entries of some buckets. It is asked again while the answer is `later`
 *   outvoted   your replica of this shard differs from others: compare it soon
 */
import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'

export function scrubQuestionsWithin (limits: Limits) {
  const about = { cache: v.string(), to: v.count, shard: v.count }
  const upTo = (most: number) => v.pipe(v.array(v.count), v.maxLength(most))
  return [
    v.object({
      op: v.literal('sums'),
      ...about,
      /** The node that asks, and what tells this question from its others. */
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
export type ScrubQuestion = v.InferOutput<ReturnType<typeof scrubQuestionsWithin>[number]>

const ShardSums = v.object({
  sums: v.bytes,
  moved: v.array(v.count),
  /** The nodes that it has copied from since all holders last agreed (copy-sources.ts). */
  sources: v.array(v.string()),
  /** Where only some records count as copied from them, the hashes of their keys. */
  copiedKeys: v.optional(v.array(v.count)),
  /** Where the shard differs there, the holders that may be right (findings.ts). */
  opponents: v.optional(v.array(v.string())),
  /** Of its floor. */
  below: v.bytes,
  /** As many of the wanted buckets as fit, each with all its entries: dot and bytes. */
  entries: v.array(v.tuple([v.count, v.array(v.tuple([v.count, v.count, v.bytes]))]))
})
export type ShardSums = v.InferOutput<typeof ShardSums>

export const ScrubAnswers = {
  /** Null where the shard cannot be compared at this cut. */
  sums: v.union([v.null(), v.literal('later'), ShardSums]),
  outvoted: v.boolean()
}
