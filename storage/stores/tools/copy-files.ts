/**
 * Copies the files of a store while its node may write them. The copy is as a kill at one moment
 * would have left them. Never call this in the process of that node.
 *
 *   all pages --> the log --> still the same lap? --yes--> done
 *                    ^               | no
 *                    +--- the pages of the laps that have ended, by the trail
 *
 * Within one lap SQLite changes only those pages of the database that are committed in the log. So
 * a page that was copied too early, or torn, is in the log that was copied after it.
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
 * Begins a step of a `store` command, and ends the one before it.
 * @param total undefined where it is not known, as for one statement of SQLite
 * @returns takes how many are done by now
 */
export type BeginStep = (step: string, total?: number) => (done: number) => void

type FileStretch = [from: number, end: number]

interface FileMoment {
  readonly head: LogHead | undefined
  /** Stays the same for as long as the log has all changes of the database. */
  readonly mark: string
}

/**
 * @param onPages is called in each pass, between the pages and the log: tests write there
 * @param begin is told of each pass over all pages
 * @throws StoreError when no pass came through; errors of the file system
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
  copyBeside('-count', Infinity) // first: the copy must have each commit that it counts
  const trail = existsSync(`${from}-wal`) ? new PageTrail(from) : undefined
  try {
    let began = momentOf(from)
    let changed: FileStretch[] | undefined
    for (let passes = 0, whole = 0; passes < limits.maxCopyPasses; passes++) {
      if (changed === undefined && ++whole > limits.maxWholeCopies) break
      const { size } = statSync(from)
      const tell = changed === undefined ? begin?.('copying bytes', size) : undefined
      copyRanges(from, to, changed ?? [[0, size]], limits, tell)
      truncateSync(to, size)
      onPages()
      copyBeside('-wal', readLogFrames(from)?.bytes ?? 0)
      const ended = momentOf(from)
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

function momentOf (path: string): FileMoment {
  const head = readLogHead(path)
  const { ino, size, ctimeNs } = statSync(path, { bigint: true })
  return { head, mark: `${ino} ${head?.salts ?? `${size} ${ctimeNs}`}` }
}

function changesBetween (
  began: LogHead | undefined,
  ended: LogHead | undefined,
  trail: PageTrail
): FileStretch[] | undefined {
  if (began === undefined || ended === undefined || began.lap === ended.lap) return undefined
  const pages = trail.take(began.lap, ended.lap)
  if (pages === undefined) return undefined
  const ranges: FileStretch[] = []
  for (const page of Uint32Array.from(pages).sort()) {
    const [last, end] = [ranges.at(-1), page * began.pageBytes]
    if (last?.[1] === end - began.pageBytes) last[1] = end
    else ranges.push([end - began.pageBytes, end])
  }
  return ranges
}

/** A range ends with the file at the latest. */
function copyRanges (
  from: string,
  to: string,
  ranges: readonly FileStretch[],
  limits: Limits,
  onPosition?: (bytes: number) => void
): void {
  const room = Buffer.allocUnsafeSlow(limits.maxCommitBytes)
  let unsynced = 0
  const source = openSync(from, 'r')
  let target: number | undefined
  try {
    target = openSync(privateFile(to), 'r+')
    for (const [start, end] of ranges) {
      for (let at = start; at < end;) {
        const bytes = readSync(source, room, 0, Math.min(room.length, end - at), at)
        if (bytes === 0) break
        at += writeSync(target, room, 0, bytes, at)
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
