/**
 * A program that puts a text in every place of a record, and prints as JSON what the writing node,
 * its peer, a client and a restarted node read. Arguments: a data directory, and the text.
 */
import { connect, createNetwork, openNode, type Cache } from '../../../index.js'

const [dataDir = '', text = ''] = process.argv.slice(2)
const network = createNetwork()
const shared = { cluster: 'text', caches: { c: { shards: 1, replicas: 2 } } }

async function read (cache: Cache): Promise<unknown> {
  const scanned = []
  for await (const { key, fields } of cache.scan()) scanned.push([key, fields])
  return { got: await cache.get(text), scanned }
}

const a = await openNode({ ...shared, name: 'a' }, { network })
const b = await openNode({ ...shared, name: 'b', dataDir }, { network })
await Promise.all([a.whenReady(), b.whenReady()])
const client = await connect({ cluster: 'text', name: 'client' }, { network })
const options = { ack: 'all' } as const
const cache = a.cache('c', { position: 'sequenced' })
await cache.patch(text, { position: { value: text, sequence: 1 } }, options)
await a.cache('c').put(text, { [text]: text, nested: { [text]: [text] } }, options)
await client.cache('c').addToSet(text, 'tags', text, options)
const live = await Promise.all([a, b, client].map(each => read(each.cache('c'))))
for (const each of [client, a, b]) await each.close()

const restarted = await openNode({ ...shared, name: 'b', dataDir }, { network })
await restarted.whenReady()
process.stdout.write(JSON.stringify([...live, await read(restarted.cache('c'))]))
await restarted.close()
