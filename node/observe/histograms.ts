/**
 * Histograms of durations, in seconds. They do not use prom-client, whose `observe` validates and
 * hashes its labels on every call, which is too slow for a put.
 *
 * Invariants:
 * - An observation finds its bucket and adds to two numbers. It allocates nothing.
 * - A series exists, with zeros, as soon as its cache is known.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import type { CacheMeters, Meter, Metering } from '../../engine/calls/meters.js'
import type { Clock } from '../../engine/ports.js'

/** Upper bounds in milliseconds, from a read from memory to beyond the timeout of a call. */
const WORK_MS = [0.01, 0.05, 0.25, 1, 2.5, 5, 10, 25, 50, 100, 250, 500, 1000, 2500, 10_000]
/** A consumer may be a day behind. */
const AGE_MS = [1, 2.5, 5, 10, 25, 50, 100, 250, 1000, 2500, 10_000, 60_000, 600_000, 3_600_000,
  86_400_000]

export const HISTOGRAMS = {
  millpond_put_duration_seconds: [
    'duration of writes of any kind in this process, until they are acknowledged or fail',
    WORK_MS
  ],
  millpond_get_duration_seconds: ['duration of reads by key in this process', WORK_MS],
  millpond_poll_duration_seconds: ['duration of the polls of consumers of this process', WORK_MS],
  millpond_cursor_commit_duration_seconds: ['duration of the commits of consumers of this process',
    WORK_MS],
  millpond_answer_duration_seconds: [
    'time that this node takes to answer a request or a batch of writes',
    WORK_MS
  ],
  millpond_flush_duration_seconds: ['time taken to log and publish buffered writes', WORK_MS],
  millpond_store_commit_duration_seconds: ['duration of commits to the store', WORK_MS],
  millpond_shard_move_seconds: ['time taken to evict a shard to disk or to load it into memory',
    WORK_MS],
  millpond_replication_delay_seconds: [
    "time from the newest write in another node's delta until it is merged here, by both " +
    'wall clocks',
    AGE_MS
  ],
  millpond_delivery_age_seconds: [
    'the age of a record when it is delivered to a consumer of this process, counted from ' +
    'its event time if it has one, otherwise from its write',
    AGE_MS
  ]
} as const satisfies Readonly<Record<string, readonly [help: string, boundsMs: readonly number[]]>>
export type HistogramName = keyof typeof HISTOGRAMS

const ANSWERED = ['write', 'get', 'poll'] as const
export const SHARD_MOVES = ['shard-spilled', 'shard-hydrated'] as const

class Buckets {
  readonly #boundsMs: Float64Array
  /** The last bucket counts everything above the highest bound. */
  readonly #counts: Float64Array
  #sumMs = 0

  constructor (boundsMs: readonly number[]) {
    this.#boundsMs = Float64Array.from([...boundsMs, Infinity])
    this.#counts = new Float64Array(this.#boundsMs.length)
  }

