/** Silence is judged behind everything that has arrived. */
import test from 'ava'
import { intervals } from '../../../engine/timing.js'
import { Hearing } from '../../../replication/membership/hearing.js'
import { VirtualTime } from '../../support/virtual-time.js'

test('heartbeats that wait for their turn are read before silence is judged (R15)', async t => {
  const time = new VirtualTime(1)
  const { clock, timers } = time.ports('a')
  let spentMs = 0
  const order: string[] = []
  const hearing = new Hearing({
    onWake: () => {},
    transport: { flush: async () => {} },
    ports: { timers, clock: { ...clock, monotonicMs: () => clock.monotonicMs() + spentMs } },
    pace: () => ({ heartbeatMs: 500, failureTimeoutMs: 3000 }),
    maxWaiting: 3,
    onFailure: error => t.fail(String(error))
  })
  const hear = (name: string): void =>
    hearing.take(() => {
      order.push(name)
      spentMs += intervals.turnBudgetMs
    })
  for (const name of ['first', 'second', 'third']) hear(name)
  t.deepEqual(order, ['first'])
  hearing.caughtUp(100, hasAnswered => order.push(`judged, ${hasAnswered}`))
  await time.advance(10)
  t.deepEqual(order, ['first', 'second', 'third', 'judged, true'])
  for (const name of ['4', '5', '6', '7', '8']) hear(name)
  t.deepEqual(order.slice(4), ['4', '8'], 'beyond the bound nothing more waits (SPEC B1)')
})
