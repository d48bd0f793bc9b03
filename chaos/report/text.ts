/** A report for a terminal. */
import { groupedBy } from '../../engine/base/grouped.js'
import type { Verdict } from '../scenario.js'
import type { Problem } from '../work/problem.js'
import type { Summary } from './summary.js'

/** Of each class of checks: wrong reads come first, and would hide the loss that they are of. */
const MOST_PROBLEMS = 8
/** Beyond this load per processor, a process waits longer for its turn than it runs. */
const HIGH_LOAD = 2

/** The gravest first. */
const FAILED: ReadonlyArray<readonly [Problem['check'], string]> = [
  ['at the end', 'final records are wrong'],
  ['always', 'something happened that never may'],
  ['eventually', 'something came late or never']
]

export function reportText (summary: Summary): string {
  const { scenario, shows, seed, problems, calls, errors, faultKinds, crew, settledMs, rests } =
    summary
  return [
    `${outcomeOf(summary)}: ${failedText(summary) ?? shows} (scenario ${scenario}, seed ${seed})`,
    ...[...groupedBy(problems, ({ check }) => check)].flatMap(([check, found]) => [
      ...found.slice(0, MOST_PROBLEMS).map(({ what }) => `  ${check}: ${what}`),
      ...found.length > MOST_PROBLEMS ? [`  and ${found.length - MOST_PROBLEMS} more`] : []
    ]),
    ...loadText(summary),
    ...problems.length === 0 ? [] : [`  the scenario was to show: ${shows}`],
    ...summary.doubts.map(doubt => `  in doubt: ${doubt}`),
    `  ${calls} calls; writes acknowledged per second: ${summary.writtenPerSecond}` +
    quietRate(summary),
    `  ${summary.judgedReads} records were read while they changed, and judged by their age`,
    `  ${summary.judgedExpiries} reads looked for a record that might have expired early`,
    `  calls that failed: ${counted(errors)}`,
    ...faultKinds.length === 0 ? [] : [
      `  of these, outside faults and recoveries: ${counted(summary.failedBetween)}`
    ],
    ...summary.lateHandOvers === 0 ? [] : [
      `  ${summary.lateHandOvers} nodes ended before they had handed over (drain-ended)`
    ],
    `  all replicas were the same ${
      after(settledMs)
    } the last call, with ${summary.records} records`,
    `  ${summary.pairs.collected} of ${summary.pairs.all} pairs of replicas were compared by ` +
    `their encodings without tombstones, and ${summary.pairs.asItIs} with them`,
    `  ${summary.comparedCursors} committed cursors were held against earlier ones`,
    ...rests.length === 0 ? [] : [
      `  in ${rests.length} rests between faults they were the same after ${
        Math.max(...rests)
      } ms at most`
    ],
    ...startsText(summary),
    ...crew.map(({ calls: ofOne, readBack, missed, peakMebibytes }) =>
      `  a writing process: ${ofOne} calls, ${readBack} read back, ` +
      `${missed} reads that missed a write, ${peakMebibytes} MiB at most`
    ),
    ...summary.groups.map(({ group, shown, resets }) =>
      `  consumer group ${group}: ${shown} changes under faults, ${resets} shards began anew`
    ),
    ...faultKinds.length === 0 ? [] : [
      `  ${faultKinds.length} kinds of faults; for each, at most: first trouble in a node's log, ` +
      'all nodes ready once mended, and calls that failed meanwhile'
    ],
    ...faultKinds.map(({ kind, times, slowestToldMs, slowestRecoveryMs, isOvertaken, ...fault }) =>
      [
        `  ${kind.padEnd(22)} ${String(times).padStart(3)} times`,
        (slowestToldMs === null ? 'not told' : `${slowestToldMs} ms`).padStart(9),
        `${isOvertaken ? '>' : ''}${slowestRecoveryMs} ms`.padStart(9),
        ` ${counted(fault.failed)}`,
        ...fault.toldAs.length === 0 ? [] : [`(first trouble: ${fault.toldAs.join(', ')})`]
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

/** A run in which this machine could do none of the faults shows nothing. */
export function outcomeOf (
  { problems, doubts, impossible, spans }: Verdict | Summary
): 'held' | 'BROKEN' | 'NOT TRIED' | 'NO VERDICT' {
  if (problems.length > 0) return 'BROKEN'
  if (impossible.length > 0 && spans.length === 0) return 'NOT TRIED'
  return doubts.length > 0 ? 'NO VERDICT' : 'held'
}

/** The promise of the scenario would read as the thing that failed, also after a mere timeout. */
function failedText ({ problems }: Summary): string | undefined {
  if (problems.length === 0) return undefined
  const failed = FAILED.filter(([kind]) => problems.some(({ check }) => check === kind))
  const isOnlyLate = problems.every(({ check }) => check === 'eventually')
  return failed.map(([, words]) => words).join('; ') +
    (isOnlyLate ? '; no check found a wrong answer or a lost write' : '')
}

/** Load excuses no wrong record, so it is named only beside something late. */
function loadText ({ problems, peakLoadPerProcessor: load }: Summary): string[] {
  if (load <= HIGH_LOAD || !problems.some(({ check }) => check === 'eventually')) return []
  return [
    `  a possible cause of lateness: the load average reached ${load.toFixed(1)} per processor, ` +
    'with this run; repeat the seed on a quiet machine'
  ]
}

/** A story does not say when its faults begin and end. */
function quietRate ({ spans, writtenPerQuietSecond, quietMs, p99QuietMs }: Summary): string {
  if (spans.length === 0) return ''
  return `, and ${writtenPerQuietSecond} in the ${Math.round(quietMs / 1000)} s in which no ` +
    `fault refused any${p99QuietMs === 0 ? '' : ` (median of p99s: ${p99QuietMs} ms)`}`
}

function startsText ({ starts }: Summary): string[] {
  if (starts.length === 0) return []
  const most = (part: 'tookMs' | 'catchUpMs'): number => Math.max(...starts.map(each => each[part]))
  return [
    `  ${starts.length} starts of nodes took ${most('tookMs')} ms at most, and ` +
    `${most('catchUpMs')} ms from the last join on`,
    `  ${starts.filter(each => each.wentFirst).length} of them had a raised priority from their ` +
    'join on; on full processors that makes the second time 2 to 3 times shorter'
  ]
}

function counted (counts: Readonly<Record<string, number>>): string {
  return Object.entries(counts).map(([code, count]) => `${code} ${count}`).join(', ') || 'none'
}

function after (ms: number | null): string {
  return ms === null ? 'at no time after' : `${Math.round(ms)} ms after`
}
