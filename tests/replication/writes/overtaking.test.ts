/** The fate of a write that something newer has overtaken. */
import test from 'ava'
import { HybridClock } from '../../../engine/base/hlc.js'
import { TimeoutError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import type { Write } from '../../../engine/write/write.js'
import { OutgoingWrite } from '../../../replication/writes/outgoing-write.js'
import { Overtaking } from '../../../replication/writes/overtaking.js'
import { RecordClock } from '../../../replication/writes/record-clock.js'
import { WritesInDoubt } from '../../../replication/writes/passing.js'
import { NO_ROW, rowOf, fieldsIn } from '../../../engine/row/row.js'

const NOW_MS = 1_700_000_000_000
const NOW = NOW_MS * 1000

function world () {
  const clock = new HybridClock({ wallMs: () => NOW_MS, monotonicMs: () => 0 }, limits)
  const records = new RecordClock(clock, limits)
  const overtaking = new Overtaking(records, limits)
  let calls = 0
  const begin = (write: Partial<Write>): OutgoingWrite => {
    const version = write.version ?? records.next(write.key ?? 'k')
    const outgoing = new OutgoingWrite({
      onEnded: () => {},
      call: ++calls,
      group: 0,
      write: { key: 'k', version, stamp: version, row: rowOf({ a: 1 }), ...write },
      concern: 'buffered',
      timeoutMs: 1000,
      deadlineMs: 1000
    })
    overtaking.begun(outgoing)
    return outgoing
  }
  return { overtaking, begin, clock, records }
}

test('a write is dated anew, above what stands there', t => {
  const { overtaking, begin } = world()
  const outgoing = begin({ expires: 7 })
  const version = NOW + 5001
  t.deepEqual(overtaking.judge(outgoing, NOW + 5000), {
    step: 'send',
    write: { key: 'k', version, stamp: version, row: rowOf({ a: 1 }), expires: 7 }
  })
})

test('calls that come while a write waits are dated above what stands there', t => {
  const { overtaking, begin, records } = world()
  const first = begin({})
  begin({})
  t.is(overtaking.judge(first, NOW + 5000).step, 'wait')
  t.true(records.next('k') > NOW + 5000)
})

test('a removal of an element that others add all the time comes to an end', t => {
  const { overtaking, begin } = world()
  const operations = [{ kind: 'remove', field: 'tags', element: 'x' }] as const
  const outgoing = begin({ row: NO_ROW, operations })
  const steps = Array.from(
    { length: limits.maxTimesAnew + 1 },
    (_, i) => overtaking.judge(outgoing, NOW + 5000 + i).step
  )
  t.deepEqual(steps, [...Array<string>(limits.maxTimesAnew).fill('send'), 'send-as-it-is'])
})

test('a write whose own later one was taken first is sent as it is (SPEC T2)', t => {
  for (const isAnswered of [true, false]) {
    const { overtaking, begin } = world()
    const [first, later] = [begin({}), begin({})]
    if (isAnswered) overtaking.ended(later, true)
    t.is(overtaking.judge(first, later.write.version).step, 'send-as-it-is')
  }
})

test('a write waits for its own later ones, longer each time, to come after none of them', t => {
  const { overtaking, begin } = world()
  const [first, later] = [begin({}), begin({})]
  t.deepEqual([1, 2, 3].map(() => overtaking.judge(first, NOW + 9000)), [
    { step: 'wait', pauseMs: 10 },
    { step: 'wait', pauseMs: 20 },
    { step: 'wait', pauseMs: 40 }
  ])
  overtaking.ended(later, true)
  t.is(overtaking.judge(first, NOW + 9000).step, 'send-as-it-is')
})

test('a write whose own later one came to nothing is dated anew', t => {
  const { overtaking, begin } = world()
  const [first, later] = [begin({}), begin({})]
  overtaking.ended(later, false)
  t.is(overtaking.judge(first, NOW + 9000).step, 'send')
})

test('of a write that its own later one covers in part, the rest is dated anew (SPEC T2)', t => {
  const { overtaking, begin } = world()
  const [first, later] = [begin({ row: rowOf({ a: 1, b: 2 }) }),
    begin({ row: rowOf({ b: 3, c: 4 }) })]
  overtaking.ended(later, true)
  const judged = overtaking.judge(first, NOW + 9000)
  t.deepEqual(judged.step === 'send' ? fieldsIn(judged.write.row) : judged, { a: 1 })
})

// The unset was dated anew above an increment that was acknowledged, and ended it.
test('an unset waits for a later operation on its field, and then leaves it (SPEC T2)', t => {
  const { overtaking, begin } = world()
  const unset = begin({ row: rowOf({ n: undefined }) })
  const increment = begin({
    row: NO_ROW,
    operations: [{ kind: 'increment', field: 'n', by: 5 }]
  })
  t.is(overtaking.judge(unset, NOW + 9000).step, 'wait')
  overtaking.ended(increment, true)
  t.is(overtaking.judge(unset, NOW + 9000).step, 'send-as-it-is')
})

test('a later write of other fields, or of another record, is nothing to wait for', t => {
  const { overtaking, begin } = world()
  const first = begin({ row: rowOf({ a: 1 }) })
  begin({ row: rowOf({ b: 1 }) })
  begin({ key: 'other' })
  begin({ version: NOW + 3, stamp: NOW + 4 })
  t.is(overtaking.judge(first, NOW + 9000).step, 'send')
})

test('a delete that an own put followed is refused rather than undo that put', t => {
  const { overtaking, begin } = world()
  const [first, later] = [begin({ row: NO_ROW }), begin({})]
  t.is(overtaking.judge(first, NOW + 9000).step, 'wait')
  overtaking.ended(later, true)
  const judged = overtaking.judge(first, NOW + 9000)
  t.is(judged.step === 'refuse' ? judged.error.code : judged.step, 'OVERTAKEN')
  t.is(overtaking.judge(first, later.write.version).step, 'send-as-it-is')
})

test('a refused write names the date of what overtook it, ahead or behind', t => {
  for (const [above, date] of [[NOW + 9e6, '9 s ahead of'], [NOW - 2e6, '2 s behind']] as const) {
    const { overtaking, begin } = world()
    const at = NOW - 5e6
    const [first, later] = [{ row: NO_ROW }, {}].map(write =>
      begin({ ...write, version: at, stamp: at })
    ) as [OutgoingWrite, OutgoingWrite]
    overtaking.ended(later, true)
    const judged = overtaking.judge(first, above)
    t.is(
      judged.step === 'refuse' ? judged.error.message : judged.step,
      `"k": the write lost to a newer one, whose timestamp is ${date} the clock of this ` +
        'process. Read the record, and write again if you still need to'
    )
  }
})

test('a write of which a copy may stand is not brought back over a later one (SPEC T2)', t => {
  const { overtaking, begin } = world()
  const outgoing = begin({ version: NOW - 100_000, stamp: NOW - 100_000 })
  outgoing.triedHere(new Error('no answer'))
  t.is(overtaking.judge(outgoing, NOW - 1).step, 'send', 'it stood there before')
  t.is(overtaking.judge(outgoing, NOW).step, 'send-as-it-is', 'it may have seen the copy')
  const judged = overtaking.judge(outgoing, NOW + 9000)
  t.is(judged.step === 'refuse' ? judged.error.code : judged.step, 'OVERTAKEN')
})

test('a write that this node took itself counts as a later one', t => {
  const { overtaking, begin } = world()
  const first = begin({})
  overtaking.takenHere({ key: 'k', version: NOW + 5, stamp: NOW + 5, row: rowOf({ a: 2 }) })
  t.is(overtaking.judge(first, NOW + 5).step, 'send-as-it-is')
})

const ADD: Partial<Write> = {
  row: NO_ROW,
  operations: [{ kind: 'add', field: 'a', element: 1 }]
}

test('an operation that a reset overtook is dated anew, and stays the same one (SPEC E9)', t => {
  const { overtaking, begin } = world()
  const entered = { writer: 7, sequence: 3 }
  const outgoing = begin({ ...ADD, entered })
  t.deepEqual(overtaking.judge(outgoing, NOW + 5000), {
    step: 'send',
    write: { key: 'k', ...ADD, version: NOW + 5001, stamp: NOW + 5001, entered }
  })
})

test('an operation that its own later delete has overtaken is ended by it (SPEC E18)', t => {
  const { overtaking, begin } = world()
  const [operation, end] = [begin(ADD), begin({ row: NO_ROW })]
  t.is(overtaking.judge(operation, NOW + 9000).step, 'wait')
  t.is(overtaking.judge(operation, end.write.version).step, 'send-as-it-is')
})

test('a write waits for no later operation, which ends nothing', t => {
  const { overtaking, begin } = world()
  const put = begin({ row: rowOf({ b: 1 }) })
  const later = begin(ADD)
  overtaking.ended(later, true)
  t.is(overtaking.judge(put, NOW + 9000).step, 'send')
})

const unanswered = (outgoing: OutgoingWrite): void => {
  outgoing.failed(new TimeoutError('write', 1000), 0, { isLast: false })
}

// Such a write had been acknowledged without effect, where the other one came from a fast clock.
test('a write of which a copy may stand is no success where it may do nothing (SPEC T2)', t => {
  for (const write of [ADD, { row: NO_ROW }, { row: rowOf({ a: undefined }) }]) {
    const { overtaking, begin } = world()
    const outgoing = begin(write)
    unanswered(outgoing)
    const judged = overtaking.judge(outgoing, NOW)
    t.is(judged.step === 'refuse' ? judged.error.code : judged.step, 'OVERTAKEN')
  }
})

test('a delete that was lost on its way ends well where its own later put stands', t => {
  const { overtaking, begin } = world()
  const [end, put] = [begin({ row: NO_ROW }), begin({})]
  unanswered(end)
  overtaking.ended(put, true)
  t.is(overtaking.judge(end, put.write.version).step, 'send-as-it-is')
})

test('a write that was taken here before it is sent is not dated above what has seen it', t => {
  const { overtaking, begin } = world()
  const outgoing = begin({ version: NOW - 5000, stamp: NOW - 5000 })
  overtaking.ended(outgoing, false)
  outgoing.triedHere(new Error('the store failed'))
  overtaking.begun(outgoing)
  t.is(overtaking.judge(outgoing, NOW - 100).step, 'send-as-it-is')
})

test('an operation that comes after its own later delete is ended by it (SPEC T2, E18)', t => {
  for (const above of ['version', 'stamp'] as const) {
    const { overtaking, begin } = world()
    const operation = begin({
      row: NO_ROW,
      operations: [{ kind: 'increment', field: 'n', by: 1 }]
    })
    const event = { version: NOW + 50, stamp: operation.write.stamp + 100 }
    overtaking.ended(begin({ row: NO_ROW, ...event }), true)
    t.is(overtaking.judge(operation, event[above]).step, 'send-as-it-is')
  }
})

test('a put that is known to lose is not acknowledged after a lost message (SPEC T2)', t => {
  const { overtaking, begin, clock } = world()
  const first = begin({})
  begin({})
  t.is(overtaking.judge(first, NOW + 5000).step, 'wait')
  first.failed(new TimeoutError('a write', 1), 0, { isLast: false })
  clock.now = () => NOW + 9000
  t.is(overtaking.judge(first, NOW + 5000).step, 'refuse')
})

test('a delete that was passed waits for a later one, which does its work (SPEC T2)', t => {
  const { overtaking, begin } = world()
  const [first, put, second] = [begin({ row: NO_ROW }), begin({}), begin({ row: NO_ROW })]
  const judged = (): string => overtaking.judge(first, put.write.version, [7]).step
  overtaking.ended(put, true)
  t.is(judged(), 'wait')
  overtaking.ended(second, true)
  t.is(judged(), 'send-as-it-is')
})

test('a put without an answer waits for later ones that may stand above it (SPEC T2)', t => {
  const { overtaking, begin } = world()
  const first = begin({ row: rowOf({ a: 1, b: 1 }) })
  const [a, b] = [begin({}), begin({ row: rowOf({ b: 2 }) })]
  first.triedHere(new Error('no answer'))
  t.is(overtaking.judge(first, b.write.version).step, 'wait')
  overtaking.ended(a, true)
  t.is(overtaking.judge(first, b.write.version).step, 'send-as-it-is')
})

test('puts that will all be refused do not wait for each other until they time out', t => {
  const { overtaking, begin } = world()
  const first = begin({})
  begin({})
  const { version } = begin({ row: rowOf({ b: 2 }) }).write
  first.triedHere(new Error('no answer'))
  t.is(overtaking.judge(first, NOW + 9000).step, 'refuse')
  for (let i = 0; i < limits.maxWaitsBeforeRefusal; i++) {
    t.is(overtaking.judge(first, version).step, 'wait')
  }
  t.is(overtaking.judge(first, version).step, 'refuse')
})

test('a later put of other fields does not pass for the write above a put (SPEC T2)', t => {
  const { overtaking, begin } = world()
  const first = begin({ version: NOW - 900 })
  overtaking.ended(first, false)
  overtaking.begun(first, NOW - 900)
  first.failed(new TimeoutError('a write', 1), 0, { isLast: false })
  overtaking.ended(begin({ row: rowOf({ b: 2 }) }), true)
  t.is(overtaking.judge(first, NOW - 500, [], 500).step, 'refuse')
})

test('a put does not leave below an earlier delete for a later one that may fail (SPEC T2)', t => {
  const { overtaking, begin } = world()
  const [first, put] = [begin({ row: NO_ROW }), begin({})]
  put.isKeptBack = true
  t.is(overtaking.judge(first, NOW + 5000).step, 'send')
  begin({ row: NO_ROW })
  overtaking.released(put)
  t.like(put.error, { code: 'OVERTAKEN', changed: 'no' })
})

test('a failed write that may stand refuses only earlier ones of its fields (SPEC T2)', t => {
  const { overtaking, begin } = world()
  const [same, other, failed] = [begin({}), begin({ row: rowOf({ b: 1 }) }), begin({})]
  failed.abandon(new TimeoutError('a write', 1))
  overtaking.ended(failed, false)
  const stepOf = (each: OutgoingWrite) => overtaking.judge(each, NOW + 5000).step
  t.deepEqual([stepOf(same), stepOf(other), stepOf(begin({}))], ['refuse', 'send', 'send'])
})

test('a put does not leave below an earlier delete that failed and may arrive (SPEC T2)', t => {
  const { overtaking, begin } = world()
  const [first, put] = [begin({ row: NO_ROW }), begin({})]
  put.isKeptBack = true
  overtaking.judge(first, NOW + 5_000_000)
  begin({ row: NO_ROW })
  first.abandon(new TimeoutError('a write', 1))
  overtaking.ended(first, false)
  overtaking.released(put)
  t.like(put.error, { code: 'OVERTAKEN', changed: 'no' })
  t.regex(String(put.error), /timestamp is 5 s ahead/)
})

test('failed writes are forgotten once no earlier call is on its way', t => {
  const { begin } = world()
  const failed = new WritesInDoubt()
  const writes = Array.from({ length: 1000 }, (_, i) => begin({ row: rowOf({ [`f${i}`]: 1 }) }))
  for (const each of writes) failed.add(each, each.call - 10)
  const known = writes.filter(({ write }) => failed.isAfter(write, 0))
  t.deepEqual(known.slice(-10), writes.slice(-10))
  t.true(known.length <= 22)
})
