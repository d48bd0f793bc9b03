/**
 * The report of a finished run, as data, text, a chart and a page. For each kind of fault it shows
 * the effect on callers, and how long the recovery took.
 */
import { groupedBy } from '../../engine/base/collections.js'
import type { Problem } from './findings.js'
import type { LoadSample } from './report-recording.js'
import { LATE_CODES, type Verdict } from './runner.js'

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

/* A report for a terminal. */

/**
 * The limit is per class of check. Otherwise wrong reads, which come first, would hide the loss
 * that caused them.
 */
const MAX_PROBLEMS = 8
/** Above this load per processor, a process waits longer than it runs. */
const HIGH_LOAD = 2

/** The most severe comes first. */
const FAILED: ReadonlyArray<readonly [Problem['check'], string]> = [
  ['at the end', 'final records are wrong'],
  ['always', 'a safety guarantee was violated'],
  ['eventually', 'something happened too late, or never']
]

export function reportText (summary: Summary): string {
  const { scenario, shows, seed, problems, calls, errors, faultKinds, crew, settledMs, rests } =
    summary
  return [
    `${outcomeOf(summary)}: ${failedText(summary) ?? shows} (scenario ${scenario}, seed ${seed})`,
    ...[...groupedBy(problems, ({ check }) => check)].flatMap(([check, found]) => [
      ...found.slice(0, MAX_PROBLEMS).map(({ what }) => `  ${check}: ${what}`),
      ...found.length > MAX_PROBLEMS ? [`  and ${found.length - MAX_PROBLEMS} more`] : []
    ]),
    ...loadText(summary),
    ...problems.length === 0 ? [] : [`  the scenario tests that ${shows}`],
    ...summary.doubts.map(doubt => `  uncertain: ${doubt}`),
    `  ${calls} calls; writes acknowledged per second: ${summary.writtenPerSecond}` +
    quietRate(summary),
    `  ${summary.judgedReads} records were read while they changed, and checked for staleness`,
    `  ${summary.judgedExpiries} reads checked that a record had not expired early`,
    `  calls that failed: ${counted(errors)}`,
    ...faultKinds.length === 0 ? [] : [
      `  of these, outside faults and recoveries: ${counted(summary.failedBetween)}`
    ],
    ...summary.lateHandOvers === 0 ? [] : [
      `  ${summary.lateHandOvers} nodes stopped before they had handed over their data ` +
      '(drain-ended)'
    ],
    `  all replicas were identical ${timeAfter(settledMs)} the last call, with ` +
    `${summary.records} records`,
    `  ${summary.pairs.collected} of ${summary.pairs.all} pairs of replicas were compared ` +
    `byte by byte without tombstones, and ${summary.pairs.asItIs} with them`,
    `  ${summary.comparedCursors} committed cursors were checked for going back`,
    ...rests.length === 0 ? [] : [
      `  in ${rests.length} pauses between faults, replicas were identical after at most ` +
      `${Math.max(...rests)} ms`
    ],
    ...startsText(summary),
    ...crew.map(({ calls: ofOne, readBack, missed, peakMebibytes }) =>
      `  a writer process: ${ofOne} calls, ${readBack} read back, ${missed} reads that ` +
      `missed a write, at most ${peakMebibytes} MiB`
    ),
    ...summary.groups.map(({ group, shown, resets }) =>
      `  consumer group ${group}: ${shown} changes received during the faults, ${resets} ` +
      'shards reset'
    ),
    ...faultKinds.length === 0 ? [] : [
      `  ${faultKinds.length} kinds of faults. For each: the longest time until a node ` +
      'logged it, the longest time until all nodes were ready after it ended, and the calls ' +
      'that failed'
    ],
    ...faultKinds.map(({ kind, times, slowestToldMs, slowestRecoveryMs, isOvertaken, ...fault }) =>
      [
        `  ${kind.padEnd(22)} ${String(times).padStart(3)} times`,
        (slowestToldMs === null ? 'not logged' : `${slowestToldMs} ms`).padStart(10),
        `${isOvertaken ? '>' : ''}${slowestRecoveryMs} ms`.padStart(9),
        ` ${counted(fault.failed)}`,
        ...fault.toldAs.length === 0 ? [] : [`(first logged as: ${fault.toldAs.join(', ')})`]
      ].join(' ')
    ),
    ...summary.impossible.map(kind =>
      `  ${kind.padEnd(22)} skipped once or more: impossible here, or without effect`
    ),
    ...summary.notReached.length === 0
      ? []
      : [`  there was no time for ${summary.notReached.join(', ')}`],
    ''
  ].join('\n')
}

