/**
 * Measures how long sampled writes take to become visible elsewhere. Only a write with the latest
 * event time of its record is sampled.
 *
 * - Replication: from the call of put until another node returns the written fields, for each other
 *   node. A sample is dropped if a later event supersedes it first, because its delay is then
 *   unknown.
 * - Delivery: from the call of put until a consumer gets the record at that version or a later one.
 *
 * Other nodes are polled whenever the write loop yields, about once per millisecond, which limits
 * the resolution.
 */
import { isDeepStrictEqual } from 'node:util'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import type { Change } from '../../engine/changes.js'
import type { Fields } from '../../engine/base/values.js'
import type { Cache } from '../../node/cache/cache.js'
import type { Latencies } from './latencies.js'
import type { Model } from './model.js'

export interface Sample {
  readonly key: string
  readonly fields: Fields
  /** Event time. */
  readonly at: number
  /** When put was called. */
  readonly startMs: number
}

/** The most samples that are polled at a time, so that polling does not become the load. */
const MAX_PENDING = 32

/** Polls one node for samples. */
export class ReplicationWatch {
  readonly #cache: Cache
  readonly #model: Model
  readonly #latencies: Latencies
  #pending: Sample[] = []

  constructor (cache: Cache, model: Model, latencies: Latencies) {
    this.#cache = cache
    this.#model = model
    this.#latencies = latencies
  }

  add (sample: Sample): void {
    if (this.#pending.length < MAX_PENDING) this.#pending.push(sample)
  }

  async look (): Promise<void> {
    const waiting: Sample[] = []
    for (const sample of this.#pending.splice(0)) {
      const fields = await this.#cache.get(sample.key)
      if (
        fields !== undefined &&
        Object.keys(sample.fields).every(name =>
          isDeepStrictEqual(fields[name], sample.fields[name])
        )
      ) this.#latencies.record(performance.now() - sample.startMs)
      else if (!this.#model.isSuperseded(sample.key, sample.fields, sample.at)) waiting.push(sample)
    }
    this.#pending.push(...waiting)
  }
}

/** Looks for samples in the batches of one consumer. */
export class DeliveryWatch {
  readonly #latencies: Latencies
  readonly #pending = new Map<string, Array<{ version: number, startMs: number }>>()

  constructor (latencies: Latencies) {
    this.#latencies = latencies
  }

  add ({ key, at, startMs }: Sample): void {
    const sample = { version: Math.round(at * VERSION_UNITS_PER_MS), startMs }
    const same = this.#pending.get(key)
    if (same === undefined) this.#pending.set(key, [sample])
    else same.push(sample)
  }

  shown ({ key, version }: Change): void {
    const samples = this.#pending.get(key)
    if (samples === undefined) return
    for (const sample of samples) {
      if (sample.version <= version) this.#latencies.record(performance.now() - sample.startMs)
    }
    const left = samples.filter(sample => sample.version > version)
    if (left.length === 0) this.#pending.delete(key)
    else this.#pending.set(key, left)
  }
}
