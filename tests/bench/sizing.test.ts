import test from 'ava'
import { fitCosts } from '../../bench/sizing/fitting.js'
import { leastSquares } from '../../bench/sizing/least-squares.js'
import { recordedObservations } from '../../bench/sizing/sizing.js'
import { extentOf, type NodeExtent, MEASURED_UP_TO, UNIT_COSTS } from '../../cli/commands/size.js'

const { simulated, real, check } = recordedObservations()
const fitOf = (sumOf: (a: number, b: number) => number): number[] =>
  leastSquares(
    ([[1, 0], [1, 5], [2, 1], [7, 3]] as const).map(([a, b]) => (
      { amounts: [a, b], observed: sumOf(a, b) + 4, explained: 4 }
    ))
  ).map(cost => Number(cost.toFixed(6)))

test('a fit finds the costs that made the observations, and none below 0', t => {
  t.deepEqual(fitOf((a, b) => 30 * a + 2 * b), [30, 2])
  t.is(fitOf((a, b) => 30 * a - 2 * b)[1], 0)
})

test('the unit costs of the product are the fit of the recorded observations (SPEC I15)', t => {
  t.deepEqual(UNIT_COSTS, fitCosts({ simulated, real }))
})

test('the model counts as measured as far as those observations go (SPEC I15)', t => {
  const extents = [...simulated, ...real].map(({ situation }) => extentOf(situation))
  for (const [name, most] of Object.entries(MEASURED_UP_TO)) {
    t.is(most, Math.round(Math.max(...extents.map(extent => extent[name as keyof NodeExtent]))))
  }
})

test('no checked cluster has the records of a fitted one', t => {
  const fitted = new Set(real.map(({ situation }) => situation.recordBytes))
  t.true(check.length > 0 && check.every(({ situation }) => !fitted.has(situation.recordBytes)))
})
