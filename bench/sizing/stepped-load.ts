/**
 * The records of a real cluster, and a load on them from one client in each region.
 *
 * A second of load is its calls in a fixed number of steps, and each step waits for the one before.
 * So the size of each batch is known. At rates by the clock, a node on a loaded machine gets larger
 * batches, and 300 and 2,000 writes a second cost the same.
 */
import { randomBytes } from 'node:crypto'
import { setTimeout as sleep } from 'node:timers/promises'
import { groupedBy, chunksOf } from '../../engine/base/collections.js'
import { Topology } from '../../engine/topology/topology.js'
import type { Cache, Fields } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { keyOf, seededRandom } from '../engine/records.js'
import type { RealScene, SceneLoad } from './scenes.js'

const BATCH = 1000
/** A loaded machine must not fail a call. */
const WITHIN_MS = 60_000
const WRITTEN = { ack: 'majority', timeoutMs: WITHIN_MS } as const
/** Of the key, and of the values beside the text. */
const FIXED_BYTES = 36
/** The fields that may have an index. */
export const INDEXED_FIELDS = ['price', 'stock']

export class SteppedLoad {
  readonly #random = seededRandom(1)
  /** Texts are cut from it, and hardly compress: the disk is not made to look cheap. */
  readonly #text = randomBytes(3 * 2 ** 20).toString('base64')

  constructor (private readonly caches: readonly Cache[], private readonly scene: RealScene) {}

  /** Shard by shard: many small deltas would leave folds, whose work would count for a load. */
  async fill (from: number, to: number): Promise<void> {
    const topology = new Topology(this.scene)
    const keys = Array.from({ length: to - from }, (_, i) => keyOf(from + i))
    const byShard = [...groupedBy(keys, key => topology.shardOf(key)).values()].flat()
    for (const [i, some] of [...chunksOf(byShard, BATCH)].entries()) {
      await this.caches[i % this.caches.length]?.putMany(
        some.map(key => [key, this.#fields()] as const),
        WRITTEN
      )
    }
  }

  /**
   * @param work is given the function that makes so many seconds of the load
   * @throws the error of a call that has failed; Error where consumers are given too little
   */
  async during<T> (
    load: SceneLoad,
    work: (pass: (seconds: number) => Promise<void>) => Promise<T>
  ): Promise<T> {
    const ending = new AbortController()
    const given = this.caches.flatMap(cache =>
      Array.from({ length: load.consumerGroups }, () => ({ cache, changes: -1 }))
    )
    const consumers = Promise.all(given.map(count => this.#consume(count, ending.signal)))
    const untilGiven = (least: number): Promise<void> =>
      waitFor(() => given.every(({ changes }) => changes >= least), `${least} changes`, WITHIN_MS)
    let seconds = 0
    const loaded = async (): Promise<T> => {
      await untilGiven(0)
      return await work(async forSeconds => {
        for (let ms = 0; ms < forSeconds * 1000; ms += this.scene.stepMs) await this.#step(load)
        // Two writes to one key may be one change.
        await untilGiven((seconds += forSeconds) * load.writesPerSecond * 0.9)
      })
    }
    return (await Promise.all([loaded().finally(() => ending.abort()), consumers]))[0]
  }

  async #step ({ writesPerSecond, getsPerSecond }: SceneLoad): Promise<void> {
    const { stepMs, records, regions } = this.scene
    const keysAt = (perSecond: number): string[] =>
      Array.from({ length: perSecond * stepMs / 1000 }, () => keyOf(this.#below(records)))
    const calls = this.caches.flatMap(cache => [
      cache.putMany(keysAt(writesPerSecond / regions).map(key => [key, this.#fields()]), WRITTEN),
      ...keysAt(getsPerSecond).map(key => cache.get(key, { timeoutMs: WITHIN_MS }))
    ])
    await Promise.all([sleep(stepMs), ...calls])
  }

  /** Each load has consumer groups of its own, which begin without a backlog. */
  async #consume (count: { cache: Cache, changes: number }, signal: AbortSignal): Promise<void> {
    const group = `group-${this.#below(2 ** 30)}`
    const batches = count.cache.consume({ group, from: 'latest', tellsCaughtUp: true, signal })
    for await (const { changes } of batches) {
      count.changes = Math.max(0, count.changes) + changes.length
    }
  }

  #fields (): Fields {
    const length = this.scene.recordBytes - FIXED_BYTES
    const at = this.#below(this.#text.length - length)
    return {
      title: this.#text.slice(at, at + length),
      price: this.#below(100_000) / 100,
      stock: this.#below(10_000),
      hall: `h${this.#below(90) + 10}`,
      onSale: at % 2 === 0
    }
  }

  #below (end: number): number {
    return Math.floor(this.#random() * end)
  }
}
