/**
 * Syncing placement groups with a large diff (SPEC R31). They are fetched and proven one by one,
 * beside the steps of group-moves.ts, so that no other group waits for them.
 */
import type { Exchange } from '../repair/exchange.js'
import { OneAtATime } from './one-at-a-time.js'

export class LargeFetches {
  /** From when a step puts one off until its fetch has ended. Repairs and departures leave them. */
  readonly groups = new Set<number>()
  readonly #ready: number[] = []
  readonly #lane: OneAtATime

  /** @param fetch fetches and proves one; it never rejects */
  constructor ({ moving }: Exchange, fetch: (group: number) => Promise<void>) {
    moving.putOff.add(this.groups)
    this.#lane = new OneAtATime(async () => {
      for (let group; (group = this.#ready.shift()) !== undefined;) {
        await fetch(group)
        this.groups.delete(group)
      }
    })
  }

  /** Has the other syncing groups fetched. Those that are put off there begin when that ends. */
  async after (
    syncing: readonly number[],
    fetch: (groups: readonly number[], putOff: Set<number>) => Promise<void>
  ): Promise<void> {
    const others = syncing.filter(group => !this.groups.has(group))
    try {
      await fetch(others, this.groups)
    } finally {
      if (this.#ready.push(...others.filter(group => this.groups.has(group))) > 0) this.#lane.ask()
    }
  }
}