/** A run proves nothing if this machine could inject none of its faults. */
export function outcomeOf (
  { problems, doubts, impossible, spans }: Verdict | Summary
): 'held' | 'BROKEN' | 'NOT TRIED' | 'NO VERDICT' {
  if (problems.length > 0) return 'BROKEN'
  if (impossible.length > 0 && spans.length === 0) return 'NOT TRIED'
  return doubts.length > 0 ? 'NO VERDICT' : 'held'
}

/**
 * Names what failed. Printing the scenario's guarantee instead would suggest that it was violated,
 * even after a mere timeout.
 */
function failedText ({ problems }: Summary): string | undefined {
  if (problems.length === 0) return undefined
  const failed = FAILED.filter(([kind]) => problems.some(({ check }) => check === kind))
  const isOnlyLate = problems.every(({ check }) => check === 'eventually')
  return failed.map(([, words]) => words).join('; ') +
    (isOnlyLate ? '; no check found a wrong answer or a lost write' : '')
}

/** Machine load cannot excuse a wrong record, so it is mentioned only if something was late. */
function loadText ({ problems, peakLoadPerProcessor: load }: Summary): string[] {
  if (load <= HIGH_LOAD || !problems.some(({ check }) => check === 'eventually')) return []
  return [
    `  a possible cause of the delays: the load average reached ${load.toFixed(1)} per ` +
    'processor, including this run. Repeat the seed on a quiet machine'
  ]
}

/** Empty for a scripted scenario, which does not record when its faults begin and end. */
function quietRate ({ spans, writtenPerQuietSecond, quietMs, p99QuietMs }: Summary): string {
  if (spans.length === 0) return ''
  return `, and ${writtenPerQuietSecond} in the ${Math.round(quietMs / 1000)} s in which no ` +
    `fault made writes fail${p99QuietMs === 0 ? '' : ` (median of p99s: ${p99QuietMs} ms)`}`
}

function startsText ({ starts }: Summary): string[] {
  if (starts.length === 0) return []
  const most = (part: 'tookMs' | 'catchUpMs'): number => Math.max(...starts.map(each => each[part]))
  return [
    `  ${starts.length} node starts took at most ${most('tookMs')} ms, and at most ` +
    `${most('catchUpMs')} ms after the last node joined`,
    `  ${starts.filter(each => each.wentFirst).length} of them ran at a raised priority ` +
    'after joining, which on a busy machine makes the second time 2 to 3 times shorter'
  ]
}

function counted (counts: Readonly<Record<string, number>>): string {
  return Object.entries(counts).map(([code, count]) => `${code} ${count}`).join(', ') || 'none'
}

function timeAfter (ms: number | null): string {
  return ms === null ? 'at no time after' : `${Math.round(ms)} ms after`
}

/*
 * A self-contained SVG chart of a run: a row for each kind of fault, and below them panels on the
 * same time axis.
 *
 *   node-killed   |   ▆▆▆▆        ▆▆▆   |
 *   disk-full     |          ▆▆▆        |
 *   writes / s    |▃▅▆▆▂▆▆▆▆▆▁▇▇▇▇▇▂▇▇▇▇|
 */

const LEFT = 190
const WIDTH = 1000
const ROW = 14
const PANEL = 70
const GAP = 16
/** The samples of a long run are merged into at most this many columns. */
const MAX_COLUMNS = 500

/** The picture has its own colours, so that it can stand in a file of its own. */
const STYLE = `<style>
text { font: 11px sans-serif; fill: #222 } .paper { fill: #fff }
.fault { fill: #e8a33d } .end { fill: #999 } .written { fill: #2a7de1 } .failed { fill: #d1372f }
.late { fill: #8a3ffc } .behind { fill: #0f8f8f } .apart { fill: #999 }
</style>`

type Merge = (values: readonly number[]) => number
const greatest: Merge = values => Math.max(...values)
const mean: Merge = values => values.reduce((sum, value) => sum + value, 0) / values.length

const PANELS: ReadonlyArray<
  readonly [name: string, kind: string, merge: Merge, valueOf: (sample: LoadSample) => number]
