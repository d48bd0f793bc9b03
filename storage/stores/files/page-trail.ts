/**
 * The trail tells a process that copies an open store which pages to copy again. That process makes
 * the file `-trail`. While the file is there, the store adds a line after each whole checkpoint:
 * `[lap, page, page, ...]`. The store never waits, and no failure here concerns it.
 *
 *   invariants   1. a whole line has all pages of its lap, for the next write begins another lap
 *                2. only a writer that opens the log anew may prolong such a lap, and it removes
 *                   the trail first; a removed trail says nothing
 *                3. any line may be missing
 */
import { closeSync, constants, existsSync, fchmodSync, fchownSync, fstatSync, openSync, readSync,
  statSync, unlinkSync, writeSync } from 'node:fs'
import type { Limits } from '../../../engine/limits.js'
import { readLogFrames } from './log-frames.js'
import { STORE_FILE_MODE } from './modes.js'

const trailOf = (database: string): string => `${database}-trail`

/** @param checkpoint the result of PRAGMA wal_checkpoint, with no write since */
export function extendTrail (database: string, checkpoint: unknown, limits: Limits): void {
  if (!existsSync(trailOf(database))) return
  const [{ busy, log, checkpointed }] = checkpoint as [Record<string, number>]
  if (busy !== 0 || log !== checkpointed) return
  ifPossible(() => {
    const frames = readLogFrames(database)
    if (frames === undefined) return
    const { O_WRONLY, O_APPEND, O_NOFOLLOW } = constants
    const trail = openSync(trailOf(database), O_WRONLY | O_APPEND | O_NOFOLLOW)
    try {
      writeSync(trail, `${JSON.stringify([frames.lap, ...new Set(frames.pages)])}\n`)
      if (fstatSync(trail).size > limits.maxTrailBytes) removeTrail(database)
    } finally {
      closeSync(trail)
    }
  })
}

export function removeTrail (database: string): void {
  ifPossible(() => unlinkSync(trailOf(database)))
}

/** The side of the process that copies. Where the directory takes no file, it knows of no lap. */
export class PageTrail {
  readonly #database: string
  readonly #file: number | undefined
  readonly #laps = new Map<number, number[]>()
  #readBytes = 0

  /** Takes the place of an earlier one, whose process may have been killed. */
  constructor (database: string) {
    this.#database = database
    removeTrail(database)
    const file = this.#file = ifPossible(() => openSync(trailOf(database), 'wx+', STORE_FILE_MODE))
    if (file === undefined) return
    ifPossible(() => {
      fchmodSync(file, STORE_FILE_MODE)
      fchownSync(file, statSync(database).uid, -1) // root may copy the store of another user
    })
  }

  /**
   * The pages of the laps from one up to another, without the latter. Each lap is given once.
   * @returns undefined where one of them is not known
   */
  take (from: number, upTo: number): Set<number> | undefined {
    if (this.#file === undefined || fstatSync(this.#file).nlink === 0) return undefined
    this.#readOn(this.#file)
    const pages = new Set<number>()
    for (let lap = from; lap !== upTo; lap = (lap + 1) >>> 0) {
      const ofLap = this.#laps.get(lap)
      if (ofLap === undefined) return undefined
      for (const page of ofLap) pages.add(page)
      this.#laps.delete(lap)
    }
    return pages
  }

  #readOn (file: number): void {
    const fresh = Buffer.alloc(fstatSync(file).size - this.#readBytes)
    readSync(file, fresh, 0, fresh.length, this.#readBytes)
    for (const line of fresh.toString('latin1').split('\n').slice(0, -1)) {
      this.#readBytes += line.length + 1
      // A line that a full disk has cut runs into the next one, and the two are no JSON.
      const [lap, ...pages] = ifPossible(() => JSON.parse(line) as number[]) ?? []
      if (lap !== undefined) this.#laps.set(lap, pages)
    }
  }

  end (): void {
    if (this.#file === undefined) return
    if (fstatSync(this.#file).nlink > 0) removeTrail(this.#database)
    closeSync(this.#file)
  }
}

function ifPossible<T> (run: () => T): T | undefined {
  try {
    return run()
  } catch {
    return undefined
  }
}
