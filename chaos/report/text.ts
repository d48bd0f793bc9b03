/** A report for a terminal. */
import type { Summary } from './summary.js'

const MOST_PROBLEMS = 20

export function reportText (summary: Summary): string {
  const { scenario, shows, seed, problems, calls, errors, faultKinds, crew, settledMs } = summary
  return [
    `${problems.length === 0 ? 'held' : 'BROKEN'}: ${shows} (scenario ${scenario}, seed ${seed})`,
    ...problems.slice(0, MOST_PROBLEMS).map(({ check, what }) => `  ${check}: ${what}`),
    ...problems.length > MOST_PROBLEMS ? [`  and ${problems.length - MOST_PROBLEMS} more`] : [],
    `  ${calls} calls; writes acknowledged per second: ${summary.writtenPerSecond}, and ` +
    `${summary.writtenPerQuietSecond} while no fault refused any${
      summary.p99QuietMs === 0 ? '' : ` (p99 ${summary.p99QuietMs} ms)`
    }`,
    `  ${summary.judgedReads} records were read while they changed, and judged by their age`,
    `  calls that failed: ${counted(errors)}`,
    `  all replicas were the same ${
      after(settledMs)
    } the last call, with ${summary.records} records`,
    ...crew.map(({ calls: ofOne, chapters, peakMebibytes }) =>
      `  a writing process: ${ofOne} calls in ${chapters} chapters, ${peakMebibytes} MiB at most`
    ),
    ...faultKinds.length === 0 ? [] : [
      '  per kind of fault, at most: first line in the log of a node, all as before once mended, ' +
      'and calls that failed meanwhile'
    ],
    ...faultKinds.map(({ kind, times, slowestToldMs, slowestRecoveryMs, failed }) =>
      [
        `  ${kind.padEnd(22)} ${String(times).padStart(3)} times`,
        (slowestToldMs === null ? 'not told' : `${slowestToldMs} ms`).padStart(9),
        (slowestRecoveryMs === null ? 'unknown' : `${slowestRecoveryMs} ms`).padStart(9),
        ` ${counted(failed)}`
      ].join(' ')
    ),
    ...summary.impossible.map(kind => `  ${kind.padEnd(22)} cannot be done on this machine`),
    ...summary.notReached.length === 0
      ? []
      : [`  there was no time for ${summary.notReached.join(', ')}`],
    ''
  ].join('\n')
}

function counted (counts: Readonly<Record<string, number>>): string {
  return Object.entries(counts).map(([code, count]) => `${code} ${count}`).join(', ') || 'none'
}

function after (ms: number | null): string {
  return ms === null ? 'at no time after' : `${Math.round(ms)} ms after`
}
