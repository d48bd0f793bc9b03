/**
 * Whether a node may acknowledge that it has stored a write (SPEC K13).
 *
 * A node that starts, or is back from an outage, may have been dropped by replicas that went on
 * without it and are down now. These do not wait for it when they start again, and would answer
 * without a write that only this node has. So the writes that it takes are done only once it serves
 * some placement group. A side of a partition goes on: it was serving all along.
 */
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'

export class AckGate {
  readonly #context: Pick<CacheContext, 'membership' | 'store'>
  readonly #held: () => Pick<HeldGroups, 'isServing' | 'lack'>
  #viewVersion = -1
  #isServing = false

  /** @param held is made after the parts that need the gate */
  constructor (
    context: Pick<CacheContext, 'membership' | 'store'>,
    held: () => Pick<HeldGroups, 'isServing' | 'lack'>
  ) {
    this.#context = context
    this.#held = held
  }

  get isOpen (): boolean {
    const { membership: { viewVersion }, store } = this.#context
    if (!store.durable) return true // its writes end with it, so nobody can wait for them
    if (viewVersion !== this.#viewVersion) {
      this.#viewVersion = viewVersion
      this.#isServing = this.#held().isServing
    }
    return this.#isServing
  }

  /** Why the gate is closed, in words. */
  reason (group: number): string {
    return this.#held().lack(group)
  }
}
