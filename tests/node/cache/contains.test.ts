/** Queries and filters on sets and arrays. */
import test, { type ExecutionContext } from 'ava'
import { connect, createNetwork, openNode, type Where } from '../../../index.js'

async function open (t: ExecutionContext) {
  const network = createNetwork()
  const indexes = { tags: 'equality', price: 'range', sizes: 'range' } as const
  const node = await openNode(
    { cluster: 'sets', caches: { c: { shards: 4, indexes } } },
    { network }
  )
  t.teardown(() => node.close())
  const client = await connect({ cluster: 'sets' }, { network })
  t.teardown(() => client.close())
  const cache = client.cache('c')
  await cache.addToSet('lamp', 'tags', ['red', 'new', 7])
  await cache.addToSet('lamp', 'rooms', ['hall'])
  await cache.addToSet('lamp', 'sizes', [1, 2])
  await cache.addToSet('mug', 'tags', ['red'])
  await cache.put('list', { tags: ['new', 'new', { red: 1 }, null] })
  await cache.put('text', { tags: 'red' })
  await cache.putMany([['lamp', { price: 3 }], ['mug', { price: 1 }]])
  const keys = async (where: Where): Promise<string[]> => {
    const found: string[] = []
    for await (const { key } of cache.query(where)) found.push(key)
    return found.sort()
  }
  const filtered = async (where: Where): Promise<string[]> => {
    const found: string[] = []
    const group = `g${groups++}`
    for await (const batch of cache.consume({ group, filter: { where }, stopWhenIdleMs: 100 })) {
      found.push(...batch.changes.filter(({ deleted }) => !deleted).map(({ key }) => key))
    }
    return found.sort()
  }
  let groups = 0
  return { node, cache, keys, filtered }
}

test('contains finds the elements of sets and arrays (SPEC E20)', async t => {
  const { cache, keys, filtered } = await open(t)
  t.deepEqual(await keys({ tags: { contains: 'red' } }), ['lamp', 'mug'])
  t.deepEqual(await keys({ tags: { contains: 'new' } }), ['lamp', 'list'])
  t.deepEqual(await keys({ tags: { contains: ['red', 'new'] } }), ['lamp'])
  t.deepEqual(await keys({ tags: { contains: '7' } }), [])
  t.deepEqual(await keys({ tags: { contains: 'red' }, price: { lt: 2 } }), ['mug'])
  t.deepEqual(await keys({ rooms: { contains: 'hall' }, price: { gt: 0 } }), ['lamp'])
  t.like((await cache.queryWithin({ tags: { contains: 7 } })).records, [{ key: 'lamp' }])
  t.deepEqual(await filtered({ tags: { contains: 'red' } }), ['lamp', 'mug'])
  await t.throwsAsync(keys({ sizes: { contains: 1 } }), {
    code: 'NOT_INDEXED',
    message: /equality index covers eq, in and contains/
  })

  await cache.removeFromSet('lamp', 'tags', 'red')
  await cache.delete('list')
  t.deepEqual(await keys({ tags: { contains: 'red' } }), ['mug'])
  t.deepEqual(await keys({ tags: { contains: 'new' } }), ['lamp'])
})

test('a comparison with a set is refused, also without a schema (SPEC E20)', async t => {
  const { cache, keys, filtered } = await open(t)
  const refusal = { code: 'QUERY_REFUSED', message: /is a set.*contains/ }
  await t.throwsAsync(keys({ tags: 'red' }), refusal)
  await t.throwsAsync(keys({ tags: { in: ['blue'] } }), refusal)
  await t.throwsAsync(keys({ sizes: { gt: 0 } }), refusal)
  await t.throwsAsync(keys({ price: 3, rooms: 'hall' }), refusal)
  await t.throwsAsync(cache.queryWithin({ tags: 'red' }), refusal)
  await t.throwsAsync(filtered({ tags: 'red' }), refusal)

  // An array in a register is one more type of value, and stops no query.
  await Promise.all(['lamp', 'mug'].map(key => cache.delete(key)))
  t.deepEqual(await keys({ tags: 'red' }), ['text'])
  t.deepEqual(await filtered({ tags: 'red' }), ['text'])
})

test('a condition that its declared field cannot meet is refused at once (SPEC E20)', async t => {
  const { node } = await open(t)
  node.cache('c', { tags: 'set', views: 'counter', best: 'min' })
  const cache = node.cache('c')
  const impossible: Where[] = [{ tags: 'red' }, { tags: { contains: null } }, {
    views: { contains: 1 }
  }, { views: '1' }, { best: { lt: 'a' } }]
  for (const where of impossible) {
    const calls = [
      () => cache.query(where),
      () => cache.queryWithin(where),
      () => cache.consume({ group: 'g', filter: { where } }),
      () => cache.handle({ group: 'g', filter: { where } }, () => {})
    ]
    for (const call of calls) t.throws(() => void call(), { code: 'QUERY_REFUSED' })
  }
})

test('operators that contradict each other are refused (SPEC E20)', async t => {
  const { cache } = await open(t)
  const contradictions = [{ gt: 2, lt: 1 }, { gte: 1, lt: 1 }, { eq: 1, in: [2] }, { eq: 1, gt: 1 },
    { contains: 1, eq: 1 }, { contains: [] }]
  for (const price of contradictions) {
    t.throws(() => cache.query({ price }), { code: 'QUERY_REFUSED' })
  }
})
