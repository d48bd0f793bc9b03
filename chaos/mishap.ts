/**
 * A mishap is a failure of the suite or of its machine. It says nothing about the build, and all
 * that follows it would be blamed on the build. So it ends the run without a verdict.
 */
import { execFile } from 'node:child_process'
import { statfsSync } from 'node:fs'
import { promisify } from 'node:util'
import { messageOf } from '../engine/base/thrown.js'

/** More than a storm writes between two looks. */
const LEAST_FREE_MEBIBYTES = 256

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

/** @throws Mishap where the disk of the folder is nearly full */
export function assertRoomIn (folder: string, leastMebibytes = LEAST_FREE_MEBIBYTES): void {
  const { bavail, bsize } = statfsSync(folder)
  const freeMebibytes = Math.floor(bavail * bsize / 2 ** 20)
  if (freeMebibytes >= leastMebibytes) return
  throw new Mishap(
    `${folder} has ${freeMebibytes} MiB free, and a run keeps ${leastMebibytes} in reserve; ` +
      'make room, or set TMPDIR'
  )
}
