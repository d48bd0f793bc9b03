import test from 'ava'
import { limits } from '../../engine/limits.js'
import { runInSlices, TimeSlicer, timeSlicerOf, TURN_BUDGET_MS } from '../../engine/time-slices.js'
import type { Ports, Random } from '../../engine/ports.js'
import { VirtualTime } from '../support/virtual-time.js'

/** Ports whose clock goes on only as work says, and whose timers fire only when the loop turns. */
function loop () {
  const waiting: Array<() => void> = []
  let nowMs = 0
  const ports = {
    clock: { wallMs: () => nowMs, monotonicMs: () => nowMs },
    timers: {
      after: (_: number, fn: () => void) => {
        waiting.push(fn)
        return { cancel: () => {} }
      }
    }
  }
  return {
    ports,
    work: (ms: number) => {
      nowMs += ms
    },
    turn: () => {
      for (const fn of waiting.splice(0)) fn()
    },
    timers: () => waiting.length
  }
}

const settled = (): Promise<void> =>
  new Promise(resolve => {
    setImmediate(resolve)
  })

test('a time slice ends when its budget is used, and the next starts over (SPEC B6)', t => {
  const { ports, work, turn, timers } = loop()
  const turns = new TimeSlicer(ports)
  work(1000) // of others, before anything asked
  t.false(turns.isOver())
  work(TURN_BUDGET_MS - 1)
  t.false(turns.isOver())
  work(1)
  t.true(turns.isOver())
  t.is(timers(), 1, 'one timer for each turn, however often it is asked')
  turn()
  t.false(turns.isOver())
})

test('a time slice is over when a timer that must not be late is due (SPEC B6)', t => {
  const { ports, work } = loop()
  const turns = new TimeSlicer(ports)
  const dueMs = TURN_BUDGET_MS / 2
  t.false(turns.isOver(dueMs))
  work(dueMs)
  t.true(turns.isOver(dueMs))
  t.false(turns.isOver())
})

test('small chunks look at the clock now and then, and see that the time slice is over', t => {
  const { ports, work } = loop()
  const turns = new TimeSlicer(ports)
  const ask = () => Array.from({ length: 100 }, () => turns.isOverSampled()).filter(Boolean).length
  t.is(ask(), 0)
  work(TURN_BUDGET_MS)
  t.true(ask() > 0)
})

test('waiting callers continue in order, as many as fit into a time slice', async t => {
  const { ports, work, turn } = loop()
  const turns = new TimeSlicer(ports)
  const done: number[] = []
  const chunks = Array.from({ length: 5 }, (_, i) =>
    turns.run(() => {
      work(TURN_BUDGET_MS / 2)
      done.push(i)
    }))
  await settled()
  t.deepEqual(done, [0, 1])
  turn()
  await settled()
  t.deepEqual(done, [0, 1, 2, 3])
  turn()
  await Promise.all(chunks)
  t.deepEqual(done, [0, 1, 2, 3, 4])
})

/** The order in which six chunks that wait, and three of one work that goes ahead, are done. */
async function orderOf (aheadMs: number): Promise<string> {
  const { ports, work, turn } = loop()
  const turns = new TimeSlicer(ports)
  let order = ''
  const chunk = (name: string, ms: number) => (): void => {
    work(ms)
    order += name
  }
  const all = ['a', 'b', 'c', 'd', 'e', 'f'].map(name => turns.run(chunk(name, TURN_BUDGET_MS)))
  const ahead = async (): Promise<void> => {
    for (const name of ['1', '2', '3']) await turns.runWithPriority(chunk(name, aheadMs))
  }
  all.push(ahead())
  while (order.length < 9) {
    turn()
    await settled()
  }
  await Promise.all(all)
  return order
}

test('work that goes ahead waits for no whole queue with each chunk (SPEC B6)', async t => {
  t.is(await orderOf(1), 'a1b2c3def')
})

test('work that goes ahead and fills its turns leaves every other one to the queue', async t => {
  t.is(await orderOf(TURN_BUDGET_MS), 'a1b2c3def')
})

