/** How many subscriptions a process takes, as counted by a real server that limits them. */
import test, { type ExecutionContext } from 'ava'
import { connect, openNode, type MillpondEvent, type NodeConfig } from '../../../index.js'
import { freePort, startNatsServer } from '../../support/nats-server.js'

/** The figures in docs/operations.md. */
const PER_NODE = 8
const PER_CLIENT = 3
const PER_CACHE = 3
const PER_CONSUMED_CACHE = 1
const PER_CACHE_AND_REGION = 3

const SHAPE = { shards: 256, groups: 256, replicas: 2 }

/** The public API has one for each operation, one for forwarded calls, and nine for discovery. */
const [API_PER_NODE, API_PER_CACHE] = [10, 22]

async function limitedServer (t: ExecutionContext) {
  const monitor = `127.0.0.1:${await freePort()}`
  const server = await startNatsServer({ config: `max_subscriptions: 100\nhttp: "${monitor}"` })
  const open: Array<{ close(): Promise<void> }> = []
  t.teardown(async () => {
    await Promise.all(open.map(each => each.close()))
    await server.stop()
  })
  const problems: MillpondEvent[] = []
  const onEvent = (event: MillpondEvent): void => {
    if (event.type === 'connection-problem') problems.push(event)
  }
  const shared = { cluster: 'test', nats: { servers: server.url } }
  return {
    problems,
    async node (config: Omit<NodeConfig, 'cluster'>) {
      const node = await openNode({ ...shared, expectNodes: 1, ...config }, { onEvent })
      open.push(node)
      return node
    },
    async client () {
      const client = await connect({ ...shared, name: 'client' }, { onEvent })
      open.push(client)
      return client
    },
    /** One count for each connection, in the order in which they were made. */
    async counts (): Promise<number[]> {
      const { connections } = await (await fetch(`http://${monitor}/connz`)).json() as {
        readonly connections: ReadonlyArray<{ readonly subscriptions: number }>
      }
      return connections.map(({ subscriptions }) => subscriptions)
    }
  }
}

test('subscriptions do not grow with placement groups, peers or consumers', async t => {
  const server = await limitedServer(t)
  const caches = { offers: SHAPE, stock: SHAPE }
  const names = Object.keys(caches)
  const nodes = await Promise.all(['a', 'b', 'c'].map(name => server.node({ name, caches })))
  t.deepEqual(server.problems, [])
  await Promise.all(nodes.map(node => node.whenReady()))
  const client = await server.client()
  await Promise.all(
    names.flatMap(name =>
      Array.from({ length: 200 }, (_, n) => client.cache(name).put(`k${n}`, { n }, { ack: 'all' }))
    )
  )
  const ofNode = PER_NODE + API_PER_NODE + names.length * (PER_CACHE + API_PER_CACHE)
  t.deepEqual(await server.counts(), [ofNode, ofNode, ofNode, PER_CLIENT])

  const consumers = [...nodes, client].flatMap((process, i) =>
    names.flatMap(name =>
      ['x', 'y'].map(group =>
        process.cache(name).consume({ group: `${group}${i}` })[Symbol.asyncIterator]()
      )
    )
  )
  await Promise.all(consumers.map(consumer => consumer.next()))
  t.deepEqual(
    await server.counts(),
    [ofNode, ofNode, ofNode, PER_CLIENT].map(count => count + names.length * PER_CONSUMED_CACHE)
  )
  t.deepEqual(server.problems, [])
})

test('each other region adds a fixed number of subscriptions for a cache', async t => {
  const server = await limitedServer(t)
  const regions = { with: ['east', 'west'] }
  const node = await server.node({ name: 'a', caches: { offers: SHAPE }, regions, api: false })
  t.deepEqual(server.problems, [])
  await node.whenReady()
  t.deepEqual(await server.counts(), [PER_NODE + PER_CACHE + 2 * PER_CACHE_AND_REGION])
})
