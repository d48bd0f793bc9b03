/**
 * The history of a firehose, and the verdict on it. A burst writes a block of records, and is one
 * line on disk: ten million writes fit into a few dozen megabytes. The model of the simulation says
 * which of them had to outlive the losses of nodes.
 */
import type { Fields } from '../../engine/base/values.js'
import { replicasNeeded, textOf,
  type WriteConcern } from '../../replication/deltas/write-concern.js'
import { Model, type Loss } from '../../sim/model.js'

/** A number is the milliseconds after which the write was acknowledged. */
export type Answer = number | 'unchanged' | 'unknown' | 'left out'

export interface Burst {
  readonly block: number
  /** Counts from 1, over all blocks. Each record of the burst gets it as a field. */
  readonly round: number
  readonly concern: WriteConcern
  /** By the clock of the model. */
  readonly submittedMs: number
  /** When the read before the puts began. Default: `submittedMs`. */
  readonly readMs?: number
  /** By record. */
  readonly answers: readonly Answer[]
  /** By record that was left out, the round that it showed. Default: 0, for none. */
  readonly shown?: Readonly<Record<number, number>>
}

export interface FinalRecords {
  /** By block and record. */
  readonly blocks: ReadonlyArray<ReadonlyArray<Fields | undefined>>
  /** Times by the clock of the model. */
  readonly losses: ReadonlyArray<Omit<Loss, 'place'>>
  readonly replicas: number
}

export interface BurstsVerdict {
  readonly problems: readonly string[]
  /** Reads that did not show the last acknowledged write of a record. */
  readonly missed: number
  /** Acknowledged writes that are gone, and whose level allowed that; by level. */
  readonly allowedLosses: Readonly<Record<string, number>>
}

const PLACE = 'firehose'
/** No holder answers for so long without a write that two had: the longest cut takes 17 s. */
const MOST_MISSED_MS = 60_000
/** Of the writes of a record that two holders confirmed: at the usual rate, those of 3 minutes. */
const MOST_REMEMBERED = 16

/** @param name the keys of the records begin with it */
export async function judgeBursts (
  name: string,
  bursts: AsyncIterable<Burst> | Iterable<Burst>,
  { blocks, losses, replicas }: FinalRecords
): Promise<BurstsVerdict> {
  const model = new Model()
  model.losses = losses.map(loss => ({ ...loss, place: PLACE }))
  const isGuaranteed = (burst: Burst, record: number): boolean =>
    model.isGuaranteed({
      ...burst,
      place: PLACE,
      needed: replicasNeeded(burst.concern, replicas),
      outcome: 'acked',
      ackedMs: ackedMsOf(burst, record)
    })
  const problems: string[] = []
  const allowedLosses: Record<string, number> = {}
  /** The records that no call accounts for so far, in words. */
  const unexplained = new Map<string, string>()
  for (const [block, records] of blocks.entries()) {
    for (const [record, fields] of records.entries()) {
      const key = keyOf(name, block, record)
      if (fields !== undefined) unexplained.set(key, `${key} is ${JSON.stringify(fields)}`)
    }
  }
  const reads = new MissedReads(name, replicas, isGuaranteed)
  for await (const burst of bursts) {
    const { block, round, concern, submittedMs, answers } = burst
    problems.push(...reads.judge(burst))
    for (const [record, answer] of answers.entries()) {
      const fields = blocks[block]?.[record]
      const shown = roundOf(fields)
      if (shown > round || answer === 'left out' || answer === 'unchanged') continue
      const key = keyOf(name, block, record)
      if (shown === round && fields?.['record'] === record) unexplained.delete(key)
      if (shown === round || answer === 'unknown') continue
      const ackedMs = ackedMsOf(burst, record)
      const level = textOf(concern)
      if (isGuaranteed(burst, record)) {
        problems.push(
          `${key} is stale: it shows round ${shown}; round ${round} (concern ${level}) was ` +
            `submitted at ${submittedMs.toFixed(1)}, and acked at ${ackedMs.toFixed(1)}`
        )
      } else allowedLosses[level] = (allowedLosses[level] ?? 0) + 1
    }
  }
  for (const what of unexplained.values()) problems.push(`${what}, which no call may have written`)
  return { problems, allowedLosses, missed: reads.count }
}

/** The reads before bursts that missed a write, though it may be there in the end. */
class MissedReads {
  count = 0
  readonly #name: string
  readonly #replicas: number
  readonly #isDue: (burst: Burst, record: number) => boolean
  /** By block and record, the last bursts that two holders confirmed and are no mistake yet. */
  readonly #acked: Burst[][][] = []

  /** @param isDue whether some holder that runs has this write, whatever was done to the others */
  constructor (name: string, replicas: number, isDue: (burst: Burst, record: number) => boolean) {
    this.#name = name
    this.#replicas = replicas
    this.#isDue = isDue
  }

  /** Takes the bursts in their order. @returns the mistakes, in words */
  *judge (burst: Burst): Generator<string> {
    const acked = this.#acked[burst.block] ??= []
    const isOfTwo = replicasNeeded(burst.concern, this.#replicas) > 1
    for (const [record, answer] of burst.answers.entries()) {
      const ofRecord = acked[record] ??= []
      if (isOfTwo && typeof answer === 'number' && ofRecord.push(burst) > MOST_REMEMBERED) {
        ofRecord.shift()
      }
      if (answer !== 'left out') continue
      this.count++
      const ageMs = (write: Burst): number =>
        Math.round((burst.readMs ?? burst.submittedMs) - ackedMsOf(write, record))
      // The newest write may be too young to be due, or have gone with its holders.
      const missed = ofRecord.findLast(write =>
        write.round > (burst.shown?.[record] ?? 0) && ageMs(write) > MOST_MISSED_MS &&
        this.#isDue(write, record)
      )
      if (missed === undefined) continue
      acked[record] = []
      yield `${keyOf(this.#name, burst.block, record)} was read without round ${missed.round} ` +
        `(concern ${textOf(missed.concern)}), ${ageMs(missed)} ms after that was acknowledged`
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
