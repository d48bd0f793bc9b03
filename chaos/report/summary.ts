/** The outcome of a run: per kind of fault what it did to callers, and how long it was felt. */
import { LATE, type Verdict } from '../scenario.js'

export interface FaultSummary {
  readonly kind: string
  readonly times: number
  /** From its beginning until the first trouble in the log of a node; null where there is none. */
  readonly slowestToldMs: number | null
  /** The events that were the first, each with its node. */
  readonly toldAs: readonly string[]
  /**
   * From the moment from which nothing stood in the way until no node lacked anything, or until the
   * next fault began ...
   */
  readonly slowestRecoveryMs: number
  /** ... in which case the recovery took longer than that. */
  readonly isOvertaken: boolean
  /** Calls that failed from its beginning until then, by code. */
  readonly failed: Readonly<Record<string, number>>
}

export interface Summary extends Omit<Verdict, 'samples'> {
  readonly faultKinds: readonly FaultSummary[]
  /** Calls that failed outside all faults and recoveries, by code. */
  readonly failedBetween: Readonly<Record<string, number>>
  /**
   * Writes that were acknowledged, per second, over all the time and over that without faults in
   * which calls were refused. A fault that only holds calls up counts.
   */
  readonly writtenPerSecond: number
  readonly writtenPerQuietSecond: number
  /** How long the latter time was. */
  readonly quietMs: number
  /** How long 99 of 100 writes of a crew took then: the median of the samples. */
  readonly p99QuietMs: number
  /** The highest of the samples. */
  readonly peakLoadPerProcessor: number
}

type Samples = Verdict['samples']

export function summaryOf ({ samples, ...verdict }: Verdict): Summary {
  const lived = verdict.spans.map((span, i) => {
    const { kind, fromMs, toMs = verdict.writtenMs, mendMs = toMs, toldMs } = span
    const nextMs = verdict.spans[i + 1]?.fromMs ?? samples.at(-1)?.atMs ?? toMs
    const whole = samples.find(({ askedMs, isWhole }) => askedMs >= mendMs && isWhole)
    const isOvertaken = whole === undefined || whole.atMs > nextMs
    const until = isOvertaken ? nextMs : whole.atMs
    const during = samples.filter(({ atMs }) => atMs >= fromMs && atMs <= until)
    return {
      kind,
      fromMs,
      until,
      toldAs: span.toldAs,
      toldMs: toldMs === undefined ? null : toldMs - fromMs,
      recoveryMs: Math.round((isOvertaken ? nextMs : whole.askedMs) - mendMs),
      isOvertaken,
      failed: failedIn(during)
    }
  })
  const kinds = [...new Set(lived.map(({ kind }) => kind))]
  // A call that was late on a busy machine was not refused.
  const refusing = lived.filter(({ failed }) =>
    Object.keys(failed).some(code => !LATE.includes(code))
  )
  const isOutside = (faults: typeof lived) => ({ atMs }: Samples[number]): boolean =>
    !faults.some(({ fromMs, until }) => atMs >= fromMs && atMs <= until)
  const written = samples.filter(({ atMs }) => atMs <= verdict.writtenMs)
  const quiet = written.filter(isOutside(refusing))
  return {
    ...verdict,
    faultKinds: kinds.map((kind): FaultSummary => {
      const ofKind = lived.filter(each => each.kind === kind)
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
    failedBetween: failedIn(samples.filter(isOutside(lived))),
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
