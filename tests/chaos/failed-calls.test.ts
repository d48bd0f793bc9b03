/** A code that no fault explains is told with the call that shows it. */
import test from 'ava'
import { FailedCalls } from '../../verification/chaos/findings.js'
import { LoadOracle } from '../../verification/chaos/oracle.js'
import { LimitError } from '../../engine/errors.js'

test('an unexpected code is told with its first call, and counted over all processes', async t => {
  const truth = new LoadOracle()
  await truth.write('r1', 'put 3', 2, Promise.reject(new LimitError('too large')))
  const ofLoadGenerator = new FailedCalls()
  for (const key of ['a', 'b']) ofLoadGenerator.note(`put ${key}`, new LimitError('too long'))
  truth.take({ done: 0, failed: ofLoadGenerator.all, p99Ms: 0, wrong: [] })
  t.regex(
    truth.failed.unexcused([]).join(),
    /^calls were refused as LIMIT_EXCEEDED, 3 in all\n +\d+ r1 put 3 \(ack 2, .*\): too large$/
  )
  t.deepEqual(
    [truth.calls, truth.failed.total, truth.failed.unexcused(['LIMIT_EXCEEDED'])],
    [3, 3, []]
  )
})
