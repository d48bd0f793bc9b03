/** The benchmark of the whole way runs, and its consumers wait for all. No speed is asserted. */
import test from 'ava'
import { Arrivals, putsOf } from '../../bench/pipeline/events.js'
import { runPipeline } from '../../bench/pipeline/pipeline.js'

test('a consumer has arrived only with the last put of each key and feed', async t => {
  const load = { puts: 12, live: 4, feeds: 2, shapes: 2 }
  const arrivals = new Arrivals(load)
  const states = []
  for (const [, fields] of putsOf(load)) {
    arrivals.take(fields)
    arrivals.take(fields)
    states.push(await Promise.race([arrivals.whole, Promise.resolve('lacking')]))
  }
  t.is(states.lastIndexOf('lacking'), 10)
})

test('the first load is measured beside JetStream', async t => {
  const { figures } = await runPipeline({ quick: true, only: 'first load', plain: true })
  t.deepEqual(figures.map(({ perSecond = 0 }) => perSecond > 0), [true, true])
})

test.serial('a rebalance of real members is measured', async t => {
  const { figures } = await runPipeline({ quick: true, only: 'rebalance, 64 ', plain: true })
  t.deepEqual(figures.map(({ p50Ms = 0 }) => p50Ms > 0), [true])
})

test.serial('lookups are measured beside Redis, and so is a Source', async t => {
  const { figures } = await runPipeline({ quick: true, only: 'connector', plain: true })
  t.deepEqual(figures.map(({ perSecond = 0 }) => perSecond > 0), [true, true, true, true, true])
})
