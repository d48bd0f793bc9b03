/**
 * Passes the write times of merged entries to the node's clock, which records how far ahead they
 * are. A write time too far in the future is reported once per limits.maxFutureMs of drift, not
 * with every merge.
 */
import { VERSION_UNITS_PER_MS } from '../engine/base/hlc.js'
import type { ShardSetContext } from './shard-set-context.js'

export class ClockObserver {
  readonly #context: ShardSetContext
  #reported = 0

  constructor (context: ShardSetContext) {
    this.#context = context
  }

  /** @param stamp the greatest write time among the entries that were merged into the shard */
  merged (shard: number, stamp: number): void {
    const { clock, limits, onEvent } = this.#context
    if (clock.observe(stamp)) return
    if (stamp < this.#reported + limits.maxFutureMs * VERSION_UNITS_PER_MS) return
    this.#reported = stamp
    onEvent({ type: 'clock-ahead', shard, stamp })
  }
}
