/**
 * The resources of a run, and the failures of its environment.
 *
 * Everything that a run starts is registered with its scope and ends with it, whatever goes wrong:
 * processes, mounted disks, connections and folders. An ava test context is also a valid scope.
 */
import { execFile } from 'node:child_process'
import { existsSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { promisify } from 'node:util'
import { runAllStepsInOrder } from '../../engine/async/concurrency.js'
import { messageOf } from '../../engine/base/thrown.js'

export interface Scope {
  /** Aborted if the run is interrupted. */
  readonly signal?: AbortSignal
  /** Registers a cleanup step. The steps run in reverse order. */
  teardown(end: () => unknown): void
  log(...lines: readonly unknown[]): void
}

export class RunScope implements Scope {
  readonly signal: AbortSignal
  readonly #ends: Array<() => Promise<unknown>> = []
  readonly #print: (line: string) => void

  constructor (print: (line: string) => void, signal: AbortSignal) {
    this.signal = signal
    this.#print = print
  }

  teardown (end: () => unknown): void {
    this.#ends.push(async () => await end())
  }

  log (...lines: readonly unknown[]): void {
    this.#print(lines.map(String).join(' '))
  }

  /** Runs all cleanup steps, and then throws the first error. */
  async end (): Promise<void> {
    await runAllStepsInOrder(this.#ends.splice(0).reverse())
  }
}

/**
 * Calls `remove` when the scope ends, or when the process exits first. Call this synchronously
 * after creating the folder, or a signal may arrive in between.
 */
export function removeOnTeardown (scope: Scope, remove: () => void): void {
  process.once('exit', remove)
  scope.teardown(() => {
    process.off('exit', remove)
    remove()
  })
}

/*
 * Failures of the harness itself or of its machine. They say nothing about the build under test,
 * yet their consequences would be blamed on it, so they end the run without a verdict.
 */

/** More than a storm writes between two checks. */
const MIN_FREE_MEBIBYTES = 256
const FREE_SPACE_CHECK_MS = 250

export class HarnessError extends Error {
  readonly code = 'MISHAP'
}

/**
 * Runs a system command.
 * @returns its standard output
 * @throws HarnessError if the command is missing, or exits with a status other than 0 or
 *   `goodStatus`
 */
export async function runTool (
  name: string,
  args: readonly string[],
  { cwd, goodStatus = 0 }: { readonly cwd?: string, readonly goodStatus?: number } = {}
): Promise<string> {
  try {
    return (await promisify(execFile)(name, args, { cwd })).stdout
  } catch (cause) {
    const { code, stdout } = cause as { code?: unknown, stdout: string }
    if (code === goodStatus) return stdout
    const why = code === 'ENOENT' ? 'is not on the PATH' : `failed: ${messageOf(cause)}`
    throw new HarnessError(`the suite needs ${name}, which ${why}`, { cause })
  }
}

/**
 * Watches the free space in the temporary folder until the scope ends.
 * @returns a function that throws HarnessError if there has ever been too little
 * @throws HarnessError if there is too little now
 */
export function watchFreeSpace (scope: Scope, freeMebibytes = freeInTemporaryFolder): () => void {
  let least = Infinity
  const sample = (): number => least = Math.min(least, freeMebibytes())
  const assertFreeSpace = (): void => {
    if (sample() >= MIN_FREE_MEBIBYTES) return
    throw new HarnessError(
      `${tmpdir()} had ${least} MiB free, but a run needs ${MIN_FREE_MEBIBYTES} in ` +
        'reserve. Free some space, or set TMPDIR'
    )
  }
  assertFreeSpace()
  const timer = setInterval(sample, FREE_SPACE_CHECK_MS)
  scope.teardown(() => clearInterval(timer))
  return assertFreeSpace
}

function freeInTemporaryFolder (): number {
  if (!existsSync(tmpdir())) return 0
  const { bavail, bsize } = statfsSync(tmpdir())
  return Math.floor(bavail * bsize / 2 ** 20)
}
