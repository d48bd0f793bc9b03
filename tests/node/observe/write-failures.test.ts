/** Failed writes in a turn that is over: a program may exit right after its close. */
import test from 'ava'
import { TimeSlicer } from '../../../engine/time-slices.js'
import { WriteFailures } from '../../../node/cache/pending-writes.js'
import { systemPorts } from '../../../node/system.js'

test('failures wait for the next turn, and never beyond a close (SPEC B5)', async t => {
  const turns = Object.assign(new TimeSlicer(systemPorts), { isOver: () => true })
  let told = ''
  const failures = new WriteFailures(turns, event => {
    if (event.type === 'write-failed') told += event.key
  })
  const fail = (key: string): void => failures.add('offers', key, new Error('refused'))
  fail('a')
  fail('b')
  t.is(told, '')
  await turns.next()
  t.is(told, 'ab')
  fail('c')
  failures.close()
  t.is(told, 'abc')
  fail('d')
  t.is(told, 'abcd')
  await turns.next()
  t.is(told, 'abcd')
})
