/** Random gets from one node whose memory budget holds a tenth of its records. */
import { inPlace, residentBytes, startCluster } from '../cluster.js'
import { mix, ORDERS } from '../versus/workloads.js'
import { putAll, repeat, type Rate } from './load.js'

const GETS_IN_FLIGHT = 256
/** As `versus` measures it after loading. */
const RECORD_BYTES = 340
const LEAST_BUDGET_MIB = 16
const { keyOf, whole, part } = ORDERS

export interface ColdRate extends Rate {
  readonly residentBytes: number
}

/** @throws if a get fails, or finds a wrong record */
export function measureColdGets (records: number, forMs: number): Promise<Map<string, ColdRate>> {
  return inPlace(async place => {
    const budgetMib = Math.max(LEAST_BUDGET_MIB, Math.round(records * RECORD_BYTES / 10 / 2 ** 20))
    const flags = ['--replicas', '1', '--memory-mib', String(budgetMib)]
    const { cache, nodes, restart } = await startCluster(place, flags, 1)
    const rates = new Map<string, ColdRate>()
    const measure = async (name: string): Promise<void> => {
      const rate = await repeat(forMs, GETS_IN_FLIGHT, async n => {
        const record = mix(n + rates.size) % records
        const found = await cache.get(keyOf(record))
        if (found?.['id'] !== `ord-${record}`) throw new Error(`record ${record} is wrong`)
      })
      rates.set(name, { ...rate, residentBytes: residentBytes(nodes[0]?.child.pid) })
    }
    await putAll(cache, records, n => [keyOf(n), whole(n)])
    await measure('cold get, after loading')
    await putAll(cache, records / 2, n => [keyOf(mix(n) % records), part(n)])
    await measure('cold get, after updates')
    await restart(0)
    await measure('cold get, after a kill')
    return rates
  })
}