  add (givenMs: number): void {
    const tookMs = givenMs > 0 ? givenMs : 0
    let at = 0
    while (tookMs > (this.#boundsMs[at] as number)) at++
    this.#counts[at] = (this.#counts[at] as number) + 1
    this.#sumMs += tookMs
  }

  /** Adds the count of each bucket to `sums`. */
  addTo (sums: Float64Array): void {
    for (let at = 0; at < sums.length; at++) {
      sums[at] = (sums[at] as number) + (this.#counts[at] as number)
    }
  }

  *lines (name: string, labels: string): Generator<string> {
    let count = 0
    for (const [at, boundMs] of this.#boundsMs.entries()) {
      count += this.#counts[at] as number
      const bound = boundMs === Infinity ? '+Inf' : boundMs / 1000
      yield `${name}_bucket{${labels},le="${bound}"} ${count}`
    }
    yield `${name}_sum{${labels}} ${this.#sumMs / 1000}`
    yield `${name}_count{${labels}} ${count}`
  }
}

class BucketMeter implements Meter {
  readonly #series: Buckets
  readonly #clock: Clock

  constructor (series: Buckets, clock: Clock) {
    this.#series = series
    this.#clock = clock
  }

  begin (): number {
    return this.#clock.monotonicMs()
  }

  end (begunMs: number): void {
    this.#series.add(this.#clock.monotonicMs() - begunMs)
  }

  async until<T> (begunMs: number, work: Promise<T>): Promise<T> {
    try {
      return await work
    } finally {
      this.end(begunMs)
    }
  }

  add (tookMs: number): void {
    this.#series.add(tookMs)
  }
}

export interface MeteringListener {
  readonly onCache: (cache: string) => void
  readonly onDelivered: (cache: string, consumerGroup: string, records: number) => void
}

export class Histograms {
  readonly #series = new Map<HistogramName, Map<string, Buckets>>()

  /** @param labels their values are cache names or fixed words, so they need no escaping */
  of (name: HistogramName, labels: Readonly<Record<string, string>>): Buckets {
    const key = Object.entries(labels).map(([label, value]) => `${label}="${value}"`).join()
    const all = this.#series.get(name) ?? new Map<string, Buckets>()
    const series = all.get(key) ?? new Buckets(HISTOGRAMS[name][1])
    this.#series.set(name, all.set(key, series))
    return series
  }

  /**
   * The count of each bucket, summed over all series of a name. The last one is the overflow
   * bucket.
   * @param only selects a single series by its formatted labels
   */
  counts (name: HistogramName, only?: string): Float64Array {
    const sums = new Float64Array(HISTOGRAMS[name][1].length + 1)
    for (const [labels, series] of this.#series.get(name) ?? []) {
      if (labels === (only ?? labels)) series.addTo(sums)
    }
    return sums
  }

  /** The meters of one node or client, which use its clock. */
  metering (clock: Clock, { onCache, onDelivered }: MeteringListener): Metering {
    const meter = (name: HistogramName, labels: Record<string, string>): Meter =>
      new BucketMeter(this.of(name, labels), clock)
    const answering = (
      request: string
    ): [unknown, Meter] => [request, meter('millpond_answer_duration_seconds', { request })]
    const answers = new Map(ANSWERED.map(answering))
    const [, other] = answering('other')
    const caches = new Map<string, CacheMeters>()
    const make = (cache: string): CacheMeters => {
      const delays = this.of('millpond_replication_delay_seconds', { cache })
      const ages = this.of('millpond_delivery_age_seconds', { cache })
      for (const move of SHARD_MOVES) this.of('millpond_shard_move_seconds', { cache, move })
      onCache(cache)
      const meters: CacheMeters = {
        put: meter('millpond_put_duration_seconds', { cache }),
        get: meter('millpond_get_duration_seconds', { cache }),
        poll: meter('millpond_poll_duration_seconds', { cache }),
        flush: meter('millpond_flush_duration_seconds', { cache }),
        storeCommit: meter('millpond_store_commit_duration_seconds', { cache }),
        cursorCommit: meter('millpond_cursor_commit_duration_seconds', { cache }),
        replicated: stamp => delays.add(clock.wallMs() - stamp / VERSION_UNITS_PER_MS),
        delivered (consumerGroup, changes) {
          const nowMs = clock.wallMs()
          for (const { version } of changes) ages.add(nowMs - version / VERSION_UNITS_PER_MS)
          onDelivered(cache, consumerGroup, changes.length)
        }
      }
      caches.set(cache, meters)
      return meters
    }
    return {
      of: cache => caches.get(cache) ?? make(cache),
      answering: request => answers.get((request as { op?: unknown } | null)?.op) ?? other
    }
  }

  /** In Prometheus' text format. */
  text (): string {
    return Object.entries(HISTOGRAMS).flatMap(([name, [help]]) => [
      `\n# HELP ${name} ${help}`,
      `# TYPE ${name} histogram`,
      ...[...this.#series.get(name as HistogramName) ?? []]
        .flatMap(([labels, series]) => [...series.lines(name, labels)])
    ]).join('\n') + '\n'
  }
}
