/**
 * The rate at which the lag of a consumer group grows or shrinks. The lag of a steady consumer is a
 * sawtooth: it rises until a batch is committed, and then drops. Two samples would show one edge of
 * a tooth, so the trend is the least-squares slope over the last minute.
 */
const WINDOW_MS = 60_000
/** Samples that come faster replace each other, which bounds their number. */
const MIN_GAP_MS = 500

export interface Trend {
  /** Null until there are two samples. */
  readonly keysPerSecond: number | null
  /** The time that the samples cover. */
  readonly trendMs: number
}

export class LagTrend {
  #samples: Array<{ readonly keys: number, readonly atMs: number }> = []
  #mode: string | undefined

  /** @param mode earlier samples are dropped if this changes, as when the group is paused */
  add (keys: number, atMs: number, mode: string): Trend {
    if (mode !== this.#mode) this.#samples = []
    this.#mode = mode
    const samples = this.#samples
    if (atMs - (samples.at(-2)?.atMs ?? -Infinity) < MIN_GAP_MS) samples.pop()
    samples.push({ keys, atMs })
    while (samples.length > 2 && atMs - (samples[0]?.atMs ?? 0) > WINDOW_MS) samples.shift()
    const mean = (of: (sample: typeof samples[number]) => number): number =>
      samples.reduce((sum, sample) => sum + of(sample), 0) / samples.length
    const [meanMs, meanKeys] = [mean(it => it.atMs), mean(it => it.keys)]
    const variance = mean(it => (it.atMs - meanMs) ** 2)
    const covariance = mean(it => (it.atMs - meanMs) * (it.keys - meanKeys))
    return {
      keysPerSecond: variance === 0 ? null : covariance / variance * 1000,
      trendMs: Math.round(atMs - (samples[0]?.atMs ?? atMs))
    }
  }
}
