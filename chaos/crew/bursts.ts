/**
 * The history of a firehose, and its check. A burst writes one block of records and takes one line
 * on disk, so ten million writes fit into a few dozen megabytes. Every acknowledged write must
 * survive every fault.
 */
import type { Fields } from '../../engine/base/values.js'

/** A number is the milliseconds after which the write was acknowledged. */
export type Answer = number | 'unchanged' | 'unknown' | 'left out'

export interface Burst {
  readonly block: number
  /** Counts from 1 across all blocks. The burst writes it into each record as a field. */
  readonly round: number
  /** By the clock of the model. */
  readonly submittedMs: number
  /** When the read before the puts began. Default: `submittedMs`. */
  readonly readMs?: number
  /** By record. */
  readonly answers: readonly Answer[]
  /** For each skipped record, the round that the read returned. Default: 0, for none. */
  readonly shown?: Readonly<Record<number, number>>
}

export interface BurstsVerdict {
  readonly problems: readonly string[]
  /** Reads that did not show the last acknowledged write of a record. */
  readonly missed: number
}

/**
 * No replica may serve reads without an acknowledged write for this long. The longest partition
 * lasts 17 s.
 */
const MAX_MISSED_MS = 60_000
/** Acknowledged writes to remember per record, which covers 3 minutes at the default rate. */
const MAX_REMEMBERED = 16

/**
 * @param name the prefix of the keys
 * @param blocks the final records, by block and record
 */
export async function checkBursts (
  name: string,
  bursts: AsyncIterable<Burst> | Iterable<Burst>,
  blocks: ReadonlyArray<ReadonlyArray<Fields | undefined>>
): Promise<BurstsVerdict> {
  const problems: string[] = []
  /** A message for each record that no call accounts for so far. */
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

/** Finds reads before a burst that missed a write, even if the write is there in the end. */
class MissedReads {
  count = 0
  readonly #name: string
  /** By block and record, the latest acknowledged bursts that have not been reported as missed. */
  readonly #acked: Burst[][][] = []

  constructor (name: string) {
    this.#name = name
  }

  /**
   * Call it with the bursts in order.
   * @returns a message for each violation
   */
  *judge (burst: Burst): Generator<string> {
    const acked = this.#acked[burst.block] ??= []
    for (const [record, answer] of burst.answers.entries()) {
      const ofRecord = acked[record] ??= []
      if (typeof answer === 'number' && ofRecord.push(burst) > MAX_REMEMBERED) {
        ofRecord.shift()
      }
      if (answer !== 'left out') continue
      this.count++
      const ageMs = (write: Burst): number =>
        Math.round((burst.readMs ?? burst.submittedMs) - ackedMsOf(write, record))
      // The newest write may be too recent to be required.
      const missed = ofRecord.findLast(write =>
        write.round > (burst.shown?.[record] ?? 0) && ageMs(write) > MAX_MISSED_MS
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

/** The round that wrote a record, or 0 if the record is absent. */
export function roundOf (fields: Fields | undefined): number {
  return Number(fields?.['round'] ?? 0)
}