> = [
  ['writes per second', 'written', mean, ({ written, forMs }) => written * 1000 / forMs],
  ['calls that failed', 'failed', greatest,
    ({ failed }) => Object.values(failed).reduce((sum, count) => sum + count, 0)],
  ['p99 of writes, ms', 'late', greatest, ({ p99Ms }) => p99Ms],
  ['shards with unread changes', 'behind', greatest, ({ behind }) => behind],
  ['batches that replicas lack', 'apart', greatest, ({ lag }) => lag],
  ['some node is not ready', 'apart', greatest, ({ isWhole }) => isWhole ? 0 : 1]
]

export function chartOf ({ scenario, samples, spans, writtenMs }: Verdict): string {
  const endMs = Math.max(1, samples.at(-1)?.atMs ?? 1)
  const x = (atMs: number): number => LEFT + Math.min(atMs, endMs) / endMs * WIDTH
  const kinds = [...new Set(spans.map(({ kind }) => kind))]
  const rows = kinds.map((kind, row) => {
    const y = row * ROW
    const times = spans.filter(span => span.kind === kind).map(({ fromMs, toMs = endMs }) =>
      box('fault', x(fromMs), y + 2, Math.max(1, x(toMs) - x(fromMs)), ROW - 4)
    )
    return `<text x="0" y="${y + 11}">${escaped(kind)}</text>${times.join('')}`
  })
  const columns = columnsOf(samples)
  const top = kinds.length * ROW + GAP
  const panels = PANELS.map(([name, kind, merge, valueOf], i) => {
    const values = columns.map(column => merge(column.map(valueOf)))
    const most = Math.max(1, ...values)
    const base = top + i * (PANEL + GAP) + PANEL
    const bars = values.flatMap((value, n) => {
      if (value === 0) return []
      const height = value / most * PANEL
      const from = x(columns[n - 1]?.at(-1)?.atMs ?? 0)
      const width = x(columns[n]?.at(-1)?.atMs ?? 0) - from
      return [box(kind, from, base - height, width + 0.3, height)]
    })
    return `<text x="0" y="${base - PANEL + 11}">${name}</text><text x="0" y="${
      base - PANEL + 25
    }">${Math.round(most)} at most</text>${bars.join('')}`
  })
  const height = top + PANELS.length * (PANEL + GAP) + GAP
  return [
    `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 ${LEFT + WIDTH} ${height}" role="img"`,
    `aria-label="${escaped(scenario)} over time">`,
    STYLE,
    box('paper', 0, 0, LEFT + WIDTH, height),
    ...rows,
    ...panels,
    box('end', x(writtenMs), 0, 1, height - GAP),
    `<text x="${LEFT}" y="${height - 2}">0 s</text>`,
    `<text x="${LEFT + WIDTH - 40}" y="${height - 2}">${Math.round(endMs / 1000)} s</text>`,
    '</svg>\n'
  ].join('\n')
}

function columnsOf (samples: readonly LoadSample[]): LoadSample[][] {
  const size = Math.ceil(samples.length / MAX_COLUMNS)
  const columns: LoadSample[][] = []
  for (let i = 0; i < samples.length; i += size) columns.push(samples.slice(i, i + size))
  return columns
}

function box (kind: string, x: number, y: number, width: number, height: number): string {
  const [left, top, wide, high] = [x, y, width, height].map(each => each.toFixed(1))
  return `<rect class="${kind}" x="${left}" y="${top}" width="${wide}" height="${high}"/>`
}

function escaped (text: string): string {
  return text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('"', '&quot;')
}

/* A self-contained HTML page with the chart and the text report. */

export function pageOf (verdicts: readonly Verdict[]): string {
  return `<!doctype html>
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>Millpond under faults</title>
<style>
body { font: 15px/1.5 system-ui, sans-serif; margin: 2rem auto; max-width: 1240px; padding: 0 1rem }
pre { overflow-x: auto; white-space: pre-wrap }
svg { max-width: 100%; height: auto }
@media (prefers-color-scheme: dark) { body { background: #16181c; color: #ddd } }
</style>
<h1>Millpond under faults</h1>
${verdicts.map(sectionOf).join('\n')}
`
}

function sectionOf (verdict: Verdict): string {
  return `<section>
<h2>${escaped(verdict.scenario)}</h2>
${chartOf(verdict)}
<p>The line is the end of the writing. Failed calls are counted when they fail: a late one up to
8 s after it was made.</p>
<pre>${escaped(reportText(summaryOf(verdict)))}</pre>
</section>`
}
