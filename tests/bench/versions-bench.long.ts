/**
 * Two versions are compared by what their processes did in turn. Nothing here depends on how fast
 * the machine is.
 */
import test from 'ava'
import { PROGRAM, Solo } from '../../bench/engine/engine-rounds.js'
import { Comparison } from '../../bench/versions/comparison.js'

test('an engine beside itself shows no change', async t => {
  const comparison = new Comparison(PROGRAM)
  await comparison.measure(
    given => new Solo('millpond', 100, 100, 'shared', given),
    { warmUpRounds: 0, rounds: 1 },
    solo => solo.sizes(12),
    { 'encoded bytes': ({ encodedBytes }) => 1 / encodedBytes }
  )
  const [change, ...others] = comparison.changes()
  t.deepEqual(others, [])
  t.like(change, { what: 'encoded bytes', pass: true })
  // The same engine encodes the same writes in as many bytes, but for the distances of their times.
  t.true(Math.abs((change?.ratio ?? 0) - 1) < 0.05, `${change?.ratio}`)
})
