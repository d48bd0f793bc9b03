/**
 * The writes and reads per second of one cache on one node. Calls only increment two counters. The
 * counters are sampled whenever a rate is asked for, which each heartbeat does.
 */
import type { Clock } from '../../engine/ports.js'

export interface TrafficCounts {
  readonly writes: number
  readonly reads: number
}

export interface TrafficRates {
  readonly writesPerSecond: number
  readonly readsPerSecond: number
}

/** Heartbeats carry the rates of the last second, for charts. */
export const HEARTBEAT_WINDOW_MS = 1000
/** A status uses a longer window, which gives steadier rates. */
export const STATUS_WINDOW_MS = 5000
const MIN_SAMPLE_GAP_MS = 200

export class Traffic {
  /** The oldest first. Only that one is older than STATUS_WINDOW_MS. */
  readonly #samples: Array<TrafficCounts & { readonly atMs: number }> = []

  constructor (private readonly clock: Clock, private readonly count: () => TrafficCounts) {}

  /** The mean since the latest sample that is at least `windowMs` old, or since the first one. */
  rates (windowMs: number): TrafficRates {
    const samples = this.#samples
    const now = { ...this.count(), atMs: this.clock.monotonicMs() }
    if (now.atMs - (samples.at(-1)?.atMs ?? -Infinity) >= MIN_SAMPLE_GAP_MS) samples.push(now)
    while (now.atMs - (samples[1]?.atMs ?? Infinity) >= STATUS_WINDOW_MS) samples.shift()
    const from = samples.findLast(({ atMs }) => now.atMs - atMs >= windowMs) ?? samples[0] ?? now
    const seconds = Math.max(now.atMs - from.atMs, MIN_SAMPLE_GAP_MS) / 1000
    return {
      writesPerSecond: roundRate((now.writes - from.writes) / seconds),
      readsPerSecond: roundRate((now.reads - from.reads) / seconds)
    }
  }
}

/** Whole numbers are shorter in a heartbeat, but a low rate must not become 0. */
export function roundRate (rate: number): number {
  return rate < 10 ? Math.round(rate * 10) / 10 : Math.round(rate)
}
