/** Calls at the bounds, through restarts and a new replica. */
import test, { type ExecutionContext } from 'ava'
import { hash53 } from '../../../engine/base/hash.js'
import { asError } from '../../../engine/base/thrown.js'
import type { Value } from '../../../engine/base/values.js'
import { MillpondError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { openNode } from '../../../index.js'
import { SimRandom } from '../../../verification/sim/random.js'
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

test('random calls of all kinds at their bounds are read back (SPEC B8)', async t => {
  const seed = pickSeed()
  const cluster = await startCluster(t, ['a'], { ...ONE_SHARD, seed })
  const random = new SimRandom(seed)
  const cache = await cluster.client('w')
  const near = (most: number): number => most - random.pick([0, 0, 0, 1, 20, -1])
  const text = (mark: string | number, bytes: number): string => {
    const [char, left] = [random.pick(['x', 'é', '€', '😀']), bytes - String(mark).length]
    const size = Buffer.byteLength(char)
    return `${mark}${char.repeat(Math.floor(left / size))}${'x'.repeat(left % size)}`
  }
  const nested = (depth: number): Value => depth === 0 ? new Uint8Array(9) : [nested(depth - 1)]
  const many = <T>(most: number, make: (i: number) => T): T[] =>
    Array.from({ length: near(most) }, (_, i) => make(i))
  const elements = (): string[] =>
    many(limits.maxClaimsPerEntry, i => String(i).padEnd(limits.maxElementLength, '€'))
  const nameOf = (mark: string | number): string => text(mark, limits.maxFieldNameBytes)
  const [set, most] = [nameOf('set'), Number.MAX_SAFE_INTEGER]
  const calls: Array<(key: string) => Promise<unknown>> = [
    key => cache.replace(key, { deep: nested(limits.maxValueDepth - random.int(0, 3)) }),
    key => cache.put(key, { text: text('', limits.maxEntryBytes - random.int(0, 8000)) }),
    key => cache.unset(key, many(limits.maxFieldsPerWrite, nameOf)),
    key => cache.addToSet(key, set, elements()),
    key => cache.removeFromSet(key, set, elements()),
    key => cache.increment(key, nameOf('n'), most, { id: String(random.uint32()) }),
    key => cache.raiseTo(key, nameOf('max'), Number.MAX_VALUE),
    key => cache.lowerTo(key, nameOf('min'), -most),
    key => {
      const value = text('', limits.maxSequencedBytes - random.int(0, 2000))
      return cache.patch(key, { [nameOf('s')]: { value, sequence: most } })
    }
  ]
  const keys = Array.from({ length: 8 }, (_, i) => text(i, limits.maxKeyBytes))
  const taken = new Set<unknown>()
  for (let round = 0; round < 100 || (taken.size < calls.length && round < 1000); round++) {
    const call = random.pick(calls)
    try {
      await cluster.time.wait(call(random.pick(keys)))
      taken.add(call)
    } catch (error) {
      t.regex((error as MillpondError).code, /LIMIT_EXCEEDED|VALUE_REFUSED/)
    }
  }
  t.is(taken.size, calls.length)
  await assertReadBack(t, cluster)
})

test('event time 0 is a time like others, and nanoseconds are refused (SPEC E10)', async t => {
  const cluster = await startCluster(t, ['a'], ONE_SHARD)
  const [cache, { time }] = [await cluster.client('w'), cluster]
  for (const n of [1, 2]) await time.wait(cache.put('k', { n }, { at: 0 }))
  t.deepEqual(await time.wait(cache.get('k')), { n: 2 })
  await time.wait(cache.delete('k', { at: 0 }))
  t.is(await time.wait(cache.get('k')), undefined)
  t.throws(() => cache.put('k', { n: 3 }, { at: 1.7e18 }), { code: 'VERSION_IN_FUTURE' })
})

test('one commit has more shards than a request may name (SPEC C8, B8)', async t => {
  const cluster = await startCluster(t, ['a', 'b'], { shards: 30_000, groups: 1 })
  const cache = await cluster.client('w')
  const keys = Array.from({ length: 4800 }, (_, i) => `k${i}`)
  await cluster.time.wait(Promise.all(keys.map(key => cache.put(key, { n: 1 }, { ack: 2 }))))
  await cluster.time.wait((async () => {
    let left = keys.length
    for await (const batch of cache.consume({ group: 'g' })) {
      if ((left -= batch.changes.length) === 0) return await batch.commit()
    }
  })())
  const [listed] = await cluster.time.wait(cache.consumerGroups())
  const written = new Set(keys.map(key => cache.shardOf(key))).size
  t.true(written > limits.maxItemsPerRequest && (listed?.shards ?? 0) >= written)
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
  // More shards are due for a fold than the last flush folds: no timer may go on with the others.
  const [caches, text] = [{ c: { shards: 64 } }, 'x'.repeat(500)]
  const config = { cluster: 'c', name: 'a', caches, dataDir: temporaryFolder(t) }
  const node = await openNode(config)
  await node.whenReady()
  for (let i = 0; i < 10_000; i++) void node.cache('c').put(`k${i}`, { i, text })
  await node.close()
  const again = await openNode(config)
  t.teardown(() => again.close())
  t.is(again.status().caches['c']?.records, 10_000)
})
