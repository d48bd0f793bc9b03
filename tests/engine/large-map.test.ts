import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import { LargeMap } from '../../engine/collections.js'
import { patch } from '../../verification/sim/patch.js'
import { assertProperty } from '../support/properties.js'

const FILE = 'tests/engine/large-map.test.ts'
/** A key, and its new value or null to delete it. */
const changes = fc.array(
  fc.tuple(fc.nat(20).map(String), fc.option(fc.nat(3), { freq: 2 })),
  { size: 'medium' }
)

function change (
  map: LargeMap<string, number> | Map<string, number>,
  key: string,
  value: number | null
) {
  if (value === null) map.delete(key)
  else map.set(key, value)
}

test('it holds what a Map holds, in whichever tables (SPEC B14)', async t => {
  const property = fc.property(changes, fc.integer({ min: 1, max: 6 }), (all, most) => {
    const [large, plain] = [new LargeMap<string, number>(most), new Map<string, number>()]
    for (const [key, value] of all) {
      for (const map of [large, plain]) change(map, key, value)
      assert.equal(large.size, plain.size)
      assert.deepEqual([large.get(key), large.has(key)], [plain.get(key), plain.has(key)])
    }
    assert.deepEqual(new Map(large), plain)
    assert.deepEqual([...large.keys()].sort(), [...plain.keys()].sort())
    assert.deepEqual([...large.values()], [...large].map(([, value]) => value))
  })
  await assertProperty(t, FILE, property, 200)
})

test('an iteration sees each key once that is there throughout (SPEC B14)', async t => {
  const property = fc.property(changes, changes, (before, meanwhile) => {
    const map = new LargeMap<string, number>(3)
    for (const [key, value] of before) change(map, key, value)
    const staying = [...map.keys()]
      .filter(key => !meanwhile.some(([other, value]) => other === key && value === null))
    const seen: string[] = []
    for (const key of map.keys()) {
      const next = meanwhile[seen.push(key) - 1]
      if (next !== undefined) change(map, ...next)
    }
    assert.deepEqual(seen.filter(key => staying.includes(key)), staying)
  })
  await assertProperty(t, FILE, property, 200)
})

test('no table has more keys than the first (SPEC B14)', t => {
  const tables = new Set<Map<unknown, unknown>>()
  const undo = patch(
    Map.prototype,
    'set',
    original =>
      function (this: Map<unknown, unknown>, key, value) {
        tables.add(this)
        return original.call(this, key, value)
      }
  )
  const map = new LargeMap<string, number>(200)
  for (let i = 0; i < 6400; i++) map.set(`item:${i}`, i)
  undo()
  t.is(Math.max(...[...tables].map(({ size }) => size)), 200)
})

test('null is a value like any other', t => {
  const map = new LargeMap<string, null>(1)
  for (const key of ['a', 'b']) map.set(key, null)
  t.deepEqual(['a', 'b', 'c'].map(key => map.get(key)), [null, null, undefined])
})
