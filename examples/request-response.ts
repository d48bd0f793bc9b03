// Requests and their answers over two caches. Any number of processes may run either side.
import { Requester, Responder } from '../connectors/index.js' // millpond/connectors
import { openNode } from '../index.js'

const node = await openNode({
  cluster: 'pricing',
  caches: { asked: { shards: 16 }, answered: { shards: 16 } }
})
const caches = { requests: node.cache('asked'), responses: node.cache('answered') }

const responder = new Responder(caches, {}, ({ units }) => ({ total: Number(units) * 2.5 }))
const requester = new Requester(caches, { name: 'checkout' })

console.log(await requester.request({ units: 6 }, { id: 'order-1' })) // { total: 15 }
// The same id again gets the same answer, and the function is not called for it.
console.log(await requester.request({ units: 6 }, { id: 'order-1' })) // { total: 15 }
console.log(responder.counts.answered) // 1

await requester.close()
await responder.drain()
await node.close()
