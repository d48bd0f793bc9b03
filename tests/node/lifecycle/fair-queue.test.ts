import test from 'ava'
import { FairQueue } from '../../../node/lifecycle/node-server.js'
import { timeSlicerOf, TURN_BUDGET_MS } from '../../../engine/time-slices.js'
import { VirtualTime } from '../../support/virtual-time.js'

/** A queue whose turn is used up. */
function busy () {
  const time = new VirtualTime(1)
  const plain = time.ports('a')
  let workedMs = 0
  const ports = { ...plain, clock: { ...plain.clock, monotonicMs: () => time.nowMs + workedMs } }
  timeSlicerOf(ports).isOver()
  workedMs += TURN_BUDGET_MS
  const done: string[] = []
  const chunk = (name: string, tookMs = 1) => () => {
    workedMs += tookMs
    done.push(name)
  }
  return { time, queue: new FairQueue(ports), chunk, done }
}

test('processes take turns, however many requests each has sent (SPEC B11)', async t => {
  const { time, queue, chunk, done } = busy()
  await time.wait(Promise.all(Array.from('aaaabbc', name => queue.request(name, chunk(name)))))
  t.is(done.join(''), 'abcabaa')
})

test('writes and requests have half of the time each (SPEC B11)', async t => {
  const { time, queue, chunk, done } = busy()
  const requests = Array.from('abcd', name => queue.request(name, chunk(name, 3)))
  const writes = Array.from('1234567', name => queue.write(chunk(name)))
  await time.wait(Promise.all([...requests, ...writes]))
  t.is(done.join(''), '1a234b567cd')
})

test('the process that has most waiting is refused, and gets an error (SPEC B11)', async t => {
  const { time, queue, chunk, done } = busy()
  const [first, last] = [queue.request('a', chunk('1')), queue.request('a', chunk('2'))]
  t.deepEqual(Array.from('abb', name => queue.freeCapacityFor(name)), [false, true, false])
  t.like(await t.throwsAsync(last), { code: 'TOO_BUSY', changed: 'no', retryable: true })
  await time.wait(first)
  t.deepEqual(done, ['1'])
})
