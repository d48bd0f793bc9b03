// Two feeds write to the same records, late and repeatedly. A consumer gets each record once.
import { pipeline } from 'node:stream/promises'
import { Sink } from '../../connectors/index.js'
import { openNode } from '../../index.js'

const node = await openNode({ cluster: 'shop', caches: { articles: { shards: 16 } } })
const articles = node.cache('articles')

// The price feed has event times. Its second row is older than its first.
const prices = [
  { sku: 'lamp', time: new Date('2024-05-01T09:00Z'), price: 2.95 },
  { sku: 'lamp', time: new Date('2024-05-01T08:00Z'), price: 2.55 }
]
// The warehouse numbers its messages, and has sent number 7 twice.
const stock = [
  { sku: 'lamp', message: 7, stock: 6 },
  { sku: 'lamp', message: 8, stock: 5 },
  { sku: 'lamp', message: 7, stock: 6 }
]
await Promise.all([
  pipeline(prices, new Sink(articles, { columns: { key: 'sku', at: 'time' } })),
  pipeline(stock, new Sink(articles, { columns: { key: 'sku', sequence: 'message' } }))
])

for await (const batch of articles.consume({ group: 'shop-window', tellsCaughtUp: true })) {
  for (const { key, fields } of batch.changes) console.log(key, fields['price'], fields['stock'])
  await batch.commit()
  if (batch.isCaughtUp) break // a service leaves this line out
}

await node.close()
