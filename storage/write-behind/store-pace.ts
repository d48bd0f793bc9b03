/**
 * Backpressure for fetches. The network is faster than the disk, and writes would have to wait
 * behind fetched data that is not stored yet.
 */
import { settledWithin } from '../../engine/base/settled-within.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { Persister } from './persister.js'

export class StoreBackpressure {
  /** Once the store has failed or timed out, the fetch does not wait for it again. */
  #keepsUp = true

  constructor (
    private readonly context: { readonly limits: Limits, readonly ports: Ports },
    private readonly persister: Pick<Persister, 'unstoredBytes' | 'synced'>
  ) {}

  get isAhead (): boolean {
    return this.#keepsUp && this.persister.unstoredBytes > this.context.limits.maxDiffReplyBytes
  }

  async wait (): Promise<void> {
    let isStored = false
    const stored = this.persister.synced().then(() => isStored = true)
    await settledWithin(stored, this.context.ports.timers, intervals.maxStoreRetryMs)
    this.#keepsUp = isStored
  }
}
