/**
 * No consumer is shown an older record than its group had committed (SPEC C8).
 *
 * That holds where no store is lost and no node is cut off from another. A commit waits for no
 * store, so it counts once it was made a while before the group's last one.
 */
import type { Change } from '../../engine/changes.js'
import { goneBack } from '../judges/going-back.js'

/** By then the holders have stored a commit, and the records that it covers. */
const STORED_MS = 500

export class CommitWatch {
  readonly #stored = new Map<string, Change>()
  /** Oldest first. */
  readonly #young: Array<{ readonly changes: readonly Change[], readonly atMs: number }> = []

  /** A consumer begins. The last commits of the one before may have ended with their holders. */
  begin (): void {
    this.#young.length = 0
  }

  committed (changes: readonly Change[], atMs: number): void {
    this.#young.push({ changes, atMs })
    const old = this.#young.splice(0, this.#young.findIndex(each => atMs - each.atMs < STORED_MS))
    for (const change of old.flatMap(each => each.changes)) this.#stored.set(change.key, change)
  }

  /** @returns the first of these records that went back, in words, or null */
  wentBack (changes: readonly Change[]): string | null {
    for (const change of changes) {
      const before = this.#stored.get(change.key)
      const back = before === undefined ? null : goneBack(change.key, before, change)
      if (back !== null) return `${change.key} was shown in ${back}, which was committed`
    }
    return null
  }
}
