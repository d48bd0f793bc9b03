/**
 * The throughput of the cluster and the latencies of this node over time (SPEC W5). Throughput is
 * the sum of the rates in heartbeats. Latencies are the differences of the histograms of the
 * metrics, and a quantile is interpolated within its bucket, as Prometheus does it.
 *
 * It keeps a fixed number of points. What was not observed in a step is null, and never 0.
 */
import type { Clock } from '../../engine/ports.js'
import { HISTOGRAMS, type HistogramName, type Histograms } from '../../node/observe/histograms.js'

const ANSWERS = 'millpond_answer_duration_seconds'
const SOURCES = {
  /** Calls of the node's own program. */
  put: ['millpond_put_duration_seconds'],
  get: ['millpond_get_duration_seconds'],
  /** Answers to other processes. */
  writeAnswer: [ANSWERS, 'request="write"'],
  getAnswer: [ANSWERS, 'request="get"'],
  pollAnswer: [ANSWERS, 'request="poll"'],
  store: ['millpond_store_commit_duration_seconds'],
  replication: ['millpond_replication_delay_seconds']
} as const satisfies Record<string, readonly [name: HistogramName, labels?: string]>
type Latency = keyof typeof SOURCES
const LATENCIES = Object.keys(SOURCES) as Latency[]

/** The cumulative bucket counts of each histogram. */
export type BucketCounts = Readonly<Record<Latency, Float64Array>>

export type Throughput = readonly [writesPerSecond: number, readsPerSecond: number]

type Quantiles = readonly [p50Ms: number | null, p99Ms: number | null]

export type HistoryPoint = Readonly<Record<Latency, Quantiles>> & {
  /** The end of its step, by the wall clock. */
  readonly atMs: number,
  /** By cache. Null if this node was cut off for the whole step. */
  readonly caches: Readonly<Record<string, Throughput>> | null
}

const byLatency = <T>(of: (name: Latency) => T): Record<Latency, T> =>
  Object.fromEntries(LATENCIES.map(name => [name, of(name)])) as Record<Latency, T>

const threeDigits = (value: number): number => Number(value.toPrecision(3))

export function bucketCountsOf (histograms: Histograms): BucketCounts {
  const countsOf = (source: readonly [HistogramName, string?]) => histograms.counts(...source)
  return byLatency(name => countsOf(SOURCES[name]))
}

/** @returns the last bound for a quantile beyond it; null if nothing was counted */
function quantileMs (counts: Float64Array, boundsMs: readonly number[], share: number) {
  let rank = counts.reduce((sum, count) => sum + count) * share
  if (rank === 0) return null
  for (const [at, toMs] of boundsMs.entries()) {
    const [count, fromMs] = [counts[at] as number, boundsMs[at - 1] ?? 0]
    if (rank <= count) return threeDigits(fromMs + (toMs - fromMs) * rank / count)
    rank -= count
  }
  return boundsMs.at(-1) as number
}

export class History {
  readonly points: HistoryPoint[] = []
  #last: { readonly buckets: BucketCounts, readonly atMs: number } | undefined
  /** The samples of throughput in this step, and their sums by cache. */
  #samples = 0
  readonly #sums = new Map<string, Throughput>()
  #json: string | undefined

  constructor (private readonly stepMs: number, private readonly maxPoints: number) {}

  /**
   * Adds a point if a step has gone by. A timer may be a little early.
   * @param throughput by cache; undefined while it is not known
   */
  add (
    buckets: BucketCounts,
    throughput: ReadonlyMap<string, Throughput> | undefined,
    clock: Clock
  ): void {
    if (throughput !== undefined) this.#samples++
    for (const [cache, [writes, reads]] of throughput ?? []) {
      const sums = this.#sums.get(cache) ?? [0, 0]
      this.#sums.set(cache, [sums[0] + writes, sums[1] + reads])
    }
    const atMs = clock.monotonicMs()
    const last = this.#last ??= { buckets, atMs }
    if (atMs - last.atMs < this.stepMs - Math.min(this.stepMs, 1000) / 2) return
    const latencies = byLatency((name): Quantiles => {
      const counts = buckets[name].map((count, at) => count - (last.buckets[name][at] as number))
      const [, boundsMs] = HISTOGRAMS[SOURCES[name][0]]
      return [quantileMs(counts, boundsMs, 0.5), quantileMs(counts, boundsMs, 0.99)]
    })
    this.points.push({ atMs: Math.round(clock.wallMs()), caches: this.#takeMeans(), ...latencies })
    if (this.points.length > this.maxPoints) this.points.shift()
    this.#last = { buckets, atMs }
    this.#json = undefined
  }

  #takeMeans (): HistoryPoint['caches'] {
    const samples = this.#samples
    const means = Array.from(
      this.#sums,
      (
        [cache, [writes, reads]]
      ): [string, Throughput] => [cache, [threeDigits(writes / samples),
        threeDigits(reads / samples)]]
    )
    this.#samples = 0
    this.#sums.clear()
    return samples === 0 ? null : Object.fromEntries(means)
  }

  /** Serialized once per new point, however many viewers request it. */
  get json (): string {
    const { stepMs, points } = this
    return this.#json ??= JSON.stringify({ stepMs, points })
  }
}
