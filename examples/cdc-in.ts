// Debezium's events of three tables become one record for each item, in whatever order they come.
import { pipeline } from 'node:stream/promises'
import { ChangeCapture, childrenOf, Sink } from '../connectors/index.js' // millpond/connectors
import { openNode } from '../index.js'

const node = await openNode({ cluster: 'pricing', caches: { items: { shards: 16 } } })
const items = node.cache('items')

const at = (table: string, lsn: number) => ({ source: { table, lsn } })
const events = [
  { op: 'r', ...at('products', 100), after: { sku: 'A', name: 'lamp' } }, // from the snapshot
  { op: 'c', ...at('prices', 101), after: { sku: 'A', price: 2.55 } },
  { op: 'c', ...at('reviews', 102), after: { id: 1, sku: 'A', stars: 5 } },
  { op: 'c', ...at('reviews', 103), after: { id: 2, sku: 'A', stars: 1 } },
  { op: 'u', ...at('products', 104), after: { sku: 'A', name: 'lantern' } },
  { op: 'd', ...at('reviews', 105), before: { id: 2, sku: 'A' } },
  { op: 'd', ...at('prices', 106), before: { sku: 'A' } }
]

const capture = new ChangeCapture({
  tables: {
    products: { key: 'sku', fields: ['name'] },
    prices: { key: 'sku', fields: ['price'] },
    reviews: { key: 'sku', id: 'id', children: { stars: 'stars' } }
  }
})
await pipeline([...events, ...events].reverse(), capture, new Sink(items))

const item = await items.get('A')
console.log(item?.['name'], item?.['price']) // lantern undefined
console.log(childrenOf(item, 'stars')) // Map(1) { '1' => 5 }

await node.close()
