/**
 * Syncing placement groups with a large diff (SPEC R31). They are fetched one by one, concurrently
 * with the steps of GroupMoves, so that no other group waits for them.
 */
import type { Exchange } from '../repair/exchange.js'
import { CoalescingRunner } from './one-at-a-time.js'

export class LargeFetches {
  /**
   * Has each group from when it is postponed until its fetch ends. Repair and handover skip these.
   */
  readonly groups = new Set<number>()
  readonly #ready: number[] = []
  readonly #runner: CoalescingRunner

  /** @param fetch fetches one group and marks it in sync. It must not reject */
  constructor ({ moving }: Exchange, fetch: (group: number) => Promise<void>) {
    moving.postponed.add(this.groups)
    this.#runner = new CoalescingRunner(async () => {
      for (let group; (group = this.#ready.shift()) !== undefined;) {
        await fetch(group)
        this.groups.delete(group)
      }
    })
  }

  /** Fetches the other syncing groups, and then starts on those that this fetch has postponed. */
  async after (
    syncing: readonly number[],
    fetch: (groups: readonly number[], postponed: Set<number>) => Promise<void>
  ): Promise<void> {
    const others = syncing.filter(group => !this.groups.has(group))
    try {
      await fetch(others, this.groups)
    } finally {
      if (this.#ready.push(...others.filter(group => this.groups.has(group))) > 0) this.#runner.ask()
    }
  }
}
