/**
 * The batches of a handling that are not committed yet. A commit covers all batches before its own,
 * so only a batch behind which nothing is open may be committed.
 *
 *   invariants   one commit at a time
 *                of two batches in a row that are done, the earlier one is let go
 */
import type { Timer, Timers } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import { commitKept } from '../consumer/commit-batch.js'
import type { ConsumedBatch } from '../consumer/options.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'

export interface OpenBatch {
  readonly commit: ConsumedBatch['commit']
  /** Later batches have greater ones. */
  readonly number: number
  /** Changes that are not done. */
  left: number
}

export class OpenBatches {
  #open: OpenBatch[] = []
  /** The latest batch that may be committed, until that has succeeded. */
  #due: OpenBatch | undefined
  #committing: Promise<void> | undefined
  #retry: Timer | undefined
  /** The number of the last batch whose commit has ended, in whichever way. */
  #tried = 0

  /** @param onEnd hears of the end of commits, and of an error that trying again does not mend */
  constructor (
    private readonly timers: Timers,
    private readonly onEnd: (failure?: { readonly error: unknown }) => void
  ) {}

  /** Whether a commit is under way that may cover more of the batches up to this one. */
  isCommitting (number: number): boolean {
    return this.#committing !== undefined && this.#tried < number
  }

  /** Its `left` counts one more than its changes, until `done` is called for that too. */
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

  /** A commit that fails is told as an event, and tried again: no further batch may come. */
  async #commitAll (): Promise<void> {
    this.#retry?.cancel()
    for (let tried: OpenBatch | undefined; this.#due !== undefined && this.#due !== tried;) {
      tried = this.#due
      try {
        await commitKept(tried)
        if (this.#due === tried) this.#due = undefined
      } catch (error) {
        if (!mayBeAnswered(error)) this.onEnd({ error })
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

  /** The last attempt. @throws as the commit of a batch */
  async finish (): Promise<void> {
    await this.#committing
    this.#retry?.cancel()
    if (this.#due !== undefined) await commitKept(this.#due)
  }
}
