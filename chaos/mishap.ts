/**
 * Failures of the harness itself or of its machine. They say nothing about the build under test,
 * yet their consequences would be blamed on it, so they end the run without a verdict.
 */
import { execFile } from 'node:child_process'
import { existsSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { promisify } from 'node:util'
import { messageOf } from '../engine/base/thrown.js'
import type { Scope } from './scope.js'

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
