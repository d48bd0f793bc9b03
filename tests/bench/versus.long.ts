/** The headline benchmark runs on real servers. No speed is asserted. */
import test from 'ava'
import { runVersus } from '../../bench/versus/versus.js'

test('Millpond and Redis are measured on the same job', async t => {
  const { ratios, figures } = await runVersus(
    { quick: true, only: '', workload: 'catalogue', shards: 16, runs: 1 }
  )
  const { load, updates, delivered, firstRead, manyGets, p50Ms } = ratios
  t.true([load, updates, delivered, firstRead, manyGets, p50Ms].every(it => Number(it) > 0))
  t.true(Number(figures.stream?.delivered) > 0)
})
