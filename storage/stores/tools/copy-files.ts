/**
 * Copies the files of a store while its node may write them. The copy looks as if the node had been
 * killed at one moment. Never call this in the process of that node.
 *
 *   all pages --> the log --> still the same lap? --yes--> done
 *                    ^               | no
 *                    +--- the pages of the laps that have ended, from the page trail
 *
 * Within one lap of its log, SQLite changes only those database pages that are committed in the
 * log. So a page that was copied too early, or torn, is in the log that was copied after it.
 */
import { closeSync, existsSync, fdatasyncSync, openSync, readSync, rmSync, statSync, truncateSync,
  writeSync } from 'node:fs'
import { errorCodeOf } from '../../../engine/base/thrown.js'
import { StoreError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import { readLogFrames, readLogHead, type LogHead } from '../files/log-frames.js'
import { privateFile } from '../files/modes.js'
import { PageTrail } from '../files/page-trail.js'

/**
 * Begins a step of a `store` command, and ends the previous one.
 * @param total undefined if it is unknown, as for a single SQL statement
 * @returns a function that takes the number of items done so far
 */
export type BeginStep = (step: string, total?: number) => (done: number) => void

type FileRange = [from: number, end: number]

interface FileState {
  readonly head: LogHead | undefined
  /** Stays the same for as long as the log has all changes of the database. */
  readonly mark: string
}

/**
 * @param onPages called in each pass, between the pages and the log. Tests write to the store there
 * @param begin called for each pass over all pages
 * @throws StoreError if no pass succeeded; errors of the file system
 */
export function copyStoreFiles (
  from: string,
  to: string,
  limits: Limits,
  onPages = (): void => {},
  begin?: BeginStep
): void {
  const copyBeside = (ending: string, bytes: number): void => {
    rmSync(to + ending, { force: true })
    try {
      copyRanges(from + ending, to + ending, [[0, bytes]], limits)
    } catch (error) {
      if (errorCodeOf(error) !== 'ENOENT') throw error
    }
  }
  copyBeside('-count', Infinity) // first, so that the copy has every commit that it counts
  const trail = existsSync(`${from}-wal`) ? new PageTrail(from) : undefined
  try {
    let began = fileStateOf(from)
    let changed: FileRange[] | undefined
    for (let passes = 0, whole = 0; passes < limits.maxCopyPasses; passes++) {
      if (changed === undefined && ++whole > limits.maxWholeCopies) break
      const { size } = statSync(from)
      const report = changed === undefined ? begin?.('copying bytes', size) : undefined
      copyRanges(from, to, changed ?? [[0, size]], limits, report)
      truncateSync(to, size)
      onPages()
      copyBeside('-wal', readLogFrames(from)?.bytes ?? 0)
      const ended = fileStateOf(from)
      if (ended.mark === began.mark) return copyBeside('-roster', Infinity)
      changed = trail && changesBetween(began.head, ended.head, trail)
      began = ended
    }
  } finally {
    trail?.end()
  }
  throw new StoreError(
    `cannot copy the store ${from}: its node changes it faster than it can be copied. Run ` +
      'only one store command at a time, as the same user and with the same release as the ' +
      'node. Otherwise copy to a faster disk, or stop the node',
    undefined,
    { changed: 'no' }
  )
}

function fileStateOf (path: string): FileState {
  const head = readLogHead(path)
  const { ino, size, ctimeNs } = statSync(path, { bigint: true })
  return { head, mark: `${ino} ${head?.salts ?? `${size} ${ctimeNs}`}` }
}

function changesBetween (
  began: LogHead | undefined,
  ended: LogHead | undefined,
  trail: PageTrail
): FileRange[] | undefined {
  if (began === undefined || ended === undefined || began.lap === ended.lap) return undefined
  const pages = trail.take(began.lap, ended.lap)
  if (pages === undefined) return undefined
  const ranges: FileRange[] = []
  for (const page of Uint32Array.from(pages).sort()) {
    const [last, end] = [ranges.at(-1), page * began.pageBytes]
    if (last?.[1] === end - began.pageBytes) last[1] = end
    else ranges.push([end - began.pageBytes, end])
  }
  return ranges
}

/** A range is cut off at the end of the file. */
function copyRanges (
  from: string,
  to: string,
  ranges: readonly FileRange[],
  limits: Limits,
  onPosition?: (bytes: number) => void
): void {
  const buffer = Buffer.allocUnsafeSlow(limits.maxCommitBytes)
  let unsynced = 0
  const source = openSync(from, 'r')
  let target: number | undefined
  try {
    target = openSync(privateFile(to), 'r+')
    for (const [start, end] of ranges) {
      for (let at = start; at < end;) {
        const bytes = readSync(source, buffer, 0, Math.min(buffer.length, end - at), at)
        if (bytes === 0) break
        at += writeSync(target, buffer, 0, bytes, at)
        onPosition?.(at)
        unsynced += bytes
        if (unsynced < limits.maxUnsyncedCopyBytes) continue
        fdatasyncSync(target)
        unsynced = 0
      }
    }
  } finally {
    closeSync(source)
    if (target !== undefined) closeSync(target)
  }
}
