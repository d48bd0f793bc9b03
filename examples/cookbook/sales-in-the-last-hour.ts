// Each sale counts for an hour from its own time, and then drops out of the sum.
import { openNode } from '../../index.js'

const node = await openNode({ cluster: 'shop', caches: { items: { shards: 16 } } })
const items = node.cache('items', { soldInLastHour: 'counter' })

const MINUTE = 60_000
const now = Date.now()
const sales = [
  { offset: 1, at: now - 70 * MINUTE, units: 5 }, // over an hour ago
  { offset: 2, at: now - 50 * MINUTE, units: 2 },
  { offset: 3, at: now - 10 * MINUTE, units: 1 },
  { offset: 2, at: now - 50 * MINUTE, units: 2 } // delivered again
]
for (const { offset, at, units } of sales) {
  const position = { source: 'sales', partition: 0, offset }
  await items.increment('lamp', 'soldInLastHour', units, { at, position, ttlMs: 60 * MINUTE })
}
console.log((await items.get('lamp'))?.soldInLastHour)

await node.close()
