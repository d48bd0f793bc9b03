/**
 * Runs many seeds in parallel, shrinks a failure, and finally checks that every repair path was
 * taken.
 */
import { planOf } from '../plan/swarm.js'
import { Coverage } from '../run/coverage.js'
import { report } from '../run/report.js'
import { runPlan } from '../run/run-seed.js'
import { shrink } from '../run/shrink.js'
import { forEachConcurrently, SeedPool } from './seed-pool.js'

export interface ManyOptions {
  readonly seeds: number
  readonly from: number
  readonly safetyMs: number
  /** Go on after a failure, without shrinking. */
  readonly keepGoing: boolean
  /** Whether to remove faults from a failing run for as long as it still fails. */
  readonly shrinks: boolean
  readonly coverage: boolean
  /** How many seeds run at a time. */
  readonly jobs: number
}

/** Every seed that is a multiple of this runs twice, to check determinism. */
const REPEAT_EVERY = 50
/** With at least this many seeds, a repair path that was never taken is a failure. */
const SEEDS_FOR_COVERAGE = 200
const PROGRESS_EVERY_MS = 10_000

/** @returns whether all seeds passed */
export async function runMany (
  { seeds, from, safetyMs, keepGoing, shrinks, coverage: showCoverage, jobs }: ManyOptions
): Promise<boolean> {
  const coverage = new Coverage()
  const failures: string[] = []
  const failed: number[] = []
  const total = { events: 0, writes: 0, virtualMs: 0 }
  const startedMs = performance.now()
  let shownMs = startedMs
  const speed = (): string => {
    const seconds = (performance.now() - startedMs) / 1000
    const { events, writes, virtualMs } = total
    return `${events} events and ${writes} writes in ${Math.round(virtualMs / 1000)} virtual s, ${
      Math.round(events / seconds)
    } events/s`
  }
  const pool = new SeedPool(Math.max(1, Math.min(jobs, seeds)))
  const one = async (seed: number): Promise<void> => {
    const { violation, hash, paths, ...counts } = await pool.run({ seed, safetyMs })
    total.events += counts.events
    total.writes += counts.writes
    total.virtualMs += counts.virtualMs
    for (const [path, count] of paths) coverage.hit(path, count)
    if (violation !== null) {
      failed.push(seed)
      failures.push(`${seed} (${violation.invariant})`)
      if (keepGoing) console.log(`seed ${seed} failed: ${violation.invariant}: ${violation.detail}`)
    } else if (seed % REPEAT_EVERY === 0) {
      const again = await pool.run({ seed, safetyMs })
      if (again.hash !== hash) {
        failures.push(`${seed} (a seed gives one run)`)
        console.log(`FAILED seed ${seed}: it ran twice and gave traces ${hash} and ${again.hash}`)
      }
    }
    if (performance.now() - shownMs > PROGRESS_EVERY_MS) {
      shownMs = performance.now()
      console.log(`seed ${seed}: ${speed()}; ${failures.length} failed`)
    }
  }
  function* wanted (): Generator<number> {
    for (let seed = from; seed < from + seeds; seed++) {
      if (failures.length > 0 && !keepGoing) return
      yield seed
    }
  }
  try {
    await forEachConcurrently(pool.size, wanted(), one)
  } finally {
    pool.close()
  }
  if (failed.length > 0 && !keepGoing) await explain(Math.min(...failed), safetyMs, shrinks)
  if (showCoverage || failures.length === 0) console.log(`paths: ${coverage.toString()}`)
  const { missing } = coverage
  if (failures.length === 0 && seeds >= SEEDS_FOR_COVERAGE && missing.length > 0) {
    failures.push(`never taken: ${missing.join(', ')}`)
  } else if (missing.length > 0) console.log(`not taken in this run: ${missing.join(', ')}`)
  console.log(speed())
  console.log(failures.length === 0 ? `${seeds} seeds passed` : `FAILED: ${failures.join('; ')}`)
  return failures.length === 0
}

/**
 * Reruns a failed seed in this process, and reports a small set of faults that still makes it fail.
 */
async function explain (seed: number, safetyMs: number, shrinks: boolean): Promise<void> {
  const all = planOf(seed, safetyMs)
  const result = await runPlan(all)
  const found = shrinks
    ? await shrink(all, result)
    : { result, faults: all.faults.map((_, i) => i) }
  console.log(report({ ...found, all }))
}
