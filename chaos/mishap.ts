/**
 * A mishap is a failure of the suite or of its machine. It says nothing about the build, and all
 * that follows it would be blamed on the build. So it ends the run without a verdict.
 */
import { execFile } from 'node:child_process'
import { existsSync, statfsSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { promisify } from 'node:util'
import { messageOf } from '../engine/base/thrown.js'
import type { Scope } from './scope.js'

/** More than a storm writes between two looks. */
const LEAST_FREE_MEBIBYTES = 256
const ROOM_LOOK_MS = 250

export class Mishap extends Error {
  readonly code = 'MISHAP'
}

/**
 * Runs a program of the system.
 * @returns its standard output
 * @throws Mishap where it is missing, or ends with another status than 0 or `goodStatus`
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
    throw new Mishap(`the suite needs ${name}, which ${why}`, { cause })
  }
}

/**
 * Watches the room in the temporary folder until the scope ends.
 * @returns a function that throws Mishap where there has ever been too little
 * @throws Mishap where there is too little now
 */
export function watchRoom (scope: Scope, freeMebibytes = freeInTemporaryFolder): () => void {
  let least = Infinity
  const look = (): number => least = Math.min(least, freeMebibytes())
  const assertRoom = (): void => {
    if (look() >= LEAST_FREE_MEBIBYTES) return
    throw new Mishap(
      `${tmpdir()} had ${least} MiB free, but a run needs ${LEAST_FREE_MEBIBYTES} in ` +
        'reserve. Free some space, or set TMPDIR'
    )
  }
  assertRoom()
  const timer = setInterval(look, ROOM_LOOK_MS)
  scope.teardown(() => clearInterval(timer))
  return assertRoom
}

function freeInTemporaryFolder (): number {
  if (!existsSync(tmpdir())) return 0
  const { bavail, bsize } = statfsSync(tmpdir())
  return Math.floor(bavail * bsize / 2 ** 20)
}
