/**
 * A firehose overwrites its records in turn, one block at a time, at a steady rate.
 *
 * An overwrite would hide the loss of the previous write. So each block is read before it is
 * written, and a record that lacks its last acknowledged write is skipped. Every acknowledged write
 * is therefore either read back, or still the last write of its record at the final check.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Fields } from '../../engine/base/values.js'
import { MillpondError } from '../../engine/errors.js'
import type { Cache } from '../../node/cache/cache.js'
import { keyOf, roundOf, type Answer, type Burst } from './bursts.js'
import { nowModelMs } from './chapter.js'

export interface FirehoseOptions {
  /** The prefix of its keys. */
  readonly name: string
  readonly caches: ReadonlyArray<Pick<Cache, 'put' | 'getMany'>>
  /** Writes per second, at most. */
  readonly ratePerSecond: number
  /** Awaited before each burst. */
  readonly mayGoOn: () => Promise<void>
  readonly onDone: (tookMs: number) => void
  readonly onFailed: (call: string, error: Error) => void
  /** Called for errors that are not MillpondErrors, and for values that no read may return. */
  readonly onWrong: (mistake: string) => void
  readonly onBurst: (burst: Burst) => Promise<void>
  /**
   * It is a violation if a connection has no put acknowledged for this long. Default: 2 minutes.
   */
  readonly mostRefusedMs?: number
}

export const BLOCKS = 16
export const RECORDS_PER_BLOCK = 1000
/** No further burst starts while this many are in flight. */
const MAX_OPEN_BURSTS = 6
/** No sequence of faults keeps the whole cluster unavailable for this long. */
const MAX_REFUSED_MS = 120_000

export class Firehose {
  calls = 0
  /** Acknowledged writes that a read has confirmed. */
  readBack = 0
  readonly #options: FirehoseOptions
  /** By block and record, the round of the last acknowledged write. */
  readonly #acked = Array.from({ length: BLOCKS }, () => new Int32Array(RECORDS_PER_BLOCK))
  /**
   * By block and record, the round of the last write that was read back. It may still be lost
   * later.
   */
  readonly #read = Array.from({ length: BLOCKS }, () => new Int32Array(RECORDS_PER_BLOCK))
  /** By round and record, 1 if the error said that nothing changed (SPEC K3). */
  readonly #refused = new Map<number, Uint8Array>()
  /** The bursts in flight, by block. */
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
      if (this.#open.size >= MAX_OPEN_BURSTS) await Promise.race(this.#open.values())
      await mayGoOn()
      this.#open.set(block, this.#burst(block, round).finally(() => this.#ended(block, round)))
      // Lost time is not made up, so a recovering cluster is not flooded.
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
   * @returns a message for each connection that cannot write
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

  /**
   * Also checks for progress: a client that is always refused would lose nothing, and pass the
   * other checks.
   */
  #ended (block: number, round: number): void {
    const { name, caches, onWrong, mostRefusedMs = MAX_REFUSED_MS } = this.#options
    this.#open.delete(block)
    const connection = round % caches.length
    const forMs = Math.ceil(nowModelMs() - (this.#triesSinceMs[connection] ?? Infinity))
    if (forMs <= mostRefusedMs) return
    this.#triesSinceMs[connection] = undefined
    onWrong(`connection ${connection} of ${name} had no put acknowledged for ${forMs} ms`)
  }

  /**
   * Explains why a read before this round must not return these fields, or returns null if it may.
   */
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
