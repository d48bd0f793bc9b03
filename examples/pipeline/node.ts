// One of three nodes. Each record is on two of them, and a node that was killed begins from its
// files. Arguments: the URL of NATS, its name, and its folder.
import { openNode } from '../../index.js' // millpond

const [servers = '127.0.0.1:4222', name = 'node-1', dataDir = name] = process.argv.slice(2)
const node = await openNode({
  cluster: 'shop',
  name,
  dataDir,
  nats: { servers },
  expectNodes: 3,
  caches: { articles: { shards: 16, replicas: 2 }, offers: { shards: 4, replicas: 2 } }
})
process.once('SIGTERM', () => void node.close())
console.log('open')
