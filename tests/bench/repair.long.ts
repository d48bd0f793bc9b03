/** The benchmark of repair runs. No speed is asserted. */
import test from 'ava'
import { runRepair } from '../../bench/repair/repair.js'

test('each figure and each bound of the repair benchmark is measured', async t => {
  const { figures, targets } = await runRepair(true, '')
  t.deepEqual(Object.entries(figures).filter(([, value]) => !Number.isFinite(value)), [])
  t.deepEqual(targets.filter(({ value }) => !Number.isFinite(value)), [])
})
