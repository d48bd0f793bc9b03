/**
 * Live deltas that wait for the records of a cold shard (SPEC S16), or for a child shard (SPEC
 * R61). A delta that cannot wait is treated as a gap, so a repair fetches it later.
 *
 * Invariant: no delta is queued while limits.maxColdWaitBytes of others are waiting.
 */
import { plainRuns } from '../../engine/cold/blind-writes.js'
import { entriesIn } from '../../engine/log/run.js'
import type { MergeResult } from '../../engine/merge/merging.js'
import type { RecordsNeeded } from '../residency/residency.js'
import type { ShardSet } from '../shard-set.js'

export const GAP: MergeResult = { outcome: 'gap' }
const WHOLE_CHANGE: RecordsNeeded = { kind: 'whole', isChange: true }

export class WaitingDeltas {
  #bytes = 0

  constructor (private readonly shards: ShardSet) {}

  /**
   * @param update the delta without its causal dependency
   * @returns `gap` at once if too many deltas wait, and otherwise a promise that never rejects
   */
  add (shard: number, delta: Uint8Array, update: Uint8Array): MergeResult | Promise<MergeResult> {
    const { shards, shards: { context: { limits } } } = this
    if (this.#bytes >= limits.maxColdWaitBytes) return GAP
    const runs = shards.isSpilled(shard) ? plainRuns(shards.horizon(shard), update, limits) : null
    const keys = runs && entriesIn(runs).map(({ key }) => key)
    const need: RecordsNeeded = keys === null ? WHOLE_CHANGE : { kind: 'keys', keys, isChange: true }
    const own = new Uint8Array(delta) // a view would keep the whole message alive
    this.#bytes += own.length
    // The placement group may be dropped while the delta waits for a child shard.
    const merge = () => shards.at(shard).state === 'absent' ? GAP : shards.merge(shard, own)
    return Promise.resolve(shards.withShard(shard, need, merge))
      .catch(() => GAP).finally(() => this.#bytes -= own.length)
  }
}
