import test from 'ava'
import { frozenCopy } from '../../../engine/base/values.js'
import { detachedText } from '../../../engine/base/bytes.js'

test('a text of its own is the same text', t => {
  for (const text of ['', 'short', 'größer als dreizehn Zeichen', '🛒'.repeat(10)]) {
    t.is(detachedText(text), text)
  }
})

test('a value with texts of its own is the same value, frozen', t => {
  const value = { list: ['a text of some length', 1, null], bytes: Uint8Array.of(1), is: true }
  const owned = frozenCopy(value, detachedText)
  t.deepEqual(owned, value)
  t.true(Object.isFrozen(owned) && Object.isFrozen((owned as typeof value).list))
})
