/**
 * The commands behind main.ts: replay one seed with all or some of its faults, run many seeds, and
 * run the mutants. A failure is shrunk and reported with the command that reproduces it.
 */
import { execFileSync } from 'node:child_process'
import { describeConcern } from '../../replication/deltas/write-concern.js'
import { Coverage } from './findings.js'
import { MUTANTS } from './mutants.js'
import type { Mutant } from './patch.js'
import { planOf } from './plan-swarm.js'
import { describeFault, type Plan } from './plan.js'
import { runPlan, type RunResult } from './run-seed.js'
import { forEachConcurrently, SeedPool } from './seed-pool.js'

/* Formats a failure: everything needed to reproduce it, and the last events before it. */

const LAST_EVENTS = 25

export interface Failure {
  readonly result: RunResult
  /** The faults that suffice to make the run fail, as indexes into the plan of the seed. */
  readonly faults: readonly number[]
  readonly all: Plan
}

function report ({ result, faults, all }: Failure): string {
  const { plan, violation, last, virtualMs } = result
  const shrunk = faults.length < all.faults.length
  return [
    `FAILED seed ${plan.seed} at ${virtualMs.toFixed(1)} ms of commit ${commit()}`,
    `  invariant: ${violation?.invariant ?? 'none'}`,
    `  detail: ${violation?.detail ?? ''}`,
    `  options: ${
      plan.clusters.map(({ name, nodes, spares, clients, caches }) =>
        `${name}: ${nodes.length} nodes, ${spares.length} spares, ${clients.length} clients, ${
          JSON.stringify(caches)
        }`
      ).join('; ')
    }; ${plan.limits} limits, messages of ${plan.maxMessageBytes} bytes, write concerns ${
      plan.concerns.map(describeConcern).join(', ')
    }`,
    `  workloads: ${
      plan.writes.map(({ kind, host, cache }) => `${kind} on ${host} (${cache})`).join(', ')
    }; consumers ${plan.consumers.map(({ group }) => group).join(', ') || 'none'}`,
    `  faults${shrunk ? ` (${faults.length} of ${all.faults.length} are enough)` : ''}:`,
    ...faults.map(i => `    ${i}: ${describeFault(all.faults[i] as Plan['faults'][number])}`),
    '  last events:',
    ...last.slice(-LAST_EVENTS).map(line => `    ${line}`),
    `  replay: npm run sim -- --seed ${plan.seed} --ms ${plan.safetyMs}${
      shrunk ? ` --faults ${faults.join(',') || '""'}` : ''
    } --trace`
  ].join('\n')
}

function summary (result: RunResult, seconds: number): string {
  const { events, virtualMs, writes, acked, guaranteed, delivered, hash } = result
  return `${events} events in ${(virtualMs / 1000).toFixed(1)} virtual s, ` +
    `${Math.round(events / seconds)} events/s; ${writes} writes, ${acked} acknowledged, ` +
    `${guaranteed} of them certain to survive; ${delivered} deliveries; trace ${hash}`
}

function commit (): string {
  try {
    return execFileSync('git', ['rev-parse', '--short', 'HEAD'], {
      cwd: import.meta.dirname,
      encoding: 'utf8',
      stdio: ['ignore', 'pipe', 'ignore']
    }).trim()
  } catch {
    return 'unknown'
  }
}

/** An invalid command line. */
export class UsageError extends Error {}

/** @throws UsageError when the text is not a whole number */
export function wholeNumber (option: string, text: string | undefined, otherwise: number): number {
  if (text === undefined) return otherwise
  const value = Number(text)
  if (text.trim() === '' || !Number.isSafeInteger(value) || value < 0) {
    throw new UsageError(`${option} must be a whole number, got ${JSON.stringify(text)}`)
  }
  return value
}

export interface OneOptions {
  readonly seed: number
  readonly safetyMs: number
  /** Numbers of the faults to apply; default: all. */
  readonly faults: readonly number[] | undefined
  readonly trace: boolean
}

