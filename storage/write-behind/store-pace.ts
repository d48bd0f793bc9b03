/** A fetch waits for the store: writes wait behind what is not stored, and a network is faster. */
import { settledWithin } from '../../engine/base/settled-within.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'
import type { Persister } from './persister.js'

export class StorePace {
  /** A store that has failed is not waited for again. */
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
