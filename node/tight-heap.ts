/**
 * `keepHeapTight` makes V8 collect its old generation sooner, and compact it. By default V8 lets it
 * grow to four times its live bytes, and evicted shards are all garbage there. New entries are
 * scattered among that garbage, so no page becomes free without compaction.
 *
 * The flags affect the whole process. So only commands set them, and the library never does.
 */
import { setFlagsFromString } from 'node:v8'

/** A smaller budget leaves little to compact, and compacting doubles the time of collections. */
const COMPACTED_BUDGET_BYTES = 16 * 2 ** 20

/**
 * Leaves out each flag that the user has set or switched off. Call it once the node is open: a
 * start makes little garbage, and would take longer.
 */
export function keepHeapTight (budgetBytes: number): void {
  const given = process.execArgv.join(' ').replaceAll('_', '-')
  const set = (flag: string, value = ''): void => {
    if (!given.includes(flag)) setFlagsFromString(`--${flag}${value}`)
  }
  set('heap-growing-percent', '=25')
  if (budgetBytes >= COMPACTED_BUDGET_BYTES) set('optimize-for-size')
}
