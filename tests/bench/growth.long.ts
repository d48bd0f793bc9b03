/** The benchmark of growth runs, and judges its curves. No speed is asserted. */
import test from 'ava'
import { judgeCurve } from '../../bench/growth/curve.js'
import { runGrowth } from '../../bench/growth/growth.js'

test('each bound of each curve gets a figure', async t => {
  const { targets } = await runGrowth(true, '')
  t.deepEqual(targets.filter(({ value }) => !Number.isFinite(value)), [])
})

test('a bound is missed at any size, and by a cost that was not measured', t => {
  const curve = { name: 'c', sizes: [1, 100], most: { a: 100, b: 3, c: 9 }, mostRatio: { a: 99 } }
  const { series, targets } = judgeCurve(curve, [{ a: 1, b: 4 }, { a: 100, b: 0.04 }])
  t.deepEqual(series.map(({ slope }) => slope.toFixed(2)), ['1.00', '-1.00'])
  t.deepEqual(targets.map(({ pass }) => pass), [true, false, false, false])
})
