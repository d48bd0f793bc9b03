/**
 * Tells an outage of a handler's target from a bad record, so that an outage does not turn every
 * key into a dead letter (SPEC C29). Only the outcomes of the calls are known.
 *
 * A key is to blame if a call that began after its first failure has succeeded. It is also to blame
 * if no other key has failed since the last success, because a quiet cache may never supply another
 * call. So an outage costs one dead letter at most, beside keys that were failing before it.
 */
export class Outages {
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

  /** Ask before the call: one that began in an outage may fail after the outage has ended. */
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
