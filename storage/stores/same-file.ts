/**
 * Whether a path still leads to the file that was opened there. A file that is removed, or replaced
 * by another, can be written for as long as it is open: whoever opens the path later finds nothing
 * of that.
 */
import { closeSync, ftruncateSync, linkSync, openSync, readFileSync, renameSync, rmSync, statSync,
  writeFileSync } from 'node:fs'
import { privateFile } from './files/modes.js'

export class SameFile {
  readonly #path: string
  readonly #mayShrinkToBytes: () => number
  #id: string | undefined
  #lastBytes = 0
  #isCut = false

  /** @param mayShrinkToBytes as far as its own writer may have cut it */
  constructor (path: string, mayShrinkToBytes: () => number) {
    this.#path = path
    this.#mayShrinkToBytes = mayShrinkToBytes
  }

  /**
   * `gone` where the path leads elsewhere than at the first call that found a file there. A file
   * that was `cut` short stays so. Look before and after each write.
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

  /** Its bytes stay at the path, and its writer is left with an empty file. */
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

  /** It is at its path afterwards, even if `run` removes it. */
  keepDuring (run: () => void): void {
    const link = this.#sparePath()
    linkSync(this.#path, link)
    run()
    renameSync(link, this.#path)
    rmSync(link, { force: true }) // a rename leaves both names of one file
  }

  #sparePath (): string {
    const path = `${this.#path}.spare`
    rmSync(path, { force: true })
    return path
  }
}
