/**
 * Runs seeds in processes of their own, as many at a time as there are processors. A seed is one
 * thread by its nature; many seeds are not.
 */
import { fork, type ChildProcess } from 'node:child_process'
import { fileURLToPath } from 'node:url'
import type { SeedOutcome, SeedTask } from './seed-task.js'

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
