/**
 * Distinguishes an outage of the handler's target from a bad record, so that an outage does not
 * turn every key into a dead letter (SPEC C29). The only evidence is the outcomes of the calls.
 *
 * A key is to blame if a call that began after its first failure has succeeded. It is also to blame
 * if no other key has failed since the last success, because a quiet cache may never supply another
 * call. An outage therefore causes at most one dead letter, apart from keys that were already
 * failing.
 */
export class OutageDetector {
  #calls = 0
  /** The number of the latest call that has succeeded. */
  #lastSuccess = 0
  /** For each key that is being retried, the number of calls begun before its first failure. */
  readonly #failing = new Map<string, number>()
  /** Keys that began to fail since the last success. Two are enough to suspect an outage. */
  readonly #sinceSuccess = new Set<string>()

  /** @returns the number of the call that begins */
  begin (): number {
    return ++this.#calls
  }

  /**
   * Ask this before the call, because a call that began during an outage may fail after it has
   * ended.
   */
  isToBlame (key: string): boolean {
    const failedAt = this.#failing.get(key)
    return failedAt === undefined || this.#lastSuccess > failedAt ||
      (this.#sinceSuccess.size === 1 && this.#sinceSuccess.has(key))
  }

  succeeded (key: string, call: number): void {
    this.#lastSuccess = Math.max(this.#lastSuccess, call)
    if (this.#sinceSuccess.size > 0) this.#sinceSuccess.clear()
    this.forget(key)
  }

  failed (key: string): void {
    const failedAt = this.#failing.get(key) ?? this.#calls
    this.#failing.set(key, failedAt)
    // A key that failed before the last success as well is no sign of an outage.
    const isNew = this.#lastSuccess <= failedAt
    if (isNew && this.#sinceSuccess.size < 2) this.#sinceSuccess.add(key)
  }

  /** The key is not retried any more. */
  forget (key: string): void {
    this.#failing.delete(key)
  }
}
