/** The benchmark of all calls runs on real servers. No speed is asserted. */
import test from 'ava'
import { runCalls } from '../../bench/calls/calls.js'

test('each call is measured', async t => {
  const { rates } = await runCalls(true, '')
  t.true(['Sink', 'putMany, 16 clients'].every(name => name in rates))
  t.deepEqual(Object.entries(rates).filter(([, { perSecond }]) => !(perSecond > 0)), [])
})
