/**
 * The page trail lets a process that copies an open store know which pages to copy again. That
 * process creates the file `-trail`. While the file exists, the store appends a line after each
 * complete checkpoint: `[lap, page, page, ...]`. The store never waits for it, and ignores its
 * failures.
 *
 * Invariants:
 * - A complete line has all pages of its lap, because the next write begins a new lap.
 * - Only a writer that reopens the log can extend such a lap, and it removes the trail first. A
 *   removed trail must not be trusted.
 * - Any line may be missing.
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

/** The copying process's side of the trail. If the file cannot be created, no lap is ever known. */
export class PageTrail {
  readonly #database: string
  readonly #file: number | undefined
  readonly #laps = new Map<number, number[]>()
  #readBytes = 0

  /** Replaces an existing trail, whose process may have been killed. */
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
   * Returns the pages of the laps from `from` up to, but excluding, `upTo`. Each lap can be taken
   * once.
   * @returns undefined if one of the laps is unknown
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
      // A line that a full disk has truncated runs into the next one, and the two are not valid
      // JSON.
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
