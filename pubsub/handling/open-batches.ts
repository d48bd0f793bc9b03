/**
 * The batches that are not committed yet. A commit covers all earlier batches too, so a batch is
 * committed only when it and all earlier ones are done.
 *
 * - Only one commit runs at a time.
 * - If two consecutive batches are done, the earlier one is dropped.
 */
import type { Timer, Timers } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { attemptCommit } from '../consumer/commit-batch.js'
import type { ConsumedBatch } from '../consumer/options.js'
import { isRetryable } from '../requests/ask/request-client.js'

export interface OpenBatch {
  readonly commit: ConsumedBatch['commit']
  /** Increases with each batch. */
  readonly number: number
  /** The number of changes that are not done. */
  left: number
}

export class OpenBatches {
  #open: OpenBatch[] = []
  /** The latest batch that may be committed, until its commit has succeeded. */
  #due: OpenBatch | undefined
  #committing: Promise<void> | undefined
  #retry: Timer | undefined
  /** The number of the last batch whose commit has ended, successfully or not. */
  #tried = 0

  /** @param onEnd called when a run of commits ends, and with any error that is not retryable */
  constructor (
    private readonly timers: Timers,
    private readonly onEnd: (failure?: { readonly error: unknown }) => void
  ) {}

  /** Whether a commit is under way that may cover more of the batches up to this one. */
  isCommitting (number: number): boolean {
    return this.#committing !== undefined && this.#tried < number
  }

  /**
   * The batch's `left` must be one more than its changes. The caller then calls `done` once more
   * for that.
   */
  add (batch: OpenBatch): void {
    this.#open.push(batch)
  }

  done (batch: OpenBatch): void {
    if (--batch.left > 0) return
    this.#open = this.#open.filter(({ left }, i, all) => left > 0 || all[i + 1]?.left !== 0)
    if (this.#open[0]?.left !== 0) return
    this.#due = this.#open.shift()
    this.#committing ??= this.#commitAll()
  }

  /**
   * A failed commit is reported as an event. A timer retries it, because no further batch may
   * arrive.
   */
  async #commitAll (): Promise<void> {
    this.#retry?.cancel()
    for (let tried: OpenBatch | undefined; this.#due !== undefined && this.#due !== tried;) {
      tried = this.#due
      try {
        await attemptCommit(tried)
        if (this.#due === tried) this.#due = undefined
      } catch (error) {
        if (!isRetryable(error)) this.onEnd({ error })
      }
      this.#tried = tried.number
    }
    this.#committing = undefined
    if (this.#due !== undefined) {
      this.#retry = this.timers.after(intervals.commitRetryMs, () => {
        this.#committing ??= this.#commitAll()
      })
    }
    this.onEnd()
  }

  /**
   * Makes a last attempt to commit.
   * @throws the errors of ConsumedBatch.commit
   */
  async finish (): Promise<void> {
    await this.#committing
    this.#retry?.cancel()
    if (this.#due !== undefined) await attemptCommit(this.#due)
  }
}
