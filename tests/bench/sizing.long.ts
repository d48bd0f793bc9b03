/** The benchmark of sizing runs. No speed is asserted. */
import test from 'ava'
import { runSizing, sizingTable } from '../../bench/sizing/sizing.js'

test('each part of the sizing benchmark measures, and each error is printed', async t => {
  const report = await runSizing(true, '')
  const { simulated, real, check } = report.observed
  const figures = [...simulated, ...real, ...check].flatMap(({ situation: _, ...measured }) =>
    Object.values(measured)
  )
  t.deepEqual(figures.filter(value => !(value > 0)), [])
  t.true(real.every(({ situation }) => situation.records <= 5000), 'they are of this run')
  t.is(sizingTable(report).match(/ -?\d+ %$/gm)?.length, 5)
})
