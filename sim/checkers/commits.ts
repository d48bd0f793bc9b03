/**
 * No consumer receives an older version of a record than its group had committed (SPEC C8).
 *
 * This holds only if no store is lost and no node is cut off from another. A commit does not wait
 * for a store, so it counts only if it was made a while before the group's latest commit.
 */
import type { Change } from '../../engine/changes.js'
import { regressionOf } from '../judges/going-back.js'

/** Within this time the replicas have stored a commit and the records that it covers. */
const STORED_MS = 500

export class CommitWatch {
  readonly #stored = new Map<string, Change>()
  /** Oldest first. */
  readonly #recent: Array<{ readonly changes: readonly Change[], readonly atMs: number }> = []

  /**
   * A new consumer starts. The last commits of its predecessor may have died with their replicas.
   */
  begin (): void {
    this.#recent.length = 0
  }

  committed (changes: readonly Change[], atMs: number): void {
    this.#recent.push({ changes, atMs })
    const old = this.#recent.splice(0, this.#recent.findIndex(each => atMs - each.atMs < STORED_MS))
    for (const change of old.flatMap(each => each.changes)) this.#stored.set(change.key, change)
  }

  /** @returns a description of the first record that is older than a committed one, or null */
  wentBack (changes: readonly Change[]): string | null {
    for (const change of changes) {
      const before = this.#stored.get(change.key)
      const back = before === undefined ? null : regressionOf(change.key, before, change)
      if (back !== null) return `${change.key} was shown in ${back}, which was committed`
    }
    return null
  }
}
