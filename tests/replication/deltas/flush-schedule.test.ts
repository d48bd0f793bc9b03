/** When a cache is flushed: once for all that waits, later under load, and not after the end. */
import test from 'ava'
import { intervals } from '../../../engine/timing.js'
import { timeSlicerOf } from '../../../engine/time-slices.js'
import { FlushSchedule, FLUSH_PAUSE_FACTOR,
  MAX_SPREAD_FLUSH_MS } from '../../../replication/deltas/flush.js'
import { timingWith } from '../../support/timing.js'
import { VirtualTime } from '../../support/virtual-time.js'

/** `work` is called at each flush; it returns how long the flush takes. */
function scheduled (work: (flushes: FlushSchedule) => number = () => 0) {
  const time = new VirtualTime(1)
  const ports = time.ports('node')
  const flushedMs: number[] = []
  let tookMs = 0
  const clock = { ...ports.clock, monotonicMs: () => time.nowMs + tookMs }
  const flushes = new FlushSchedule(
    { ports: { ...ports, clock }, timing: timingWith({ flushIntervalMs: 5 }) },
    () => {
      flushedMs.push(time.nowMs)
      tookMs = 0
      tookMs = work(flushes)
      return true
    }
  )
  return { time, flushes, flushedMs }
}

test('after quiet, everything that waits is flushed at once', async t => {
  const { time, flushes, flushedMs } = scheduled()
  for (let i = 0; i < 3; i++) flushes.soon()
  await time.advance(100)
  t.deepEqual(flushedMs, [0])
  flushes.soon()
  flushes.now()
  await time.advance(100)
  t.deepEqual(flushedMs, [0, 100])
})

test('the longer a flush takes, the longer the next one is put off, within bounds', async t => {
  for (const tookMs of [0, 2, 1000]) {
    const { time, flushes, flushedMs } = scheduled(() => tookMs)
    flushes.soon()
    await time.advance(1)
    flushes.soon()
    await time.advance(1000)
    const rest = Math.min(intervals.maxFlushPauseMs, tookMs * FLUSH_PAUSE_FACTOR)
    t.deepEqual(flushedMs, [0, Math.max(5, rest)])
  }
})

test('a flush that is under way says so, and also when it fails it ends', t => {
  const seen: boolean[] = []
  const { flushes } = scheduled(mine => {
    seen.push(mine.running)
    throw new Error('planned')
  })
  t.throws(() => flushes.now(), { message: 'planned' })
  t.deepEqual([...seen, flushes.running], [true, false])
})

test('after the end nothing is flushed by itself', async t => {
  const { time, flushes, flushedMs } = scheduled()
  flushes.soon()
  flushes.close()
  flushes.soon()
  await time.advance(100)
  t.deepEqual(flushedMs, [])
})

test('a long flush gives way when the turn is over, and goes on in the next (SPEC B6)', async t => {
  const time = new VirtualTime(1)
  const ports = time.ports('node')
  let workedMs = 0
  const clock = { ...ports.clock, monotonicMs: () => time.nowMs + workedMs }
  const order: string[] = []
  let left = 25
  const flushes = new FlushSchedule(
    { ports: { ...ports, clock }, timing: timingWith({ flushIntervalMs: 5 }) },
    isOver => {
      order.push(`flush ${left}`)
      while (left > 0) {
        left--
        workedMs++
        if (left > 0 && isOver()) return false
      }
      return true
    }
  )
  flushes.soon()
  t.is(flushes.dueMs, 5)
  ports.timers.after(0, () => order.push('another timer'))
  await time.advance(5)
  t.deepEqual(order, ['flush 25', 'another timer', 'flush 20', 'flush 15', 'flush 10', 'flush 5'])
  t.is(flushes.dueMs, Infinity)
  left = 25
  flushes.now()
  t.deepEqual(order.slice(6), ['flush 25'], 'whole, for a caller that waits for it')
  flushes.soon()
  t.is(flushes.dueMs, clock.monotonicMs() + intervals.maxFlushPauseMs, 'all its turns count')
})

// Such a reader had used the turn up each time, and nothing was ever published.
test('a flush goes on beside reads that use every turn up (SPEC B6)', async t => {
  const time = new VirtualTime(1)
  const inner = time.ports('node')
  let workedMs = 0
  const clock = { ...inner.clock, monotonicMs: () => time.nowMs + workedMs }
  const ports = { ...inner, clock }
  const turns = timeSlicerOf(ports)
  const reader = async (): Promise<void> => {
    for (let turn = 0; turn < 6; turn++) {
      while (!turns.isOver()) workedMs++
      await turns.next()
    }
  }
  let left = 25
  const reading = reader()
  const flushes = new FlushSchedule(
    { ports, timing: timingWith({ flushIntervalMs: 5 }) },
    isOver => {
      while (left > 0) {
        left--
        workedMs++
        if (left > 0 && isOver()) return false
      }
      return true
    }
  )
  flushes.soon()
  await time.advance(5)
  await time.wait(reading)
  t.is(left, 0)
})

test('a flush of the program gives way, and ends although writes go on (SPEC B13)', async t => {
  const time = new VirtualTime(1)
  const ports = time.ports('node')
  let [workedMs, parts] = [0, 0]
  const clock = { ...ports.clock, monotonicMs: () => time.nowMs + workedMs }
  const flushes = new FlushSchedule(
    { ports: { ...ports, clock }, timing: timingWith({}) },
    isOver => {
      workedMs += MAX_SPREAD_FLUSH_MS / 10
      parts++
      return !isOver()
    }
  )
  const rest = flushes.inSlices()
  t.is(parts, 1)
  await time.wait(Promise.resolve(rest))
  t.is(flushes.dueMs, Infinity)
})
