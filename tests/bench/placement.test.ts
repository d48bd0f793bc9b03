import test from 'ava'
import { placementTable, runPlacement } from '../../bench/placement/placement.js'

test('a join moves copies only to the new node, and its share in the mean (SPEC R47)', t => {
  const report = runPlacement(true)
  t.true(report.pass, placementTable(report))
  t.true(report.rows.every(({ mean }) => mean > 0.9))
})
