/**
 * Exponential backoff, and the loop that retries a failed attempt. There is no jitter, so a retry
 * draws no random number.
 */
import type { Clock } from '../ports.js'

/** The pause after the nth failure in a row, from 1: `firstMs`, and then doubling up to `maxMs`. */
export function backoffMs (failures: number, firstMs: number, maxMs: number): number {
  return Math.min(maxMs, firstMs * 2 ** (failures - 1))
}

export interface RetryPolicy {
  /** Whether another attempt follows this failed one. Attempts count from 1. */
  readonly mayRetry: (error: unknown, attempt: number) => boolean
  /** Waits before the next attempt. It can end the retries by throwing. */
  readonly pause: (attempt: number, error: unknown) => Promise<void>
}

/** @throws the error of the last attempt; what the policy throws */
export async function retry<T> (work: () => T, policy: RetryPolicy): Promise<Awaited<T>> {
  for (let attempt = 1;; attempt++) {
    try {
      return await work()
    } catch (error) {
      if (!policy.mayRetry(error, attempt)) throw error
      await policy.pause(attempt, error)
    }
  }
}

/**
 * A separate backoff for each key, for a scheduler that skips failing keys instead of waiting for
 * them. The caller bounds the number of keys with `keepOnly`.
 */
export class KeyedBackoff<K> {
  readonly #failing = new Map<K, { readonly failures: number, readonly untilMs: number }>()

  constructor (
    private readonly clock: Pick<Clock, 'monotonicMs'>,
    private readonly firstMs: number,
    private readonly maxMs: number
  ) {}

  /** Whether the last attempt failed, even if its pause is over. */
  hasFailed (key: K): boolean {
    return this.#failing.has(key)
  }

  isInBackoff (key: K): boolean {
    const current = this.#failing.get(key)
    return current !== undefined && current.untilMs > this.clock.monotonicMs()
  }

  failed (key: K): void {
    const failures = (this.#failing.get(key)?.failures ?? 0) + 1
    const untilMs = this.clock.monotonicMs() + backoffMs(failures, this.firstMs, this.maxMs)
    this.#failing.set(key, { failures, untilMs })
  }

  succeeded (key: K): void {
    this.#failing.delete(key)
  }

  keepOnly (stays: (key: K) => boolean): void {
    for (const key of this.#failing.keys()) if (!stays(key)) this.#failing.delete(key)
  }
}
