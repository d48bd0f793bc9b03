import * as v from '../../engine/checks/schema.js'
import type { Limits } from '../../engine/limits.js'
import type { StoredSetting } from '../../storage/store.js'

/** The name of the setting in the store. */
export const DEAD_LETTER_CACHES = 'dead-letters'

/** A group has more than one only if its program has switched to another cache. */
const MAX_CACHES_PER_GROUP = 4

const DeadLetterCache = v.object({
  consumerGroup: v.string(),
  deadLetters: v.string(),
  /**
   * When a member first named it, by the wall clock. Beyond the limits, the oldest names are
   * dropped.
   */
  namedMs: v.number()
})
export type DeadLetterCache = v.InferOutput<typeof DeadLetterCache>

export class DeadLetterCaches {
  #all: readonly DeadLetterCache[] = []

  constructor (private readonly kept: StoredSetting, private readonly limits: Limits) {
    try {
      this.#all = v.parse(v.array(DeadLetterCache), JSON.parse(kept.read() ?? '[]'))
    } catch {
      // Damaged names must not keep the node from starting. Other nodes will send them again.
    }
  }

  /** The newest first. Each change makes a new array. */
  get all (): readonly DeadLetterCache[] {
    return this.#all
  }

  of (consumerGroup: string): string[] {
    return this.#all.filter(it => it.consumerGroup === consumerGroup).map(it => it.deadLetters)
  }

  add (named: DeadLetterCache): void {
    const { consumerGroup, deadLetters } = named
    if (this.of(consumerGroup).includes(deadLetters)) return
    let ofGroup = 0
    const all = [named, ...this.#all].sort((a, b) => b.namedMs - a.namedMs)
      .filter(it => it.consumerGroup !== consumerGroup || ++ofGroup <= MAX_CACHES_PER_GROUP)
      .slice(0, this.limits.maxConsumerGroups)
    if (!all.includes(named)) return
    this.#all = all
    try {
      this.kept.write(JSON.stringify(all))
    } catch {
      // A full disk must not stop a consumer. The name is known until this node ends.
    }
  }
}
