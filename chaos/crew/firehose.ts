/**
 * A pipeline that overwrites its records in turn, a block of them at a time, at a steady rate.
 *
 * The next write would hide that one was lost. So a block is read before it is written, and a
 * record that does not show its last acknowledged write is left alone. Each acknowledged write is
 * thus either read back, or still the last one of its record when bursts.ts judges it.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fields } from '../../engine/base/values.js'
import { MillpondError } from '../../engine/errors.js'
import type { Cache } from '../../node/cache/cache.js'
import { keyOf, roundOf, type Answer, type Burst } from './bursts.js'
import { nowModelMs } from './chapter.js'

export interface FirehoseOptions {
  /** The keys of its records begin with it. */
  readonly name: string
  readonly caches: ReadonlyArray<Pick<Cache, 'put' | 'getMany'>>
  /** Writes per second, at most. */
  readonly ratePerSecond: number
  /** Is awaited before each burst. */
  readonly mayGoOn: () => Promise<void>
  readonly onDone: (tookMs: number) => void
  readonly onFailed: (call: string, error: Error) => void
  /** Hears of errors that are none of Millpond, and of values that no read may show. */
  readonly onWrong: (mistake: string) => void
  readonly onBurst: (burst: Burst) => Promise<void>
  /** A connection without an acknowledged put for so long is a mistake. Default: 2 minutes. */
  readonly mostRefusedMs?: number
}

export const BLOCKS = 16
export const RECORDS_PER_BLOCK = 1000
/** A cluster that is behind by so many is given no more. */
const MOST_OPEN_BURSTS = 6
/** No faults in a row keep a whole cluster away for so long. */
const MOST_REFUSED_MS = 120_000

export class Firehose {
  calls = 0
  /** Acknowledged writes that a read has shown. */
  readBack = 0
  readonly #options: FirehoseOptions
  /** By block and record, the round of the last acknowledged write ... */
  readonly #acked = Array.from({ length: BLOCKS }, () => new Int32Array(RECORDS_PER_BLOCK))
  /** ... and of the last one that was read back. It may still be lost after that. */
  readonly #read = Array.from({ length: BLOCKS }, () => new Int32Array(RECORDS_PER_BLOCK))
  /** By round and record, 1 where the writer was told that nothing changed (SPEC K3). */
  readonly #refused = new Map<number, Uint8Array>()
  /** By block. */
  readonly #open = new Map<number, Promise<void>>()
  /** By connection, when its first burst began after the last acknowledged put. */
  readonly #triesSinceMs: Array<number | undefined> = []

  constructor (options: FirehoseOptions) {
    this.#options = options
  }

  /** Resolves when the signal has come, and every call has its answer. */
  async run (end: AbortSignal): Promise<void> {
    const { ratePerSecond, mayGoOn } = this.#options
    const everyMs = RECORDS_PER_BLOCK * 1000 / ratePerSecond
    let dueMs = performance.now()
    for (let round = 1; !end.aborted; round++) {
      const block = round % BLOCKS
      await this.#open.get(block)
      if (this.#open.size >= MOST_OPEN_BURSTS) await Promise.race(this.#open.values())
      await mayGoOn()
      this.#open.set(block, this.#burst(block, round).finally(() => this.#ended(block, round)))
      // Time that was lost is not made up for: a cluster that recovers is given no flood.
      dueMs = Math.max(dueMs + everyMs, performance.now())
      await sleep(Math.max(0, dueMs - performance.now()))
    }
    await Promise.all(this.#open.values())
  }

  async #burst (block: number, round: number): Promise<void> {
    const { name, caches, onWrong, onBurst } = this.#options
    const connection = round % caches.length
    this.#triesSinceMs[connection] ??= nowModelMs()
    const cache = caches[connection] as FirehoseOptions['caches'][number]
    const keys = keysOfBlock(name, block)
    const readMs = nowModelMs()
    const records = await cache.getMany(keys).catch((error: unknown) =>
      void this.#failed(`a read of ${name}`, error)
    )
    if (records === undefined) return
    const acked = this.#acked[block] as Int32Array
    const read = this.#read[block] as Int32Array
    const shown: Record<number, number> = {}
    const submittedMs = nowModelMs()
    const answers = await Promise.all(keys.map(async (key, record): Promise<Answer> => {
      const fields = records[record]
      const why = fields === undefined ? null : this.#whyNot(fields, record, round)
      if (why !== null) {
        onWrong(`${key} was read as ${JSON.stringify(fields)} before round ${round}; ${why}`)
      }
      const due = acked[record] as number
      if (roundOf(fields) < due) {
        shown[record] = roundOf(fields)
        return 'left out'
      }
      if (read[record] !== due) this.readBack++
      read[record] = due
      this.calls++
      try {
        await cache.put(key, { round, record })
      } catch (error) {
        return this.#failed(`${key} put ${round}`, error)
      }
      acked[record] = round
      this.#triesSinceMs[connection] = undefined
      const tookMs = nowModelMs() - submittedMs
      this.#options.onDone(tookMs)
      return Math.ceil(tookMs)
    }))
    if (answers.includes('unchanged')) {
      this.#refused.set(round, Uint8Array.from(answers, answer => Number(answer === 'unchanged')))
    }
    await onBurst({ block, round, readMs, submittedMs, answers, shown })
  }

  /**
   * Writes a block of other records over each connection. Call it once the cluster has settled.
   * @returns the refusals, in words
   */
  async writeOnceMore (): Promise<string[]> {
    const { name, caches } = this.#options
    const keys = keysOfBlock(`after-${name}`, 0)
    const refusals: string[] = []
    for (const [connection, cache] of caches.entries()) {
      try {
        await Promise.all(
          keys.map(key => cache.put(key, { connection }))
        )
      } catch (error) {
        refusals.push(`connection ${connection} of ${name} cannot write: ${String(error)}`)
      }
    }
    return refusals
  }

  /** A client that is refused for good would lose nothing. */
  #ended (block: number, round: number): void {
    const { name, caches, onWrong, mostRefusedMs = MOST_REFUSED_MS } = this.#options
    this.#open.delete(block)
    const connection = round % caches.length
    const forMs = Math.ceil(nowModelMs() - (this.#triesSinceMs[connection] ?? Infinity))
    if (forMs <= mostRefusedMs) return
    this.#triesSinceMs[connection] = undefined
    onWrong(`connection ${connection} of ${name} had no put acknowledged for ${forMs} ms`)
  }

  /** Why no read before this round may show these fields; null where one may. */
  #whyNot (fields: Fields, record: number, round: number): string | null {
    if (!isOfEarlierBurst(fields, record, round)) return 'no put had these fields'
    const wasRefused = this.#refused.get(roundOf(fields))?.[record] === 1
    return wasRefused ? `the put of round ${roundOf(fields)} was refused` : null
  }

  #failed (call: string, error: unknown): Answer {
    if (!(error instanceof MillpondError)) {
      this.#options.onWrong(`not a MillpondError: ${String(error)}`)
      return 'unknown'
    }
    this.#options.onFailed(call, error)
    return error.changed === 'no' ? 'unchanged' : 'unknown'
  }
}

function isOfEarlierBurst (fields: Fields, record: number, round: number): boolean {
  const roundsAgo = round - roundOf(fields)
  return fields['record'] === record && roundsAgo > 0 && roundsAgo % BLOCKS === 0
}

export function keysOfBlock (name: string, block: number): string[] {
  return Array.from({ length: RECORDS_PER_BLOCK }, (_, record) => keyOf(name, block, record))
}
