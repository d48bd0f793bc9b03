// A stream of events into a cache. Under overload, only the latest event of each record is put.
import { pipeline } from 'node:stream/promises'
import { Sink, type SinkEvent } from '../connectors/index.js' // millpond/connectors
import { openNode } from '../index.js'

const node = await openNode({ cluster: 'pricing', caches: { offers: { shards: 16 } } })
const offers = node.cache('offers')

function* stockFeed (): Generator<SinkEvent> {
  for (let stock = 9999; stock >= 0; stock--) yield { key: `item-${stock % 10}`, fields: { stock } }
}

const sink = new Sink(offers, { overload: 'coalesce', maxInFlight: 100 })
await pipeline(stockFeed(), sink)

const { written, coalesced } = sink.counts
console.log(written + coalesced) // 10000
console.log(await offers.get('item-7')) // { stock: 7 }

await node.close()
