/** A Source into a Sink copies a cache (SPEC K11). */
import { pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import { Sink, Source, type SourceOptions } from '../../../connectors/index.js'
import { openNode } from '../../../index.js'

async function open (t: ExecutionContext) {
  const node = await openNode({ cluster: 'c', caches: { a: { shards: 2 }, b: { shards: 3 } } })
  t.teardown(() => node.close())
  const [a, b] = [node.cache('a'), node.cache('b')]
  const copy = (options: Partial<SourceOptions> = {}) =>
    pipeline(new Source(a, { group: 'copy', stopWhenIdleMs: 50, ...options }), new Sink(b))
  return { a, b, copy }
}

const AT = Date.UTC(2024, 2, 15)

for (const options of [{}, { filter: { changedOnly: true } }] as const) {
  test(`a copy follows puts, unsets and deletes, with ${JSON.stringify(options)}`, async t => {
    const { a, b, copy } = await open(t)
    const keys = ['plain', 'late', 'gone', 'counted']
    await a.putMany(keys.map(key => [key, { x: 1, y: Uint8Array.of(1) }]), { at: AT })
    await a.increment('counted', 'n', 2)
    await copy(options)
    t.deepEqual(await b.getMany(keys), await a.getMany(keys))
    await Promise.all([a.unset('plain', ['y']), a.put('late', { z: 1 }, { at: AT - 1 }),
      a.delete('gone'), a.increment('counted', 'n', 3)])
    await copy(options)
    t.deepEqual(await b.getMany(keys), await a.getMany(keys))
    t.deepEqual(await b.getMany(['plain', 'gone']), [{ x: 1 }, undefined])
  })
}

test('a copy keeps the event time of its record', async t => {
  const { a, b, copy } = await open(t)
  await a.put('k', { x: 1 }, { at: AT })
  await copy()
  await b.put('k', { x: 0 }, { at: AT - 1 })
  t.deepEqual(await b.get('k'), { x: 1 })
  await b.put('k', { x: 2 }, { at: AT + 1 })
  t.deepEqual(await b.get('k'), { x: 2 })
})

test('a copy follows a record whose version goes back or stays', async t => {
  const { b } = await open(t)
  const record = (version: number, fields?: object) => ({
    key: 'k',
    deleted: fields === undefined,
    fields: fields ?? {},
    changed: [],
    version: AT * 1000 + version
  })
  await pipeline([record(9, { x: 1, y: 1 }), record(5, { x: 2 })], new Sink(b))
  t.deepEqual(await b.get('k'), { x: 2 })
  await pipeline([record(9)], new Sink(b))
  t.is(await b.get('k'), undefined)
  await pipeline([record(9, { x: 3 })], new Sink(b))
  t.deepEqual(await b.get('k'), { x: 3 })
})
