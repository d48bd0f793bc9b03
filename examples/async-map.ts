// Joins a stream of orders with the offers of a cache. A missing offer is loaded, once.
import { pipeline } from 'node:stream/promises'
import { AsyncMap, connectorMetrics } from '../connectors/index.js' // millpond/connectors
import { openNode } from '../index.js'

const node = await openNode({ cluster: 'pricing', caches: { offers: { shards: 16 } } })
const offers = node.cache('offers')
await offers.put('85123A', { price: 2.5 })

const orders = [{ sku: '85123A', units: 6 }, { sku: '71053', units: 2 }, { sku: '71053', units: 1 }]
const priced = new AsyncMap(offers, {
  key: (order: typeof orders[number]) => order.sku,
  load: () => Promise.resolve({ price: 4 }), // from the system of record
  map: (order, offer) => order.units * Number(offer?.['price'])
})

await pipeline(orders, priced, async (totals: AsyncIterable<unknown>) => {
  for await (const total of totals) console.log(total) // 15, 8, 4
})
console.log(/^.*loads_total\{.*/m.exec(await connectorMetrics({ priced }))?.[0]) // … 1

await node.close()
