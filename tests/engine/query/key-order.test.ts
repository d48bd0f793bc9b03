import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import { LargeMap } from '../../../engine/collections.js'
import { limitsWith } from '../../../engine/limits.js'
import { KeyOrder } from '../../../engine/query/key-order.js'
import { finish } from '../../../engine/time-slices.js'
import { assertProperty } from '../../support/properties.js'

const FEW = limitsWith({ maxItemsPerStep: 1, maxKeysPerPage: 4 })
const someKeys = fc.array(fc.nat(40).map(String), { size: 'medium' })

test('pages have each wanted key once, whatever changed between the steps (SPEC B12)', async t => {
  const property = fc.property(someKeys, someKeys, someKeys, (first, toggled, wanted) => {
    const index = new LargeMap<string, number>(3)
    for (const key of first) index.set(key, 0)
    const order = new KeyOrder(index, FEW)
    for (const key of toggled) {
      order.filling().next()
      if (index.has(key)) index.delete(key)
      else index.set(key, 0)
      order.changed(key, index.has(key))
    }
    finish(order.filling())
    const found: string[] = []
    let after: string | null = null
    do {
      const { keys, next, looked } = order.page(after, 2, key => wanted.includes(key))
      assert(looked <= 4 && keys.length <= 2)
      found.push(...keys)
      after = next
    } while (after !== null)
    assert.deepEqual(found, [...index.keys()].filter(key => wanted.includes(key)).sort())
  })
  await assertProperty(t, 'tests/engine/query/key-order.test.ts', property, 200)
})
