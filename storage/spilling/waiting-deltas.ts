/**
 * Live deltas that wait for the records of a cold shard (SPEC S16), or for an heir (SPEC R61).
 * A delta that cannot wait counts as one behind a gap, so a repair brings it.
 *
 *   invariants   no delta begins to wait beside limits.maxColdWaitBytes of others
 */
import { plainRuns } from '../../engine/cold/blind-writes.js'
import { entriesIn } from '../../engine/log/run.js'
import type { MergeResult } from '../../engine/merge/merging.js'
import type { Need } from '../residency/residency.js'
import type { ShardSet } from '../shard-set.js'

export const GAP: MergeResult = { outcome: 'gap' }
const WHOLE_CHANGE: Need = { kind: 'whole', isChange: true }

export class WaitingDeltas {
  #bytes = 0

  constructor (private readonly shards: ShardSet) {}

  /**
   * @param update the delta without its premise
   * @returns `gap` at once where too many wait; else a promise that never rejects
   */
  add (shard: number, delta: Uint8Array, update: Uint8Array): MergeResult | Promise<MergeResult> {
    const { shards, shards: { context: { limits } } } = this
    if (this.#bytes >= limits.maxColdWaitBytes) return GAP
    const runs = shards.isSpilled(shard) ? plainRuns(shards.floor(shard), update, limits) : null
    const keys = runs && entriesIn(runs).map(({ key }) => key)
    const need: Need = keys === null ? WHOLE_CHANGE : { kind: 'keys', keys, isChange: true }
    const own = new Uint8Array(delta) // a view would keep its whole message
    this.#bytes += own.length
    // Its placement group may be given up while it waits for an heir.
    const merge = () => shards.at(shard).state === 'absent' ? GAP : shards.merge(shard, own)
    return Promise.resolve(shards.visit(shard, need, merge))
      .catch(() => GAP).finally(() => this.#bytes -= own.length)
  }
}
