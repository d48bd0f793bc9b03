/**
 * Checks that a path still leads to the file that was opened there. A removed or replaced file can
 * be written for as long as it is open, but those writes are lost to the next process that opens
 * the path.
 */
import { closeSync, ftruncateSync, linkSync, openSync, readFileSync, renameSync, rmSync, statSync,
  writeFileSync } from 'node:fs'
import { privateFile } from './files/modes.js'

export class OpenFileGuard {
  readonly #path: string
  readonly #mayShrinkToBytes: () => number
  #id: string | undefined
  #lastBytes = 0
  #isCut = false

  /** @param mayShrinkToBytes the smallest size to which the file's own writer may truncate it */
  constructor (path: string, mayShrinkToBytes: () => number) {
    this.#path = path
    this.#mayShrinkToBytes = mayShrinkToBytes
  }

  /**
   * Returns `gone` if the path no longer leads to the file that was first found there. A truncated
   * file stays `cut` for good. Call this before and after each write.
   */
  look (): 'whole' | 'cut' | 'gone' {
    const found = statSync(this.#path, { bigint: true, throwIfNoEntry: false })
    const id = found === undefined ? undefined : `${found.dev} ${found.ino}`
    this.#id ??= id
    if (this.#id !== id) return 'gone'
    const bytes = Number(found?.size ?? 0)
    this.#isCut ||= bytes < this.#lastBytes && bytes < this.#mayShrinkToBytes()
    this.#lastBytes = bytes
    return this.#isCut ? 'cut' : 'whole'
  }

  /** Leaves a copy of the file at its path, and leaves the writer with an empty file. */
  withdraw (): void {
    const [open, copy] = [openSync(this.#path, 'r+'), this.#sparePath()]
    try {
      writeFileSync(privateFile(copy), readFileSync(open), { flush: true })
      renameSync(copy, this.#path)
      ftruncateSync(open)
    } finally {
      closeSync(open)
    }
  }

  /** Ensures that the file is at its path afterwards, even if `run` removes it. */
  keepDuring (run: () => void): void {
    const link = this.#sparePath()
    linkSync(this.#path, link)
    run()
    renameSync(link, this.#path)
    rmSync(link, { force: true }) // a rename between two links of one file keeps both
  }

  #sparePath (): string {
    const path = `${this.#path}.spare`
    rmSync(path, { force: true })
    return path
  }
}
