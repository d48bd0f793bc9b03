import test from 'ava'
import { placementTable, runPlacement } from '../../bench/placement/placement.js'

test('placement is even, and a join moves a bounded number of copies (SPEC R47, R48)', t => {
  const report = runPlacement(true)
  t.true(report.pass, placementTable(report))
  t.true(report.rows.every(({ mean }) => mean > 0.9))
})
