/**
 * The figures of the benchmark of a split, for each of its phases (SPEC R69).
 *
 * A parent serves its keys between any two turns of the event loop. So the longest pause of a key
 * is the longest turn of a node. Its own time is judged, as in `bench -- turns`: without the
 * collector, and without other processes. The longest step tells what a split adds to a turn.
 */
import { atMost, quantile, short, table, type Target } from '../measure.js'
import { ownMsOf, type CollectorWork } from '../turns/collector-trace.js'
import { lengthMs } from '../turns/turn-meter.js'
import type { Written } from './split-process.js'

const MOST_PAUSE_MS = 50
const MOST_TIMES_QUIET = 2

export interface SplitPhase {
  readonly writes: number
  readonly failed: number
  /** Of the writes that wait for both replicas, from when they were due. */
  readonly p50Ms: number
  readonly p99Ms: number
  readonly longestWriteMs: number
  /** With the collector, and with the time in which others had the processors. */
  readonly longestTurnMs: number
  readonly longestPauseMs: number
  /** Counted as a pause is; 0 where no step took 2 ms. */
  readonly longestStepMs: number
  /** Of the busier event loop, from 0 to 1. */
  readonly busy: number
}

export type SplitPhases = Readonly<Record<'quiet' | 'splitting' | 'merging', SplitPhase>>

const most = (values: readonly number[]): number => values.reduce((a, b) => Math.max(a, b), 0)

/** Both lists have an item for each node. */
export function phaseOf (
  written: readonly Written[],
  collectors: ReadonlyArray<readonly CollectorWork[]>
): SplitPhase {
  const timesMs = written.flatMap(it => it.timesMs)
  const longestOwnMs = (of: 'turns' | 'steps'): number =>
    most(written.flatMap((it, at) => it[of].map(turn => ownMsOf(turn, collectors[at] ?? []))))
  return {
    writes: written.reduce((sum, it) => sum + it.writes, 0),
    failed: written.reduce((sum, it) => sum + it.failed, 0),
    p50Ms: quantile(timesMs, 0.5),
    p99Ms: quantile(timesMs, 0.99),
    longestWriteMs: most(timesMs),
    longestTurnMs: most(written.flatMap(({ turns }) => turns.map(lengthMs))),
    longestPauseMs: longestOwnMs('turns'),
    longestStepMs: longestOwnMs('steps'),
    busy: most(written.map(({ busy }) => busy))
  }
}

export function splitTargets ({ quiet, splitting, merging }: SplitPhases): Target[] {
  return Object.entries({ split: splitting, merge: merging }).flatMap(([how, it]) => [
    atMost(`${how}: longest pause of a key, ms`, it.longestPauseMs, MOST_PAUSE_MS),
    atMost(`${how}: longest step, ms`, it.longestStepMs, MOST_PAUSE_MS),
    atMost(`${how}: p99 / quiet p99`, it.p99Ms / quiet.p99Ms, MOST_TIMES_QUIET),
    atMost(`${how}: failed writes`, it.failed, 0)
  ])
}

export function phasesTable (phases: SplitPhases): string {
  const rows = (['quiet', 'splitting', 'merging'] as const).map(name => {
    const it = phases[name]
    const times = [it.p50Ms, it.p99Ms, it.longestWriteMs, it.longestTurnMs, it.longestPauseMs]
    return [name, ...[it.writes, it.busy, ...times, it.longestStepMs].map(short)]
  })
  const longest = ['longest write', 'longest turn', 'longest pause', 'longest step']
  return table([['ms', 'writes', 'busy', 'p50', 'p99', ...longest], ...rows])
}