/** @returns whether the seed passed */
export async function runOne ({ seed, safetyMs, faults, trace }: OneOptions): Promise<boolean> {
  const all = planOf(seed, safetyMs)
  const chosen = faults ?? all.faults.map((_, i) => i)
  const unknown = chosen.find(i => i >= all.faults.length)
  if (unknown !== undefined) {
    throw new UsageError(
      `--faults: seed ${seed} has no fault ${unknown}, only 0 to ${all.faults.length - 1}`
    )
  }
  const startedMs = performance.now()
  const result = await runPlan(
    { ...all, faults: all.faults.filter((_, i) => chosen.includes(i)) },
    trace ? line => console.log(line) : undefined
  )
  const seconds = (performance.now() - startedMs) / 1000
  if (result.violation !== undefined) console.log(report({ result, faults: chosen, all }))
  console.log(
    `seed ${seed} ${result.violation === undefined ? 'passed' : 'failed'}: ${
      summary(result, seconds)
    }`
  )
  console.log(`  ${result.coverage.toString()}`)
  return result.violation === undefined
}

/*
 * Removes faults from a failing run, first by halves and finally one by one, for as long as the
 * same invariant breaks. Usually a handful remains, which points to the cause.
 */

const MAX_RUNS = 60

async function shrink (
  all: Plan,
  failed: RunResult
): Promise<{ readonly result: RunResult, readonly faults: readonly number[] }> {
  let faults = all.faults.map((_, i) => i)
  let result = failed
  let runs = 0
  const attempt = async (candidate: number[]): Promise<boolean> => {
    if (runs++ >= MAX_RUNS) return false
    const found = await runPlan({
      ...all,
      faults: all.faults.filter((_, i) => candidate.includes(i))
    })
    if (found.violation?.invariant !== failed.violation?.invariant) return false
    faults = candidate
    result = found
    return true
  }
  for (
    let size = Math.ceil(faults.length / 2);
    size >= 1;
    size = size === 1 ? 0 : Math.ceil(size / 2)
  ) {
    for (let at = 0; at < faults.length;) {
      if (!await attempt([...faults.slice(0, at), ...faults.slice(at + size)])) at += size
    }
  }
  return { result, faults }
}

/*
 * Runs many seeds in parallel, shrinks a failure, and finally checks that every repair path was
 * taken.
 */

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

/* Runs seeds with each mutant until one of them fails, and lists the mutants that survive. */

export interface MutantsOptions {
  /** The seed to begin with. Default: that of each mutant. */
  readonly from: number | undefined
  readonly safetyMs: number
  /** The mutants to run, by name; default: all. */
  readonly names: readonly string[]
  /** How many run at a time. */
  readonly jobs: number
}

/**
 * @returns whether each mutant was found within its number of seeds, by a seed that passes without
 *   it
 */
export async function runMutants (
  { from: first, safetyMs, names, jobs }: MutantsOptions
): Promise<boolean> {
  const chosen = MUTANTS.filter(({ name }) => names.length === 0 || names.includes(name))
  const survivors: string[] = []
  const pool = new SeedPool(Math.max(1, Math.min(jobs, chosen.length)))
  /** Whether seeds pass without a mutant. */
  const sound = new Map<number, Promise<boolean>>()
  const isSound = (seed: number): Promise<boolean> => {
    let answer = sound.get(seed)
    if (answer === undefined) {
      answer = pool.run({ seed, safetyMs }).then(({ violation }) => violation === null)
      sound.set(seed, answer)
    }
    return answer
  }
  const find = async ({ name, breaks, seeds, from = 1 }: Mutant): Promise<void> => {
    const begin = first ?? from
    const startedMs = performance.now()
    const took = (): string => `${((performance.now() - startedMs) / 1000).toFixed(0)} s`
    for (let seed = begin; seed < begin + seeds; seed++) {
      const { violation } = await pool.run({ seed, safetyMs, mutant: name })
      if (violation === null) continue
      if (await isSound(seed)) {
        console.log(
          `found    ${name.padEnd(28)} seed ${seed}, ${
            seed - begin + 1
          } of at most ${seeds} (${took()}): ${violation.invariant}: ${
            violation.detail.slice(0, 160)
          }`
        )
        return
      }
      console.log(`seed ${seed} fails without a mutant as well, so it does not count`)
    }
    survivors.push(name)
    console.log(`SURVIVED ${name.padEnd(28)} ${seeds} seeds (${took()}): ${breaks}`)
  }
  try {
    await forEachConcurrently(pool.size, chosen, find)
  } finally {
    pool.close()
  }
  console.log(
    survivors.length === 0 ? `${chosen.length} mutants found` : `SURVIVED: ${survivors.join(', ')}`
  )
  return survivors.length === 0 && chosen.length > 0
}
