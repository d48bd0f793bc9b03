/**
 * Unsets what has expired in an oversize shard (SPEC C10, S24). One pass finds the records that are
 * due, a second one gathers them, and visits unset their fields as in a resident shard.
 *
 *   invariants   all that was due before the time in the row has been unset
 */
import type { BlockWork } from './block-work.js'
import type { Entry } from '../../engine/record/entry.js'
import { eachStored, gatherKeys } from '../../engine/cold/passes.js'
import { entriesIn } from '../../engine/log/run.js'
import { dueTimeOf } from '../../engine/blocks/facts.js'

/** @param unset is called in a visit. It returns whether it has unset something */
export async function expireCold (work: BlockWork, unset: () => boolean): Promise<void> {
  const { shard, source, cold: { context: { table, clock, limits } } } = work
  const [from, now] = [table.rows.nextExpiry(shard), clock.now()]
  let next = Infinity
  const look = (entry: Entry): void => {
    const time = dueTimeOf(entry)
    if (time > now) next = Math.min(next, time)
    else if (time >= from) work.touch(entry)
  }
  await eachStored(source, 'indexed', look)
  await eachStored(source, 'late', look)
  await work.eachOfTail(look)
  const gathered = await gatherKeys(source, work)
  const visit = async (keys: string[]): Promise<void> => {
    await table.visit(
      shard,
      { kind: 'gathered', keys, gathered, isChange: true },
      () =>
        work.now(() => {
          while (unset());
        })
    )
  }
  const keys: string[] = []
  for (const key of work.keys) {
    if (keys.push(key) >= limits.maxExpiredPerSweep) await visit(keys.splice(0))
  }
  if (keys.length > 0) await visit(keys)
  work.now(() => {
    if (clock.now() < now) return // by a clock that went back, the visits may have found less
    for (const entry of work.takeLater().flatMap(entriesIn)) next = Math.min(next, dueTimeOf(entry))
    const row = table.rows.get(shard)
    table.rows.set(shard, { ...row, facts: { ...row.facts, nextExpiry: next, isExact: false } })
  })
}
