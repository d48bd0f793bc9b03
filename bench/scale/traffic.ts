/** The calls that both parts of `scale` make. Every record that is read is checked. */
import { setTimeout as sleep } from 'node:timers/promises'
import type { Cache } from '../../index.js'
import { BATCHES_IN_FLIGHT, repeat } from '../calls/load.js'
import { machineMs } from '../measure.js'
import { BATCH } from '../versus/systems.js'
import { mix, ORDERS } from '../versus/workloads.js'
import type { PartRun, Phase, Tally } from './phases.js'

const { keyOf, whole, part } = ORDERS
/** The updates of every so many records are remembered, and read back afterwards. */
const SAMPLED_EVERY = 101
const MOST_SAMPLES = 256

type Found = Readonly<Record<string, unknown>> | undefined

/** No update changes the field `id`. */
export function isRecord (record: number, found: Found): boolean {
  return found?.['id'] === `ord-${record}`
}

/**
 * Starts calls at a fixed rate, whether or not the earlier ones have ended, and then waits for all.
 * @throws the first error of a call
 */
export async function pace (
  perSecond: number,
  isOver: () => boolean,
  call: (n: number) => Promise<unknown>
): Promise<void> {
  const [fromMs, open, errors] = [machineMs(), new Set<Promise<unknown>>(), [] as unknown[]]
  for (let n = 0; !isOver() && errors.length === 0; await sleep(1)) {
    for (const due = (machineMs() - fromMs) / 1000 * perSecond; n < due; n++) {
      const running: Promise<unknown> = call(n).catch((error: unknown) => errors.push(error))
        .finally(() => open.delete(running))
      open.add(running)
    }
  }
  await Promise.all(open)
  if (errors.length > 0) throw errors[0]
}

export class Traffic {
  readonly #run: PartRun
  readonly #cache: Cache
  /** It continues through all phases, so that none repeats the keys of an earlier one. */
  #draws = 0
  #loadLeftMs: number
  /** By sampled record, the number of its latest update. */
  readonly #updated = new Map<number, number>()

  constructor (run: PartRun) {
    this.#run = run
    this.#cache = run.cluster.cache
    this.#loadLeftMs = run.setting.limitMs
  }

  /** Writes new records until the cache has `size` of them, or the time for loading is used up. */
  load (name: string, size: number): Promise<Phase> {
    const run = this.#run
    return run.phase(name, async tally => {
      const [first, endMs] = [run.loaded, machineMs() + this.#loadLeftMs]
      let firstMissing = Infinity
      await repeat(this.#loadLeftMs, BATCHES_IN_FLIGHT, async batch => {
        const from = first + batch * BATCH
        const rows = Array.from(
          { length: Math.min(BATCH, size - from) },
          (_, n) => [keyOf(from + n), whole(from + n)] as const
        )
        while (!await tally.attempt(() => this.#cache.putMany(rows))) {
          if (machineMs() < endMs) continue
          firstMissing = Math.min(firstMissing, from)
          return
        }
        tally.done += rows.length
      }, Math.ceil((size - first) / BATCH))
      run.loaded = Math.min(firstMissing, first + tally.done)
      this.#loadLeftMs = endMs - machineMs()
    })
  }

  updates (): Promise<Phase> {
    const { phaseMs } = this.#run.setting
    const write = (tally: Tally) =>
      repeat(phaseMs, BATCHES_IN_FLIGHT, async () => {
        if (await this.update(tally, BATCH)) tally.done += BATCH
      })
    return this.#run.phase('updates', write, tally => this.checkUpdates(tally))
  }

  /** Sets two fields of random records, in one call. @returns whether it succeeded */
  async update (tally: Tally, count: number): Promise<boolean> {
    const updates = Array.from({ length: count }, () => [this.anyRecord(), this.#draws] as const)
    const sampled = updates.filter(([record]) => record % SAMPLED_EVERY === 0)
    for (const [record, update] of sampled) this.#updated.set(record, update)
    const isWritten = await tally.attempt(() =>
      this.#cache.putMany(updates.map(([record, update]) => [keyOf(record), part(update)] as const))
    )
    // A failed call may have written any of its records.
    if (!isWritten) { for (const [record] of sampled) this.#updated.delete(record) }
    return isWritten
  }

  /** Reads back some of the updates since the last check, from the earliest to the latest. */
  async checkUpdates (tally: Tally): Promise<void> {
    const step = Math.ceil(this.#updated.size / MOST_SAMPLES)
    const samples = [...this.#updated].filter((_, n) => n % step === 0)
    this.#updated.clear()
    await Promise.all(samples.map(([record, update]) =>
      tally.attempt(async () => {
        const found: Found = await this.#cache.get(keyOf(record))
        const isUpdated = Object.entries(part(update)).every(([name, it]) => found?.[name] === it)
        if (!isUpdated || !isRecord(record, found)) tally.wrongRecords++
      })
    ))
  }

  batchedGets (): Promise<Phase> {
    const read = async (tally: Tally): Promise<void> => {
      const records = Array.from({ length: BATCH }, () => this.anyRecord())
      const found = await this.#cache.getMany(records.map(keyOf))
      tally.wrongRecords += records.filter((record, n) => !isRecord(record, found[n])).length
      tally.done += BATCH
    }
    return this.#run.phase(
      'batched gets',
      tally =>
        repeat(this.#run.setting.phaseMs, BATCHES_IN_FLIGHT, () => tally.attempt(() => read(tally)))
    )
  }

  /** @returns whether the call succeeded */
  get (tally: Tally, record = this.anyRecord()): Promise<boolean> {
    return tally.attempt(async () => {
      if (!isRecord(record, await this.#cache.get(keyOf(record)))) tally.wrongRecords++
    })
  }

  /** A uniformly random one of those that are loaded. */
  anyRecord (): number {
    return mix(++this.#draws) % this.#run.loaded
  }
}
