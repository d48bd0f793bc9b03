/**
 * Unsets the expired fields of an oversize shard (SPEC C10, S24). One pass finds the records that
 * are due, and a second one reads them. Cold reads then unset their fields as in a resident shard.
 *
 * Invariant: everything that expired before `nextExpiry` in the shard's metadata has been unset.
 */
import type { BlockWork } from './block-work.js'
import type { Entry } from '../../engine/record/entry.js'
import { isAggregate, rowsOf } from '../../engine/fields/aggregate-claims.js'
import { fieldStatesOf } from '../../engine/record/record.js'
import { entriesIn } from '../../engine/log/run.js'
import { dueTimeOf } from '../../engine/blocks/facts.js'

/** @param unset is called within a cold read, and returns whether it has unset anything */
export async function expireCold (work: BlockWork, unset: () => boolean): Promise<void> {
  const { shard, cold: { context: { table, clock } } } = work
  const [from, now] = [table.rows.nextExpiry(shard), clock.now()]
  let next = Infinity
  await work.eachEntry(entry => {
    for (const time of dueTimesOf(entry)) {
      if (time > now) next = Math.min(next, time)
      else if (time >= from) work.touch(entry)
    }
  })
  await work.changeTouched(() => {
    while (unset());
  })
  work.now(() => {
    if (clock.now() < now) return // the clock went back, so some fields may have been missed
    for (const entry of work.takeLater().flatMap(entriesIn)) next = Math.min(next, dueTimeOf(entry))
    const row = table.rows.get(shard)
    table.rows.set(shard, { ...row, facts: { ...row.facts, nextExpiry: next, isExact: false } })
  })
}

/** Each increment in an entry has an expiry of its own. */
function dueTimesOf (entry: Entry): number[] {
  const first = dueTimeOf(entry)
  if (!entry.hasFieldStates || first === Infinity) return [first]
  return fieldStatesOf(entry).filter(fieldState => isAggregate(fieldState)).flatMap(fieldState => rowsOf(fieldState))
    .filter(({ isEnded, expires }) => !isEnded && expires > 0).map(({ expires }) => expires)
}
