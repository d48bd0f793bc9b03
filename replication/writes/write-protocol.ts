/**
 * How writes travel from where they enter to a holder of their shard: batches, each write with its
 * own outcome.
 */
import * as v from '../../engine/checks/schema.js'
import { Refusal } from '../messages/request-reply.js'
import { WriteTraces } from '../tracing/write-traces.js'

const ReplicaCount = v.union([v.picklist(['majority', 'all']), v.count])
const Concern = v.union([
  v.picklist(['in-sync', 'buffered', 'durable']),
  ReplicaCount,
  v.object({ durable: ReplicaCount })
])

const WriteOutcome = v.object({
  ...Refusal.entries,
  /** The version that stands above the write, when it was not taken for that. */
  above: v.optional(v.count),
  /** With `above`: as HybridClock.lead at the holder. Default: 0. */
  lead: v.optional(v.count),
  /** It was not looked at, because an earlier write to its key in the batch was not taken. */
  isSkipped: v.optional(v.boolean()),
  /** How far the write concern was reached, when the write failed for that. */
  concern: v.optional(
    v.object({
      wanted: v.string(),
      reached: v.count,
      needed: v.count,
      reason: v.optional(v.string())
    })
  )
})

export const WriteBatch = v.object({
  cache: v.string(),
  /**
   * The process life that is asked. An earlier life of that name may have taken the batch, so a
   * later one must neither refuse it nor take it again.
   */
  to: v.count,
  concern: Concern,
  timeoutMs: v.count,
  /** Whether the writer dates a write anew that something newer has overtaken. */
  restamps: v.boolean(),
  /** The process life in which the writes entered. */
  writer: v.count,
  /**
   * Ascending by one from batch to batch that the writer sends for this cache to this process life;
   * where it waited for none there, the next number may be any greater one.
   */
  number: v.count,
  /** The lowest number that the writer waits for there. */
  first: v.count,
  /** Numbers above `first` that have ended and that no earlier batch told. None in a reminder. */
  ended: v.array(v.count),
  /**
   * As engine/write/write-bytes.ts has them: at most limits.maxWritesPerBatch. Absent in a
   * reminder, which asks for the outcomes of a batch that had no answer.
   */
  writes: v.optional(v.bytes),
  /** The contexts of traced writes. */
  traces: WriteTraces
})
export type WriteBatch = v.InferOutput<typeof WriteBatch>

export type WriteOutcome = v.InferOutput<typeof WriteOutcome>

/** Per write: null when it was taken and its write concern reached, else why not. */
export type WriteOutcomes = Array<WriteOutcome | null>

/** Outcomes as they travel. A number stands for so many more of the outcome before it. */
const OutcomeRanges = v.array(v.union([v.count, v.nullable(WriteOutcome)]))
export type OutcomeRanges = v.InferOutput<typeof OutcomeRanges>

/** The answer to a batch. The longer form says how long it queued, where that was too long. */
export type WriteAnswer = OutcomeRanges | {
  readonly ranges: OutcomeRanges,
  readonly queuedMs: number
}

export function inRanges (outcomes: WriteOutcomes): OutcomeRanges {
  const ranges: OutcomeRanges = []
  for (let from = 0, to = 1; from < outcomes.length; from = to++) {
    while (to < outcomes.length && outcomes[to] === outcomes[from]) to++
    ranges.push(outcomes[from] ?? null)
    if (to > from + 1) ranges.push(to - from - 1)
  }
  return ranges
}

/** Undefined unless the answer has the outcomes of exactly so many writes. */
export function outcomesIn (answer: unknown, count: number): WriteOutcomes | undefined {
  const ranges = v.safeParse(OutcomeRanges, answer)
  if (!ranges.success) return undefined
  const outcomes: WriteOutcomes = []
  for (const item of ranges.output) {
    const [outcome, times] = typeof item === 'number' ? [outcomes.at(-1), item] : [item, 1]
    if (outcome === undefined || outcomes.length + times > count) return undefined
    for (let i = 0; i < times; i++) outcomes.push(outcome)
  }
  return outcomes.length === count ? outcomes : undefined
}

/** Refusals that another replica may not give: it goes by another time, or has more room. */
export const MAY_SUCCEED_ELSEWHERE: readonly string[] = ['VERSION_IN_FUTURE']
