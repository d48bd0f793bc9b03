// Three nodes and a client, here in one process. With a NATS server, give each `nats: { servers:
// '127.0.0.1:4222' }` instead of the shared network, and run them where you like.
import { connect, createNetwork, openNode } from '../index.js'

const network = createNetwork()
const nodes = await Promise.all(
  ['north', 'south', 'west'].map(name =>
    openNode(
      { cluster: 'pricing', name, zone: name, caches: { offers: { shards: 64, replicas: 2 } } },
      { network }
    )
  )
)

// A client has the same cache API and holds no replica.
const client = await connect({ cluster: 'pricing' }, { network })
const offers = client.cache('offers')

// Resolves when two replicas have stored the write. If they do not in time, it rejects with
// WriteConcernError, which says how many did.
await offers.put('85123A', { price: 2.6 }, { ack: 'majority', timeoutMs: 2000 })

// One replica goes away; the other one has the record.
const [first] = nodes
await first?.close()
console.log(await offers.get('85123A')) // { price: 2.6 }

await client.close()
for (const node of nodes) await node.close()
