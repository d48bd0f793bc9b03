/**
 * A flush epoch collects the outcomes of the writes between two flushes. A flush starts a new
 * epoch, waits for the writes of the old one, and reports their failures.
 *
 * Every failed write is counted, because there is no way to know whether its promise is awaited.
 * Each failure is reported by exactly one flush. An epoch keeps only counts and the first few
 * failures, so its size is bounded.
 */
import { asError } from '../../engine/base/thrown.js'
import { MillpondError, WritesFailedError, type Changed,
  type FailedWrite } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'

/** Stands for failures without a code, and for codes beyond limits.maxFailureCodes. */
const OTHER = 'OTHER'

export type FailureLimits = Pick<Limits, 'maxFailureCodes' | 'maxFailedKeys'>

/** The writes between two flushes. */
export class FlushEpoch {
  readonly #limits: FailureLimits
  #pending = 0
  #wake: (() => void) | undefined
  #failed = 0
  readonly #codes = new Map<string, number>()
  readonly #first: FailedWrite[] = []
  #cause: Error | undefined
  #changed: Changed | undefined
  #retryable = true

  constructor (limits: FailureLimits) {
    this.#limits = limits
  }

  begun (): void {
    this.#pending++
  }

  /** A write of this epoch has reached its write concern. */
  settled (): void {
    if (--this.#pending === 0) this.#wake?.()
  }

  /** A write of this epoch has failed. */
  failed (key: string, thrown: unknown): void {
    const { maxFailedKeys, maxFailureCodes } = this.#limits
    const error = asError(thrown)
    const { code, changed, retryable } = factsOf(error)
    this.#failed++
    this.#cause ??= error
    this.#changed = this.#changed === undefined || this.#changed === changed ? changed : 'maybe'
    this.#retryable &&= retryable
    const counted = this.#codes.has(code) || this.#codes.size < maxFailureCodes ? code : OTHER
    this.#codes.set(counted, (this.#codes.get(counted) ?? 0) + 1)
    if (this.#first.length < maxFailedKeys) this.#first.push({ key, code })
    this.settled()
  }

  /** Resolves when every write of this epoch has finished. Only one caller may wait at a time. */
  async ended (): Promise<void> {
    if (this.#pending > 0) await new Promise<void>(resolve => this.#wake = resolve)
  }

  /** The failures of this epoch as one error, or undefined if there were none. */
  error (cache: string): WritesFailedError | undefined {
    if (this.#failed === 0) return undefined
    return new WritesFailedError({
      cache,
      failed: this.#failed,
      codes: Object.fromEntries(this.#codes),
      writes: this.#first,
      changed: this.#changed ?? 'maybe',
      retryable: this.#retryable,
      cause: this.#cause
    })
  }
}

/** The successive flush epochs of one cache. */
export class FlushEpochs {
  readonly #cache: string
  readonly #limits: FailureLimits
  #now: FlushEpoch
  /** Resolves when all earlier epochs have finished. */
  #before: Promise<void> = Promise.resolve()

  constructor (cache: string, limits: FailureLimits) {
    this.#cache = cache
    this.#limits = limits
    this.#now = new FlushEpoch(limits)
  }

  /** The epoch of new writes. A write stays in its epoch until it finishes. */
  get now (): FlushEpoch {
    return this.#now
  }

  /**
   * Resolves when all writes so far have finished, including those of earlier epochs.
   * @throws WritesFailedError with the failures since the last call
   */
  async flush (): Promise<void> {
    const epoch = this.#now
    this.#now = new FlushEpoch(this.#limits)
    const before = this.#before
    const ended = this.#before = Promise.all([before, epoch.ended()]).then(() => {})
    await ended
    const error = epoch.error(this.#cache)
    if (error !== undefined) throw error
  }
}

function factsOf (error: Error): { code: string, changed: Changed, retryable: boolean } {
  return error instanceof MillpondError
    ? error
    : { code: OTHER, changed: 'maybe', retryable: false }
}
