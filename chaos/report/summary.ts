/** The outcome of a run: per kind of fault what it did to callers, and how long it was felt. */
import { LATE_CODES, type Verdict } from '../scenario.js'

export interface FaultSummary {
  readonly kind: string
  readonly times: number
  /**
   * The longest time from its start to the first alert in a node's log, or null if there was none.
   */
  readonly slowestToldMs: number | null
  /** Those first alerts, each with its node. */
  readonly toldAs: readonly string[]
  /**
   * The longest time from the repair of the fault until all nodes were ready, or until the next
   * fault began.
   */
  readonly slowestRecoveryMs: number
  /** Whether the next fault began first, in which case the recovery took longer than stated. */
  readonly isOvertaken: boolean
  /** Calls that failed between its start and the recovery, by code. */
  readonly failed: Readonly<Record<string, number>>
}

export interface Summary extends Omit<Verdict, 'samples'> {
  readonly faultKinds: readonly FaultSummary[]
  /** Calls that failed outside all faults and recoveries, by code. */
  readonly failedBetween: Readonly<Record<string, number>>
  /**
   * Acknowledged writes per second, over the whole run and over its quiet time. The quiet time
   * excludes faults during which calls were refused, but includes faults that only delayed calls.
   */
  readonly writtenPerSecond: number
  readonly writtenPerQuietSecond: number
  /** The length of the quiet time. */
  readonly quietMs: number
  /** The median of the sampled p99 write latencies of the load generator during the quiet time. */
  readonly p99QuietMs: number
  /** The highest of the samples. */
  readonly peakLoadPerProcessor: number
}

type Samples = Verdict['samples']

export function summaryOf ({ samples, ...verdict }: Verdict): Summary {
  const episodes = verdict.spans.map((span, i) => {
    const { kind, fromMs, toMs = verdict.writtenMs, repairMs = toMs, toldMs } = span
    const nextMs = verdict.spans[i + 1]?.fromMs ?? samples.at(-1)?.atMs ?? toMs
    const whole = samples.find(({ askedMs, isWhole }) => askedMs >= repairMs && isWhole)
    const isOvertaken = whole === undefined || whole.atMs > nextMs
    const until = isOvertaken ? nextMs : whole.atMs
    const during = samples.filter(({ atMs }) => atMs >= fromMs && atMs <= until)
    return {
      kind,
      fromMs,
      until,
      toldAs: span.toldAs,
      toldMs: toldMs === undefined ? null : toldMs - fromMs,
      recoveryMs: Math.round((isOvertaken ? nextMs : whole.askedMs) - repairMs),
      isOvertaken,
      failed: failedIn(during)
    }
  })
  const kinds = [...new Set(episodes.map(({ kind }) => kind))]
  // A call that was late on a busy machine was not refused.
  const refusing = episodes.filter(({ failed }) =>
    Object.keys(failed).some(code => !LATE_CODES.includes(code))
  )
  const isOutside = (faults: typeof episodes) => ({ atMs }: Samples[number]): boolean =>
    !faults.some(({ fromMs, until }) => atMs >= fromMs && atMs <= until)
  const written = samples.filter(({ atMs }) => atMs <= verdict.writtenMs)
  const quiet = written.filter(isOutside(refusing))
  return {
    ...verdict,
    faultKinds: kinds.map((kind): FaultSummary => {
      const ofKind = episodes.filter(each => each.kind === kind)
      const worst = ofKind.reduce((one, other) => other.recoveryMs > one.recoveryMs ? other : one)
      return {
        kind,
        times: ofKind.length,
        slowestToldMs: slowest(ofKind.map(({ toldMs }) => toldMs)),
        toldAs: [...new Set(ofKind.flatMap(({ toldAs }) => toldAs ?? []))],
        slowestRecoveryMs: worst.recoveryMs,
        isOvertaken: worst.isOvertaken,
        failed: added(ofKind.map(({ failed }) => failed))
      }
    }),
    failedBetween: failedIn(samples.filter(isOutside(episodes))),
    peakLoadPerProcessor: samples.reduce((most, it) => Math.max(most, it.loadPerProcessor ?? 0), 0),
    quietMs: msOf(quiet),
    writtenPerSecond: rateOf(written),
    writtenPerQuietSecond: rateOf(quiet),
    p99QuietMs: quiet.map(({ p99Ms }) => p99Ms).sort((a, b) => a - b)[quiet.length >> 1] ?? 0
  }
}

function slowest (times: ReadonlyArray<number | null>): number | null {
  const known = times.filter(ms => ms !== null)
  return known.length === 0 ? null : Math.round(Math.max(...known))
}

function failedIn (samples: Samples): Record<string, number> {
  return added(samples.map(({ failed }) => failed))
}

function added (counts: ReadonlyArray<Readonly<Record<string, number>>>): Record<string, number> {
  const sums: Record<string, number> = {}
  for (const [code, count] of counts.flatMap(each => Object.entries(each))) {
    sums[code] = (sums[code] ?? 0) + count
  }
  return sums
}

function msOf (samples: Samples): number {
  return samples.reduce((sum, { forMs }) => sum + forMs, 0)
}

function rateOf (samples: Samples): number {
  const written = samples.reduce((sum, sample) => sum + sample.written, 0)
  return Math.round(written * 1000 / Math.max(1, msOf(samples)))
}
