/** Writes wait for those of their record that they must not pass, and not for long. */
import test from 'ava'
import { Deadlines } from '../../../engine/calls/deadlines.js'
import { intervals } from '../../../engine/timing.js'
import type { Write } from '../../../engine/write/write.js'
import { CallOrder } from '../../../replication/writes/call-order.js'
import { HybridClock } from '../../../engine/base/hlc.js'
import { limits } from '../../../engine/limits.js'
import { Overtaking } from '../../../replication/writes/overtaking.js'
import { RecordClock } from '../../../replication/writes/record-clock.js'
import { OutgoingWrite } from '../../../replication/writes/outgoing-write.js'
import { VirtualTime } from '../../support/virtual-time.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'

const PUT = { row: rowOf({ a: 1 }) }
const DELETE = { row: NO_ROW }
const ADD: Partial<Write> = { operations: [{ kind: 'add', field: 's', element: 'e' }] }
const UNSET = { row: rowOf({ n: undefined }) }
const INCREMENT = {
  row: NO_ROW,
  operations: [{ kind: 'increment', field: 'n', by: 1 }]
} as const

function world () {
  const time = new VirtualTime(1)
  const ports = time.ports('order')
  const clock = new HybridClock(ports.clock, limits)
  const overtaking = new Overtaking(new RecordClock(clock, limits), limits)
  const names = new Map<OutgoingWrite, string>()
  const sent: string[] = []
  const order = new CallOrder(
    new Deadlines(ports),
    overtaking,
    outgoing => sent.push(names.get(outgoing) ?? '')
  )
  const call = (name: string, write: Partial<Write>): () => void => {
    const stamp = clock.next()
    const outgoing = new OutgoingWrite({
      onEnded: () => {},
      call: names.size + 1,
      group: 0,
      write: { key: 'k', version: stamp, stamp, row: NO_ROW, ...write },
      concern: 'buffered',
      timeoutMs: 5000,
      deadlineMs: 5000
    })
    names.set(outgoing, name)
    overtaking.begun(outgoing)
    order.begun(outgoing)
    return () => {
      outgoing.answered(null, 0, { isLast: false, holders: 1 })
      overtaking.ended(outgoing, true)
      order.ended(outgoing)
    }
  }
  const named = (name: string) => [...names].find(([, its]) => its === name)?.[0] as OutgoingWrite
  const dateAnew = (name: string): void => {
    const judged = overtaking.judge(named(name), clock.next())
    if (judged.step === 'send') named(name).becomes(judged.write)
  }
  return { time, order, sent, call, named, dateAnew }
}

test('what was called after a reset is sent when that has ended (SPEC T2)', t => {
  const { sent, call } = world()
  call('put before', PUT)
  const endDelete = call('delete', DELETE)
  call('put', PUT)
  const endUnset = call('unset n', UNSET)
  call('of another record', { key: 'other', ...PUT })
  t.deepEqual(sent.splice(0), ['put before', 'delete', 'of another record'])
  endDelete()
  t.deepEqual(sent.splice(0), ['put', 'unset n'])
  call('put of another field', PUT)
  call('increment n', INCREMENT)
  call('unset n again', UNSET)
  t.deepEqual(sent.splice(0), ['put of another field'])
  endUnset()
  t.deepEqual(sent.splice(0), ['increment n', 'unset n again'])
})

// An add waited behind an increment, and its removal did not: it found nothing.
test('what was called after a write that waits, waits too (SPEC T2)', t => {
  const { sent, call } = world()
  const endUnset = call('unset n', UNSET)
  call('increment n', INCREMENT)
  call('add', ADD)
  call('event of the past', { ...PUT, version: 7 })
  call('removal', { operations: [{ kind: 'remove', field: 's', element: 'e' }] })
  t.deepEqual(sent.splice(0), ['unset n'])
  endUnset()
  t.deepEqual(sent, ['increment n', 'add', 'event of the past', 'removal'])
})

test('resets of the whole record do not wait for each other', t => {
  const { sent, call } = world()
  const ends = [call('1', DELETE), call('2', { row: rowOf({ a: 1 }), clears: true })]
  call('put', PUT)
  t.deepEqual(sent, ['1', '2'])
  for (const end of ends.reverse()) end()
  t.deepEqual(sent, ['1', '2', 'put'])
})

test('an event of the future has its place among the others, and one of the past needs none', t => {
  const { sent, call } = world()
  const end = call('put', PUT)
  call('event of the past', { ...PUT, version: 7 })
  const endEvent = call('event', { ...PUT, version: Number.MAX_SAFE_INTEGER })
  call('delete', DELETE)
  t.deepEqual(sent.splice(0), ['put', 'event of the past'])
  end()
  t.deepEqual(sent.splice(0), ['event'])
  endEvent()
  t.deepEqual(sent, ['delete'])
})

test('a write waits for a bounded time, and until the connection closes', async t => {
  const { time, order, sent, call } = world()
  call('delete', DELETE)
  const giveUp = call('given up', PUT)
  giveUp()
  call('put', PUT)
  await time.advance(1)
  call('later', PUT)
  await time.advance(intervals.maxKeptBackMs - 1)
  t.deepEqual(sent.splice(0), ['delete', 'put'])
  await time.advance(1)
  t.deepEqual(sent.splice(0), ['later'])
  call('last', PUT)
  t.deepEqual(order.close().map(({ write }) => write.row), [PUT.row])
  await time.advance(intervals.maxKeptBackMs)
  t.deepEqual(sent, [])
})

/** A put and a delete have waited for an event, and the put before that was dated above both. */
function behindDatedAnew () {
  const made = world()
  const endFirst = made.call('first', PUT)
  const endEvent = made.call('event', { row: rowOf({ b: 1 }), version: Number.MAX_SAFE_INTEGER })
  made.call('put', PUT)
  made.call('delete', DELETE)
  made.dateAnew('first')
  endEvent()
  return { ...made, endFirst }
}

test('a write before a delete waits for an earlier one that was dated above it (SPEC T2)', t => {
  const { sent, named, endFirst } = behindDatedAnew()
  t.deepEqual(sent.splice(0), ['first', 'event'])
  endFirst()
  t.deepEqual(sent, ['put', 'delete'])
  t.is(named('put').error, undefined)
})

test('a write before a delete is refused where that wait is too long (SPEC T2)', async t => {
  const { time, sent, named } = behindDatedAnew()
  await time.advance(intervals.maxKeptBackMs - 1)
  t.is(named('put').error, undefined)
  await time.advance(1)
  t.like(named('put').error, { code: 'OVERTAKEN', changed: 'no' })
  t.is(sent.at(-1), 'delete')
})
