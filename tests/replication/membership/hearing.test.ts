/** Silence is judged behind everything that has arrived. */
import test from 'ava'
import { TURN_BUDGET_MS } from '../../../engine/time-slices.js'
import { HeartbeatQueue } from '../../../replication/membership/failure-detector.js'
import { VirtualTime } from '../../support/virtual-time.js'

test('heartbeats that wait for their turn are read before silence is judged (R15)', async t => {
  const time = new VirtualTime(1)
  const { clock, timers } = time.ports('a')
  let spentMs = 0
  const order: string[] = []
  const hearing = new HeartbeatQueue({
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
      spentMs += TURN_BUDGET_MS
    })
  for (const name of ['first', 'second', 'third']) hear(name)
  t.deepEqual(order, ['first'])
  hearing.caughtUp(100, hasAnswered => order.push(`judged, ${hasAnswered}`))
  await time.advance(10)
  t.deepEqual(order, ['first', 'second', 'third', 'judged, true'])
  for (const name of ['4', '5', '6', '7', '8']) hear(name)
  t.deepEqual(order.slice(4), ['4', '8'], 'beyond the bound nothing more waits (SPEC B1)')
})

test('a late answer of the network vouches for no heartbeat that is unread (R19)', async t => {
  const time = new VirtualTime(1)
  const { clock, timers } = time.ports('a')
  let spentMs = 0
  let answer = (): void => {}
  const hearing = new HeartbeatQueue({
    onWake: () => {},
    transport: {
      flush: () =>
        new Promise(resolve => {
          answer = resolve
        })
    },
    ports: {
      // Each turn takes 100 ms, so that the timeout ends while work waits.
      timers: { ...timers, after: (delayMs, call) => timers.after(Math.max(100, delayMs), call) },
      clock: { ...clock, monotonicMs: () => clock.monotonicMs() + spentMs }
    },
    pace: () => ({ heartbeatMs: 5000, failureTimeoutMs: 30_000 }), // nothing is overdue
    maxWaiting: 100,
    onFailure: error => t.fail(String(error))
  })
  let unread = 0
  const hear = (count: number): void => {
    for (let index = 0; index < count; index++) {
      unread++
      hearing.take(() => {
        unread--
        spentMs += TURN_BUDGET_MS
      })
    }
  }
  hear(20)
  const told = hearing.readAll(1500).then(hasAnswered => ({ hasAnswered, isRead: unread === 0 }))
  await time.advance(1600)
  hear(10)
  answer()
  await time.advance(2000)
  t.deepEqual(await told, { hasAnswered: false, isRead: false })
})

test('a process that stalls while it waits for the network asks again (R15)', async t => {
  for (const stops of [1, Infinity]) {
    const time = new VirtualTime(1)
    const { clock, timers } = time.ports('a')
    let flushes = 0
    const stoodMs = (): number => Math.min(flushes, stops) * 4000
    const hearing = new HeartbeatQueue({
      onWake: () => {},
      transport: { flush: () => ++flushes > stops ? Promise.resolve() : new Promise(() => {}) },
      ports: { timers, clock: { ...clock, monotonicMs: () => clock.monotonicMs() + stoodMs() } },
      pace: () => ({ heartbeatMs: 500, failureTimeoutMs: 3000 }),
      maxWaiting: 100,
      onFailure: error => t.fail(String(error))
    })
    const told: boolean[] = []
    hearing.caughtUp(500, hasAnswered => told.push(hasAnswered))
    await time.advance(10_000)
    t.deepEqual(told, [stops === 1], 'one that is always late judges in the end')
  }
})

test('a node with fewer turns than heartbeats does not fall ever further behind (B6)', async t => {
  const time = new VirtualTime(1)
  const { clock, timers } = time.ports('a')
  let spentMs = 0
  const hearing = new HeartbeatQueue({
    onWake: () => {},
    transport: { flush: async () => {} },
    ports: {
      timers: { ...timers, after: (delayMs, call) => timers.after(Math.max(300, delayMs), call) },
      clock: { ...clock, monotonicMs: () => clock.monotonicMs() + spentMs }
    },
    pace: () => ({ heartbeatMs: 500, failureTimeoutMs: 3000 }),
    maxWaiting: 1000,
    onFailure: error => t.fail(String(error))
  })
  const heard: number[] = []
  let isJudged = false
  for (let heartbeat = 0; heartbeat < 200; heartbeat++) {
    if (heartbeat === 180) hearing.caughtUp(1000, () => isJudged = true)
    hearing.take(() => {
      heard.push(heartbeat)
      spentMs += TURN_BUDGET_MS
    })
    await time.advance(100)
  }
  t.true(heard.length >= 190, `${heard.length} of 200`)
  t.deepEqual(heard, [...heard.keys()], 'each once, in their order')
  t.true(isJudged, 'silence is judged meanwhile')
})
