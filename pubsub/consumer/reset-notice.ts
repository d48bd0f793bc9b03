/**
 * The resets of a batch or a mark, and whether its program has looked at them (SPEC C36).
 *
 * A program that never reads `resets` cannot remove the rows whose deletes were missed. So it must
 * neither commit such a batch nor go on behind it. Watching the read needs no option that a program
 * could forget to set, or set without acting on it.
 */
import { DeletesMissedError } from '../../engine/errors.js'

export class ResetNotice {
  #isRead = false

  /** @param missed those that may lack deletes, and have no `knownKeys` to replace them */
  constructor (
    readonly consumerGroup: string,
    readonly shards: readonly number[],
    readonly missed: readonly number[]
  ) {}

  /** The shards, for the program. Millpond's own code uses `shards`, which counts as no look. */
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

/** By batch or mark. One without resets has none. */
export const resetNoticeOf = new WeakMap<object, ResetNotice>()
