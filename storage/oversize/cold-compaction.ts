/**
 * Compacts the operations on counters, maxima and minima of an oversize shard (SPEC E32, S24). One
 * pass finds the records that have enough of them, and visits compact these.
 */
import { hash32 } from '../../engine/base/hash.js'
import { isAggregate } from '../../engine/fields/aggregate-claims.js'
import { isWorthIt } from '../../engine/fields/summaries.js'
import { claimsOf } from '../../engine/record/record.js'
import type { BlockWork } from './block-work.js'

export async function compactCold (work: BlockWork, compact: () => void): Promise<void> {
  const { shard, cold: { context: { table, limits } } } = work
  // Keys that share a place are counted together, which only costs a needless visit.
  const claims = new Uint8Array(Math.max(1, table.rows.get(shard).facts.keys * 4))
  await work.eachEntry(entry => {
    for (const claim of claimsOf(entry)) {
      if (!isAggregate(claim) || claim.form === 'ids') continue
      const place = hash32(entry.key, 1) % claims.length
      const count = claims[place] = Math.min(255, claims[place] as number + 1)
      if (isWorthIt(count, claim.count, limits)) work.touch(entry)
    }
  })
  await work.changeTouched(compact)
}
