/**
 * Runs seeds in a pool of child processes. One seed is inherently single-threaded, but many seeds
 * can run in parallel.
 */
import { fork, type ChildProcess } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import { mutantNamed } from './mutants.js'
import { planOf } from './plan-swarm.js'
import { runPlan } from './run-seed.js'

/**
 * Each process has one processor, so GC helper threads would only slow down the other processes. A
 * seed creates much short-lived garbage, and runs code that was unused for several seeds.
 */
const V8_FLAGS = ['--single-threaded-gc', '--min-semi-space-size=128', '--max-semi-space-size=128',
  '--no-flush-bytecode', '--always-sparkplug']

export class SeedPool {
  readonly #idle: ChildProcess[]
  readonly #all: readonly ChildProcess[]
  #waiting: Array<(worker: ChildProcess) => void> = []

  constructor (readonly size: number) {
    // Works both for the TypeScript source and for the compiled file.
    const file = fileURLToPath(import.meta.url.replace('seed-pool', 'seed-process'))
    const execArgv = [...process.execArgv, ...V8_FLAGS]
    this.#all = Array.from({ length: size }, () => fork(file, { execArgv }))
    this.#idle = [...this.#all]
  }

  /**
   * Runs a task in the next free process.
   * @throws Error if the process exits without an answer
   */
  async run (task: SeedTask): Promise<SeedOutcome> {
    const worker = this.#idle.pop() ??
      await new Promise<ChildProcess>(resolve => this.#waiting.push(resolve))
    const outcome = await answerTo(worker, task)
    const next = this.#waiting.shift()
    if (next === undefined) this.#idle.push(worker)
    else next(worker)
    return outcome
  }

  /** Kills all processes, even busy ones. */
  close (): void {
    for (const worker of this.#all) worker.kill()
  }
}

function answerTo (worker: ChildProcess, task: SeedTask): Promise<SeedOutcome> {
  return new Promise((resolve, reject) => {
    const ended = (): void => {
      reject(new Error(`the process that ran seed ${task.seed} ended without an answer`))
    }
    worker.once('exit', ended)
    worker.once('message', outcome => {
      worker.off('exit', ended)
      resolve(outcome as SeedOutcome)
    })
    worker.send(task)
  })
}

/** Calls `one` for each item in order, with at most `size` calls in flight. */
export async function forEachConcurrently<T> (
  size: number,
  items: Iterable<T>,
  one: (item: T) => Promise<void>
): Promise<void> {
  const left = items[Symbol.iterator]()
  await Promise.all(Array.from({ length: size }, async () => {
    for (let next = left.next(); next.done !== true; next = left.next()) await one(next.value)
  }))
}

/* The messages between the pool and its processes, and the work that a process does for each. */

export interface SeedTask {
  readonly seed: number
  readonly safetyMs: number
  /** The name of the planted bug to run it with. */
  readonly mutant?: string
}

export interface SeedOutcome {
  readonly events: number
  readonly virtualMs: number
  readonly writes: number
  readonly hash: string
  /** How often each path was taken (see Coverage). */
  readonly paths: ReadonlyArray<readonly [path: string, count: number]>
  readonly violation: { readonly invariant: string, readonly detail: string } | null
}

/** A mutant patches classes for the whole process until the run has ended. */
export async function runTask ({ seed, safetyMs, mutant }: SeedTask): Promise<SeedOutcome> {
  const undo = mutant === undefined ? undefined : mutantNamed(mutant).plant()
  try {
    const { events, virtualMs, writes, hash, coverage, violation } = await runPlan(
      planOf(seed, safetyMs)
    )
    return {
      events,
      virtualMs,
      writes,
      hash,
      paths: [...coverage.counts],
      violation: violation === undefined
        ? null
        : { invariant: violation.invariant, detail: violation.detail }
    }
  } finally {
    undo?.()
  }
}
