/** The account of a node is held against its heap: both fall when its shards are spilled. */
import { setFlagsFromString } from 'node:v8'
import { runInNewContext } from 'node:vm'
import test from 'ava'
import { waitFor } from '../../../verification/testing/support.js'
import type { Cache } from '../../../node/cache/cache.js'
import { ColdNode, itemKey } from '../../../cli/demo/cold-node.js'
import type { IndexDeclaration } from '../../../engine/query/query.js'
import { temporaryFolder } from '../stores/temporary-folder.js'

setFlagsFromString('--expose-gc')
const collect = runInNewContext('gc') as () => void
const RECORDS = 30_000
const AT_ONCE = 50

function heapUsed (): number {
  for (let i = 0; i < 3; i++) collect()
  const memory = process.memoryUsage()
  return memory.heapUsed + memory.arrayBuffers
}

interface Weighed {
  readonly shards?: number
  readonly indexes?: IndexDeclaration
  readonly write: (cache: Cache, key: string, i: number) => unknown
}

const put: Weighed['write'] = (cache, key, i) => cache.put(key, { price: i, title: `thing ${i}` })
const LOADS: Record<string, Weighed> = {
  'small records': { write: put },
  'small shards': { shards: 5000, write: put },
  'large values': { write: (cache, key) => cache.put(key, { text: key.repeat(60) }) },
  'two feeds': { write: (cache, key, i) => [put(cache, key, i), cache.put(key, { stock: i })] },
  'expiring records': { write: (cache, key, i) => cache.put(key, { n: i }, { ttlMs: 1e7 }) },
  indexes: { indexes: { price: 'range', title: 'equality' }, write: put },
  'names of their own': {
    write: (cache, key, i) =>
      cache.put(key, Object.fromEntries('abcdefghijkl'.split('').map(name => [`${name}${i}`, 1])))
  },
  counters: { write: (cache, key) => cache.increment(key, 'sold') },
  'large sets': { write: (cache, key, i) => cache.addToSet(`set ${i % 100}`, 'all', [key]) }
}

/** An earlier node that was freed between two looks at the heap would count. */
const kept = new Set<ColdNode>()

// Many shards: V8's compiler may keep the last one or two for a moment.
for (const [name, { shards = 64, indexes = {}, write }] of Object.entries(LOADS)) {
  test.serial(`the account of ${name} is within a quarter of the heap (SPEC S17)`, async t => {
    const config = { caches: { items: { shards, replicas: 1, indexes } } }
    const node = await ColdNode.open({
      dataDir: temporaryFolder(t),
      shards,
      records: 0,
      budgetBytes: 1e9,
      config
    })
    kept.add(node)
    t.teardown(() => node.node.close())
    for (let from = 0; from < RECORDS; from += AT_ONCE) {
      const some = Array.from({ length: AT_ONCE }, (_, i) => from + i)
      await Promise.all(some.flatMap(i => write(node.cache, itemKey(i), i)))
    }
    await node.spillAll() // the buffers of the writes go with it
    await node.hydrateAll()
    for (const { shard } of node.shards.residents()) node.shards.indexes.of(shard)?.refresh()
    await waitFor(() => node.shards.cold.spills.isIdle, 'the shards to be weighed')
    const [full, { bytes }] = [heapUsed(), node.residency]
    await node.spillAll()
    const ratio = (bytes - node.residency.bytes) / (full - heapUsed())
    t.log(
      `${ratio.toFixed(2)}: ${Math.round((bytes - node.residency.bytes) / RECORDS)} bytes a write`
    )
    t.true(ratio > 0.75 && ratio < 1.25)
  })
}
