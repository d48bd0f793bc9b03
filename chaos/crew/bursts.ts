/**
 * The history of a firehose, and the verdict on it. A burst writes a block of records, and is one
 * line on disk: ten million writes fit into a few dozen megabytes. Every acknowledged write has to
 * outlive every fault.
 */
import type { Fields } from '../../engine/base/values.js'

/** A number is the milliseconds after which the write was acknowledged. */
export type Answer = number | 'unchanged' | 'unknown' | 'left out'

export interface Burst {
  readonly block: number
  /** Counts from 1, over all blocks. Each record of the burst gets it as a field. */
  readonly round: number
  /** By the clock of the model. */
  readonly submittedMs: number
  /** When the read before the puts began. Default: `submittedMs`. */
  readonly readMs?: number
  /** By record. */
  readonly answers: readonly Answer[]
  /** By record that was left out, the round that it showed. Default: 0, for none. */
  readonly shown?: Readonly<Record<number, number>>
}

export interface BurstsVerdict {
  readonly problems: readonly string[]
  /** Reads that did not show the last acknowledged write of a record. */
  readonly missed: number
}

/** No holder answers for so long without an acknowledged write: the longest cut takes 17 s. */
const MOST_MISSED_MS = 60_000
/** Of the acknowledged writes of a record: at the usual rate, those of 3 minutes. */
const MOST_REMEMBERED = 16

/**
 * @param name the keys of the records begin with it
 * @param blocks the final records, by block and record
 */
export async function judgeBursts (
  name: string,
  bursts: AsyncIterable<Burst> | Iterable<Burst>,
  blocks: ReadonlyArray<ReadonlyArray<Fields | undefined>>
): Promise<BurstsVerdict> {
  const problems: string[] = []
  /** The records that no call accounts for so far, in words. */
  const unexplained = new Map<string, string>()
  for (const [block, records] of blocks.entries()) {
    for (const [record, fields] of records.entries()) {
      const key = keyOf(name, block, record)
      if (fields !== undefined) unexplained.set(key, `${key} is ${JSON.stringify(fields)}`)
    }
  }
  const reads = new MissedReads(name)
  for await (const burst of bursts) {
    const { block, round, submittedMs, answers } = burst
    problems.push(...reads.judge(burst))
    for (const [record, answer] of answers.entries()) {
      const fields = blocks[block]?.[record]
      const shown = roundOf(fields)
      if (shown > round || answer === 'left out' || answer === 'unchanged') continue
      const key = keyOf(name, block, record)
      if (shown === round && fields?.['record'] === record) unexplained.delete(key)
      if (shown === round || answer === 'unknown') continue
      problems.push(
        `${key} is stale: it shows round ${shown}; round ${round} was submitted at ` +
          `${submittedMs.toFixed(1)}, and acked at ${ackedMsOf(burst, record).toFixed(1)}`
      )
    }
  }
  for (const what of unexplained.values()) problems.push(`${what}, which no call may have written`)
  return { problems, missed: reads.count }
}

/** The reads before bursts that missed a write, though it may be there in the end. */
class MissedReads {
  count = 0
  readonly #name: string
  /** By block and record, the last bursts that were acknowledged and are no mistake yet. */
  readonly #acked: Burst[][][] = []

  constructor (name: string) {
    this.#name = name
  }

  /** Takes the bursts in their order. @returns the mistakes, in words */
  *judge (burst: Burst): Generator<string> {
    const acked = this.#acked[burst.block] ??= []
    for (const [record, answer] of burst.answers.entries()) {
      const ofRecord = acked[record] ??= []
      if (typeof answer === 'number' && ofRecord.push(burst) > MOST_REMEMBERED) {
        ofRecord.shift()
      }
      if (answer !== 'left out') continue
      this.count++
      const ageMs = (write: Burst): number =>
        Math.round((burst.readMs ?? burst.submittedMs) - ackedMsOf(write, record))
      // The newest write may be too young to be due.
      const missed = ofRecord.findLast(write =>
        write.round > (burst.shown?.[record] ?? 0) && ageMs(write) > MOST_MISSED_MS
      )
      if (missed === undefined) continue
      acked[record] = []
      yield `${keyOf(this.#name, burst.block, record)} was read without round ${missed.round}, ` +
        `${ageMs(missed)} ms after that round was acknowledged`
    }
  }
}

function ackedMsOf ({ submittedMs, answers }: Burst, record: number): number {
  return submittedMs + Number(answers[record])
}

export function keyOf (name: string, block: number, record: number): string {
  return `${name}.s.${block}.${record}`
}

/** The round that wrote a record; 0 where it is not there. */
export function roundOf (fields: Fields | undefined): number {
  return Number(fields?.['round'] ?? 0)
}
