import { DeletesMissedError } from '../../engine/errors.js'

export class ResetNotice {
  #isRead = false

  /** @param missed the shards that may have missed deletes which no `knownKeys` makes up for */
  constructor (
    readonly consumerGroup: string,
    readonly shards: readonly number[],
    readonly missed: readonly number[]
  ) {}

  /**
   * Returns the shards to the program. Internal code uses `shards`, which does not count as a read.
   */
  read (): readonly number[] {
    this.#isRead = true
    return this.shards
  }

  get isHandled (): boolean {
    return this.#isRead || this.missed.length === 0
  }

  /** @throws DeletesMissedError */
  assertHandled (): void {
    if (!this.isHandled) throw new DeletesMissedError(this.consumerGroup, this.missed)
  }
}

/** By batch or mark. Those without resets have no entry. */
export const resetNoticeOf = new WeakMap<object, ResetNotice>()
