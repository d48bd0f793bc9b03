/** The benchmark of regions runs, on two real nats-servers. No speed is asserted. */
import test from 'ava'
import { runRegions } from '../../bench/regions/regions.js'

test('each figure and each bound of the regions benchmark is measured (SPEC R59)', async t => {
  const { figures, targets } = await runRegions(true, '')
  t.deepEqual(Object.entries(figures).filter(([, value]) => !(value > 0)), [])
  t.deepEqual(targets.map(({ value }) => value > 0.5 && Number.isFinite(value)), [true, true])
})
