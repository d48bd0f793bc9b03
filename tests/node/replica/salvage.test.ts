/** Whole nodes whose files have a damaged block. */
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { connect, createNetwork, openNode, type MillpondNode,
  type NodeConfig } from '../../../index.js'
import type { Inside } from '../../../node/wiring.js'
import { waitFor } from '../../../verification/testing/support.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { openBare } from '../../storage/stores/drivers/bare-file.js'

const KEYS = Array.from({ length: 1000 }, (_, i) => `k${i}`)
/** A block has at most 64 of these. */
const RECORD = { text: 'x'.repeat(1024) }

/** Nodes of these names have held the records, and are closed. */
async function filled (t: ExecutionContext, ...names: string[]) {
  const folder = temporaryFolder(t)
  const network = createNetwork()
  const insides: Inside[] = []
  const open = async (name: string, more: Partial<NodeConfig> = {}): Promise<MillpondNode> => {
    const node = await openNode(
      {
        cluster: 'salvage',
        name,
        caches: { c: { shards: 1, replicas: names.length } },
        dataDir: join(folder, name),
        ...more
      },
      { network, onEvent: () => {}, onInside: inside => insides.push(inside) }
    )
    t.teardown(() => node.close())
    return node
  }
  const damage = (name: string): void => {
    const db = openBare(join(folder, name, 'c.sqlite'))
    const { changes } = db.prepare(
      "UPDATE blocks SET data = x'63' WHERE id = (SELECT MIN(id) + 1 FROM blocks)"
    ).run()
    db.close()
    t.is(changes, 1)
  }
  const nodes = await Promise.all(names.map(name => open(name)))
  await Promise.all(nodes.map(node => node.whenReady()))
  const cache = (nodes[0] as MillpondNode).cache('c')
  await Promise.all(KEYS.map(key => cache.put(key, RECORD, { ack: 'all' })))
  await cache.replace('sum', { unit: 'piece' })
  for (let i = 0; i < 40; i++) await cache.increment('sum', 'n', 1, { ack: 'durable' })
  // Damage to a block of an unfinished compaction would lose nothing.
  await waitFor(
    () =>
      insides.every(({ replicas }) => replicas.get('c')?.replicator.shards.isCompacting === false),
    'the compaction'
  )
  await Promise.all(nodes.map(node => node.close()))
  /** Accepts the loss without a salvage, as `millpond forget` does. */
  const accept = async (...damaged: MillpondNode[]): Promise<void> => {
    const client = await connect({ cluster: 'salvage' }, { network })
    for (const node of damaged) {
      await waitFor(() => client.nodes.includes(node.name), 'the node')
      await client.forget(node.name)
    }
    await client.close()
    await Promise.all(damaged.map(node => node.whenReady()))
  }
  return { open, damage, accept, network }
}

const recordsAt = (node: MillpondNode): number => node.status().caches['c']?.records ?? 0

test('the only replica loses one block, and keeps later writes (SPEC S11)', async t => {
  const { open, damage, accept } = await filled(t, 'a')
  damage('a')
  const node = await open('a')
  await accept(node)
  t.is(recordsAt(node), 0)
  await node.cache('c').increment('sum', 'n', 2)
  await node.cache('c').delete('k999')
  await node.close() // the next life remembers no operation that it could take again
  const salvaging = await open('a')
  t.like(await salvaging.salvage(), [{ cache: 'c', shard: 0, refused: undefined }])
  await salvaging.close()
  const again = await open('a')
  const records = recordsAt(again)
  t.true(records >= KEYS.length - 64 && records < KEYS.length, `${records} records`)
  t.deepEqual(await again.salvage(), [{ cache: 'c', shard: 0, entries: 0 }])
  t.deepEqual(await again.cache('c').get('sum'), { n: 42, unit: 'piece' })
  t.is(await again.cache('c').get('k999'), undefined)
})

test('the blocks of a parent are salvaged into its children (SPEC R62)', async t => {
  const { open, damage, accept, network } = await filled(t, 'a')
  damage('a')
  const node = await open('a')
  await accept(node)
  const client = await connect({ cluster: 'salvage' }, { network })
  t.teardown(() => client.close())
  await client.split('c', 2)
  await client.merge('c', 1)
  await client.split('c', 2)
  t.deepEqual((await node.salvage()).map(({ shard }) => shard), [4, 5])
  const records = recordsAt(node)
  t.true(records >= KEYS.length - 64 && records <= KEYS.length, `${records} records`)
  t.deepEqual(await node.cache('c').get('sum'), { n: 40, unit: 'piece' })
})

test('nothing is given up that another replica has (SPEC S11)', async t => {
  const { open, damage } = await filled(t, 'a', 'b')
  damage('a')
  const a = await open('a')
  const report = a.salvage()
  await open('b')
  t.deepEqual(await report, [{ cache: 'c', shard: 0, entries: 0 }])
  t.is(recordsAt(a), KEYS.length + 1)
})

test('a shared cache is not salvaged: another region fills its shard (SPEC R55)', async t => {
  const { open, damage } = await filled(t, 'a')
  const [near, far] = [{ regions: { with: 'far' } }, {
    cluster: 'far',
    regions: { with: 'salvage' }
  }]
  const [a, b] = await Promise.all([open('a', near), open('b', far)])
  await waitFor(() => recordsAt(b) === KEYS.length + 1, 'the records in the other region')
  await Promise.all([a.close(), b.close()])
  damage('a')
  const damaged = await open('a', near)
  t.regex((await damaged.salvage())[0]?.refused ?? '', /other regions, which may have more/)
  await open('b', far)
  await waitFor(() => recordsAt(damaged) === KEYS.length + 1, 'the records to come back')
  t.deepEqual(await damaged.salvage(), [{ cache: 'c', shard: 0, entries: 0 }])
})

test('it is refused while a replica is away, and reaches that one later (SPEC S11)', async t => {
  const { open, damage, accept } = await filled(t, 'a', 'b')
  for (const name of 'ab') damage(name)
  const [a, b] = await Promise.all([open('a'), open('b')])
  await accept(a, b)
  await b.close()
  t.regex((await a.salvage())[0]?.refused ?? '', /^b may have an intact replica/)
  const again = await open('b')
  await again.whenReady()
  await a.salvage()
  t.true(recordsAt(a) > KEYS.length - 64)
  t.is(recordsAt(again), recordsAt(a))
})

test('two replicas never salvage a shard at once (SPEC S11)', async t => {
  const { open, damage, accept } = await filled(t, 'a', 'b')
  for (const name of 'ab') damage(name)
  const nodes = await Promise.all([open('a'), open('b')])
  await accept(...nodes)
  const reports = (await Promise.all(nodes.map(node => node.salvage()))).flat()
  t.is(reports.length, 2)
  t.true(reports.some(({ entries }) => entries === 0))
})
