/** A report for a terminal. */
import { groupedBy } from '../../engine/base/grouped.js'
import type { Verdict } from '../scenario.js'
import type { Problem } from '../work/problem.js'
import type { Summary } from './summary.js'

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
