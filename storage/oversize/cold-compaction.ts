/**
 * Compacts the operations on counters, maxima and minima of an oversize shard (SPEC E32, S24). One
 * pass finds the records that have enough operations, and cold reads then compact these.
 */
import { hash32 } from '../../engine/base/hash.js'
import { isAggregate } from '../../engine/fields/aggregate-claims.js'
import { isWorthCompacting } from '../../engine/fields/summaries.js'
import { fieldStatesOf } from '../../engine/record/record.js'
import type { BlockWork } from './block-work.js'

export async function compactColdOperations (work: BlockWork, compact: () => void): Promise<void> {
  const { shard, cold: { context: { table, limits } } } = work
  // Keys that share a slot are counted together, which only costs a needless cold read.
  const counts = new Uint8Array(Math.max(1, table.rows.get(shard).facts.keys * 4))
  await work.eachEntry(entry => {
    for (const fieldState of fieldStatesOf(entry)) {
      if (!isAggregate(fieldState) || fieldState.form === 'ids') continue
      const slot = hash32(entry.key, 1) % counts.length
      const count = counts[slot] = Math.min(255, counts[slot] as number + 1)
      if (isWorthCompacting(count, fieldState.count, limits)) work.touch(entry)
    }
  })
  await work.changeTouched(compact)
}
