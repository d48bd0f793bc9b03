/**
 * Decides whether a node may acknowledge that it has stored a write (SPEC K13).
 *
 * A node that starts, or returns from an outage, may have been dropped by replicas that went on
 * without it and are down now. These do not wait for it when they restart, and would serve reads
 * without a write that only this node has. So it acknowledges writes only once it serves some
 * placement group. One side of a partition is not blocked, because it was serving all along.
 */
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'

export class AckGate {
  readonly #context: Pick<CacheContext, 'membership' | 'store'>
  readonly #held: () => Pick<HeldGroups, 'isServing' | 'lack'>
  #viewVersion = -1
  #isServing = false

  /** @param held a getter, because HeldGroups is created after the parts that need the gate */
  constructor (
    context: Pick<CacheContext, 'membership' | 'store'>,
    held: () => Pick<HeldGroups, 'isServing' | 'lack'>
  ) {
    this.#context = context
    this.#held = held
  }

  get isOpen (): boolean {
    const { membership: { viewVersion }, store } = this.#context
    if (!store.durable) return true // its writes end with its process, so no node waits for them
    if (viewVersion !== this.#viewVersion) {
      this.#viewVersion = viewVersion
      this.#isServing = this.#held().isServing
    }
    return this.#isServing
  }

  /** Explains why the gate is closed. */
  reason (group: number): string {
    return this.#held().lack(group)
  }
}
