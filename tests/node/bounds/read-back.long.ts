/** Calls at the bounds, through restarts and a new replica. */
import test, { type ExecutionContext } from 'ava'
import { hash53 } from '../../../engine/base/hash.js'
import { asError } from '../../../engine/base/thrown.js'
import { MillpondError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { openNode } from '../../../index.js'
import { SimRandom } from '../../../sim/random.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { startCluster, type Cluster } from '../../support/cluster.js'
import { pickSeed } from '../../support/ports.js'

const ONE_SHARD = { shards: 1, groups: 1, replicas: 2 }
const DURABLE = { ack: 'durable' } as const

/** Node a starts again twice, a new node takes over from it, and starts again too. */
async function assertReadBack (t: ExecutionContext, cluster: Cluster): Promise<void> {
  const { time } = cluster
  // A difference of megabytes could not be read.
  const digestsAt = async (name: string): Promise<string[]> =>
    [...await cluster.scan(cluster.cache(name))].flatMap(([key, fields]) =>
      Object.entries(fields).map(field => `${key.slice(0, 9)} ${hash53(JSON.stringify(field))}`)
    ).sort()
  const before = await digestsAt('a')
  const start = async (name: string): Promise<void> =>
    await time.wait((await cluster.startNode(name)).whenReady(), `${name} to be ready`, 60_000)
  for (let life = 0; life < 2; life++) {
    await cluster.close('a')
    await start('a')
  }
  await start('b')
  await time.wait(cluster.cache('a').delete('other', { ack: 2 }))
  await cluster.close('a')
  await cluster.close('b')
  await start('b')
  t.deepEqual(await digestsAt('b'), before)
}

for (const [writers, elements] of [[2, 100], [limits.maxClaimsPerEntry + 1, 1]] as const) {
  test(`one call removes ${elements} elements of ${writers} writers (SPEC B8)`, async t => {
    const cluster = await startCluster(t, ['a'], ONE_SHARD)
    const { time } = cluster
    const all = Array.from({ length: elements }, (_, i) => String(i).padEnd(256, '€'))
    await time.wait(cluster.cache('a').put('k', { stays: true }))
    for (let writer = 0; writer < writers; writer++) {
      await time.wait((await cluster.client('w')).addToSet('k', 'tags', all, DURABLE))
      await cluster.close('w')
    }
    await time.wait(cluster.cache('a').removeFromSet('k', 'tags', all, DURABLE))
    t.deepEqual(await time.wait(cluster.cache('a').get('k')), { stays: true })
    await assertReadBack(t, cluster)
  })
}

test('the largest put or patch that is accepted is read back (SPEC B8)', async t => {
  const seed = pickSeed()
  const cluster = await startCluster(t, ['a'], { ...ONE_SHARD, seed })
  const random = new SimRandom(seed)
  const cache = await cluster.client('w')
  const upTo = (most: number): number => random.int(0, 1) === 0 ? most : random.int(1, most)
  for (let round = 0; round < 12; round++) {
    const key = `${round} `.padEnd(upTo(limits.maxKeyBytes), 'k')
    const names = (mark: string, count: number): string[] =>
      Array.from({ length: count }, (_, i) => `${mark}${i} `.padEnd(upTo(limits.maxFieldNameBytes)))
    const count = upTo(limits.maxFieldsPerWrite) - 1
    const unset = Object.fromEntries(names('u', count).map(name => [name, {}]))
    const set = Object.fromEntries(names('s', count).map(name => [name, 2 ** 40]))
    const write = async (length: number): Promise<void> => {
      const [value, options] = ['x'.repeat(length), { ...DURABLE, at: 1000 + length }]
      await (round % 2 === 0
        ? cache.put(key, { ...set, text: value }, { ...options, ttlMs: 2 ** 42 })
        : cache.patch(key, { ...unset, text: { value } }, options))
    }
    let [taken, refused] = [0, limits.maxEntryBytes]
    while (refused - taken > 1) {
      const length = (taken + refused) >>> 1
      const error = await cluster.time.wait(write(length).catch((thrown: unknown) => thrown))
      if (error === undefined) taken = length
      else if (error instanceof MillpondError && error.code === 'LIMIT_EXCEEDED') refused = length
      else throw asError(error)
    }
    t.is(String((await cluster.time.wait(cache.get(key)))?.['text']).length, taken)
  }
  await assertReadBack(t, cluster)
})

test('a record grows to its bound, and is read in the smallest messages (SPEC B7)', async t => {
  const cluster = await startCluster(t, ['a'], { ...ONE_SHARD, maxMessageBytes: 65_536 })
  const { time } = cluster
  const cache = await cluster.client('w')
  const text = 'x'.repeat(250_000)
  const fields = Math.floor(limits.maxRecordBytes / text.length)
  for (let i = 0; i < fields; i++) await time.wait(cache.put('large', { [`f${i}`]: text }))
  await t.throwsAsync(time.wait(cache.put('large', { more: text })), {
    code: 'LIMIT_EXCEEDED',
    message: /record "large" would have more than/
  })
  await time.wait(cache.put('small', { n: 1 }))
  t.is(Object.keys(await time.wait(cache.get('large')) ?? {}).length, fields)
  const keys: string[] = []
  await time.wait((async () => {
    for await (const { changes } of cache.consume({ group: 'g', stopWhenIdleMs: 1000 })) {
      keys.push(...changes.map(({ key }) => key))
    }
  })())
  t.deepEqual(keys, ['large', 'small'])
  await assertReadBack(t, cluster)
})

test('a node that is closed behind 10,000 puts has them all (SPEC B8)', async t => {
  const config = { cluster: 'c', name: 'a', caches: { c: {} }, dataDir: temporaryFolder(t) }
  const node = await openNode(config)
  await node.whenReady()
  for (let i = 0; i < 10_000; i++) void node.cache('c').put(`k${i}`, { i })
  await node.close()
  const again = await openNode(config)
  t.teardown(() => again.close())
  t.is(again.status().caches['c']?.records, 10_000)
})
