/** The clocks and timers of a simulated process after a time in which it stalled. */
import test from 'ava'
import { SimRandom } from '../../../verification/sim/random.js'
import { MachineClock, SimProcess, START_MS,
  Scheduler } from '../../../verification/sim/world-time.js'

function processWhoseClockReadsTake (clockReadMs: number) {
  const scheduler = new Scheduler({ onEvent: () => {}, afterEvent: () => {} })
  const process = new SimProcess({
    machine: 'n1',
    starts: 1,
    scheduler,
    clock: new MachineClock(scheduler),
    random: new SimRandom(1),
    clockReadMs: () => clockReadMs,
    onRun: () => {}
  })
  return { scheduler, process }
}

/** The clocks when a timer of 100 ms fires whose process stalled from 40 ms to 1,040 ms. */
async function clocksAfter (how: 'pause' | 'suspend') {
  const { scheduler, process } = processWhoseClockReadsTake(0)
  const { clock } = process.ports
  const seen = process.sleep(100).then(() => ({
    wallMs: clock.wallMs() - START_MS,
    monotonicMs: clock.monotonicMs(),
    suspendedMs: clock.suspendedMs?.()
  }))
  scheduler.at(40, how, () => process[how](1000))
  await scheduler.run(() => false)
  return await seen
}

test('after a pause the timers that were due fire at once, and both clocks went on', async t => {
  t.deepEqual(await clocksAfter('pause'), { wallMs: 1040, monotonicMs: 1040, suspendedMs: 0 })
})

test('after a suspension a timer has the rest of its time: the wall clock went on', async t => {
  t.deepEqual(await clocksAfter('suspend'), { wallMs: 1100, monotonicMs: 100, suspendedMs: 1000 })
})

test('the monotonic clock does not go back where a long turn meets a suspension', async t => {
  const { scheduler, process } = processWhoseClockReadsTake(300)
  const { clock } = process.ports
  const beforeMs = clock.monotonicMs()
  scheduler.at(40, 'suspend', () => process.suspend(1000))
  const during = scheduler.sleep(500).then(() => clock.monotonicMs())
  await scheduler.run(() => false)
  t.is(await during, beforeMs)
})
