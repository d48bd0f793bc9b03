/**
 * The messages that carry writes from the process that made them to a replica. Writes travel in
 * batches, and each has its own outcome.
 */
import * as v from '../../engine/checks/schema.js'
import { Refusal } from '../transport/messenger.js'
import { WriteTraces } from '../transport/tracing.js'

const ReplicaCount = v.union([v.picklist(['majority', 'all']), v.count])
const Concern = v.union([
  v.picklist(['in-sync', 'buffered', 'durable']),
  ReplicaCount,
  v.object({ durable: ReplicaCount })
])

const WriteOutcome = v.object({
  ...Refusal.entries,
  /** The newer version of the record, if the write was rejected because of it. */
  above: v.optional(v.count),
  /** Accompanies `above`: HybridClock.lead at the replica. Default: 0. */
  lead: v.optional(v.count),
  /** The write was skipped, because an earlier write to its key in the batch was rejected. */
  isSkipped: v.optional(v.boolean()),
  /** How far the write concern was reached, if that is why the write failed. */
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
   * The incarnation that the batch is for. An earlier incarnation of that name may have applied the
   * batch, so a later one must neither reject it nor apply it again.
   */
  to: v.count,
  concern: Concern,
  timeoutMs: v.count,
  /** Whether the writer restamps a write if the record has a newer version. */
  restamps: v.boolean(),
  /** The incarnation of the process that made the writes. */
  writer: v.count,
  /**
   * Increases by one with each batch that the writer sends to this incarnation for this cache. If
   * the writer was waiting for no batch there, it may jump to any greater number.
   */
  number: v.count,
  /** The lowest number for which the writer is waiting at this replica. */
  first: v.count,
  /**
   * Numbers above `first` that have ended, and that no earlier batch listed. Empty in a reminder.
   */
  ended: v.array(v.count),
  /**
   * At most limits.maxWritesPerBatch writes, encoded by engine/write/write.ts. Absent in a
   * reminder, which asks for the outcomes of a batch that got no reply.
   */
  writes: v.optional(v.bytes),
  /** The contexts of traced writes. */
  traces: WriteTraces
})
export type WriteBatch = v.InferOutput<typeof WriteBatch>

export type WriteOutcome = v.InferOutput<typeof WriteOutcome>

/** For each write, null if it was applied and reached its write concern, otherwise the reason. */
export type WriteOutcomes = Array<WriteOutcome | null>

/** Run-length encoded outcomes. A number repeats the preceding outcome that many more times. */
const OutcomeRanges = v.array(v.union([v.count, v.nullable(WriteOutcome)]))
export type OutcomeRanges = v.InferOutput<typeof OutcomeRanges>

/** The reply to a batch. The longer form is used if the batch was queued for too long. */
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

/** Decodes the outcomes. Returns undefined unless the reply has exactly `count` of them. */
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

/** Error codes that another replica may not return, for example because its time differs. */
export const MAY_SUCCEED_ELSEWHERE: readonly string[] = ['VERSION_IN_FUTURE']
