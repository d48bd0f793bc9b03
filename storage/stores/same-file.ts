/**
 * Whether a path still leads to the file that was opened there. A file that is removed, or replaced
 * by another, can be written for as long as it is open: whoever opens the path later finds nothing
 * of that.
 */
import { closeSync, ftruncateSync, openSync, readFileSync, renameSync, statSync,
  writeFileSync } from 'node:fs'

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
   * False once the path leads elsewhere than at the first call that found a file there, or the file
   * was cut short. Ask before and after each write.
   */
  get isThere (): boolean {
    const found = statSync(this.#path, { bigint: true, throwIfNoEntry: false })
    const id = found === undefined ? undefined : `${found.dev} ${found.ino}`
    this.#id ??= id
    if (this.#id !== id) return false
    const bytes = Number(found?.size ?? 0)
    this.#isCut ||= bytes < this.#lastBytes && bytes < this.#mayShrinkToBytes()
    this.#lastBytes = bytes
    return !this.#isCut
  }

  /** Where it was cut short, its rest stays at the path, and its writer has an empty file. */
  withdrawIfCut (): void {
    if (this.isThere || !this.#isCut) return
    const [open, copy] = [openSync(this.#path, 'r+'), `${this.#path}.rest`]
    try {
      writeFileSync(copy, readFileSync(open), { flush: true, mode: statSync(this.#path).mode })
      renameSync(copy, this.#path)
      ftruncateSync(open)
    } finally {
      closeSync(open)
    }
  }
}
