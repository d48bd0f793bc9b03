/** Arguments that a call goes by after it has returned: their caller may change them meanwhile. */
import test, { type ExecutionContext } from 'ava'
import { connect, createNetwork, openNode, type Cache } from '../../../index.js'

async function openCaches (t: ExecutionContext): Promise<Cache[]> {
  const network = createNetwork()
  const caches = { c: { shards: 4, replicas: 1, indexes: { country: 'equality' } } } as const
  const node = await openNode({ cluster: 'kept', name: 'a', caches }, { network })
  t.teardown(() => node.close())
  const client = await connect({ cluster: 'kept' }, { network })
  t.teardown(() => client.close())
  return [node.cache('c'), client.cache('c')]
}

test('a query finds what was asked for when it was called (SPEC E20)', async t => {
  for (const cache of await openCaches(t)) {
    const countries = ['France', 'Italy', 'Spain']
    for (const country of countries) {
      await Promise.all(
        Array.from({ length: 8 }, (_, i) => cache.put(`${country}${i}`, { country }))
      )
    }
    const where = { country: { in: ['France'] } }
    const found = cache.query(where)
    where.country.in = ['Spain', 'Italy']
    const keys: string[] = []
    for await (const { key } of found) keys.push(key)
    t.is(keys.length, 8)
    t.true(keys.every(key => key.startsWith('France')))
  }
})

test('an update is timestamped as it was called (SPEC E3)', async t => {
  for (const cache of await openCaches(t)) {
    const options = { at: new Date(2000) }
    const updated = cache.update('k', () => ({ n: 2 }), options)
    options.at.setTime(3000)
    await updated
    await cache.put('k', { n: 2.5 }, { at: 2500 })
    t.deepEqual(await cache.get('k'), { n: 2.5 })
  }
})

test('options that are inherited count like others (SPEC B3)', async t => {
  for (const cache of await openCaches(t)) {
    const options = Object.create({ ack: 99 }) as object
    const parts = { n: { value: 1 }, m: { sequence: 1, value: 2 } }
    t.throws(() => cache.patch('k', parts, options), { code: 'CONFIG_INVALID' })
  }
})

test('no part of a record that was read can be changed (SPEC E25)', async t => {
  for (const cache of await openCaches(t)) {
    await cache.put('k', { list: [1, { x: 1 }] })
    for (const record of [await cache.get('k'), (await cache.getMany(['k']))[0]]) {
      const { list } = record as { readonly list: readonly [number, object] }
      t.true(Object.isFrozen(list) && Object.isFrozen(list[1]))
    }
  }
})