/**
 * The milliseconds that endless work gets in the time slice after each of these times of messages.
 */
async function sharesBeside (
  messagesMs: readonly number[],
  way: 'run' | 'runWithPriority',
  followUpMs = 0
) {
  const { ports, work, turn } = loop()
  const turns = new TimeSlicer(ports)
  const shares: number[] = []
  let doneMs = 0
  const chunk = (): void => {
    work(1)
    doneMs++
  }
  void (async () => {
    for (;;) {
      await turns[way](chunk)
      work(followUpMs)
    }
  })()
  await settled()
  for (const ms of messagesMs) {
    work(ms)
    doneMs = 0
    turn()
    await settled()
    shares.push(doneMs)
  }
  return shares
}

test('after a long turn work goes ahead for half as long, and only then (SPEC B6)', async t => {
  const messagesMs = [10, 120, 120, 5000, 10, 10]
  t.deepEqual(await sharesBeside(messagesMs, 'runWithPriority'), [5, 60, 60, 100, 5, 5])
  t.deepEqual(await sharesBeside(messagesMs, 'run'), [5, 5, 5, 5, 5, 5])
})

test('what follows from its own chunks earns work no credit (SPEC B6)', async t => {
  t.deepEqual(await sharesBeside([5000, 0, 0], 'runWithPriority', 9), [10, 1, 1])
})

test('many tiny steps do not each wait for a large step of other work (SPEC B6)', async t => {
  const { ports, work, turn } = loop()
  const steps = function* (count: number, ms: number) {
    for (let i = 0; i < count; i++) yield work(ms)
  }
  const run = (count: number, ms: number) =>
    runInSlices(steps(count, ms), { ports, limits }, { hasPriority: true })
  void run(100, 20)
  const tiny = { isDone: false }
  void run(64, 0.02).then(() => tiny.isDone = true)
  for (let turns = 0; turns < 5; turns++) {
    await settled()
    turn()
  }
  t.true(tiny.isDone)
})

test('all work of one event loop shares its turns', t => {
  const { ports } = loop()
  t.is(timeSlicerOf(ports), timeSlicerOf(ports))
  t.not(timeSlicerOf(ports), timeSlicerOf(loop().ports))
})

test('on simulated time timers fire between chunks of a long loop (SPEC B6)', async t => {
  const time = new VirtualTime(1)
  const ports = time.ports('a')
  let workMs = 0 // the loop works for so long beyond the simulated time
  const busy: Pick<Ports, 'clock' | 'timers'> & { readonly random?: Random } = {
    clock: { ...ports.clock, monotonicMs: () => time.nowMs + workMs },
    timers: ports.timers
  }
  const turns = timeSlicerOf(busy)
  let heartbeats = 0
  const heartbeat = (): void => {
    heartbeats++
    ports.timers.after(0, heartbeat)
  }
  heartbeat()
  const long = (async () => {
    for (let i = 0; i < 1000; i++) await turns.run(() => workMs++)
  })()
  await time.wait(long)
  t.true(heartbeats >= 1000 / TURN_BUDGET_MS - 1, `${heartbeats} beats`)
})

test('a small call that waits behind many goes on when half its time is up (SPEC K1)', async t => {
  const { ports, work, turn } = loop()
  const turns = new TimeSlicer(ports)
  const done: Array<number | 'urgent'> = []
  const call = async (name: number | 'urgent', timeoutMs: number): Promise<void> => {
    await turns.nextForCall(timeoutMs)
    work(TURN_BUDGET_MS / 8)
    done.push(name)
  }
  const calls = Array.from({ length: 800 }, (_, i) => call(i, Infinity))
  calls.push(call('urgent', 10 * TURN_BUDGET_MS))
  while (done.length < calls.length) {
    turn()
    await settled()
  }
  t.true(done.indexOf('urgent') < 100, `${done.indexOf('urgent')} went on before`)
  t.deepEqual(done.filter(name => name !== 'urgent'), [...Array.from({ length: 800 }).keys()])
})
