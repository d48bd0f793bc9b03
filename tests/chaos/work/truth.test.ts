/** The oracle of the chaos suite finds each kind of mistake, and excuses none wrongly. */
import test from 'ava'
import type { Fields } from '../../../engine/base/values.js'
import { LoadOracle } from '../../../verification/chaos/oracle.js'

const judge = (truth: LoadOracle, records: Readonly<Record<string, Fields>>): string[] =>
  truth.check(new Map(Object.entries(records)))

test('a counter has every increment that was done, and none twice', t => {
  const truth = new LoadOracle()
  truth.added('c', 5, 'done')
  truth.added('c', 2, 'maybe')
  truth.added('c', 3, 'not')
  for (const n of [5, 7]) t.deepEqual(judge(truth, { c: { n } }), [])
  for (const n of [4, 8]) t.is(judge(truth, { c: { n } }).length, 1)
  t.is(judge(truth, {}).length, 1)
})

test('a record shows its last acknowledged state, or one that was tried later', t => {
  const truth = new LoadOracle()
  truth.reached('r', 2, 'done')
  truth.reached('r', 3, 'maybe')
  for (const state of [2, 3]) t.deepEqual(judge(truth, { r: { state } }), [])
  t.is(judge(truth, { r: { state: 1 } }).length, 1)
  t.is(judge(truth, {}).length, 1)
  truth.reached('r', 3, 'not')
  t.is(judge(truth, { r: { state: 3 } }).length, 1, 'its writer was told that nothing changed')
  truth.reached('r', 4, 'done') // a delete
  t.deepEqual(judge(truth, {}), [])
  t.is(judge(truth, { r: { state: 3 } }).length, 1)
})

test('an element that was added is there, and one that was removed does not come back', t => {
  const truth = new LoadOracle()
  truth.element('s', 'x', 'added', 'done', 0)
  truth.element('s', 'y', 'added', 'done', 0)
  truth.element('s', 'y', 'removed', 'done', 0)
  t.deepEqual(judge(truth, { s: { tags: ['x'] } }), [])
  t.is(judge(truth, { s: { tags: ['x', 'y'] } }).length, 1)
  t.is(judge(truth, { s: { tags: [] } }).length, 1)
})

test('a record that every reader has to find is a mistake where it is not there', t => {
  const truth = new LoadOracle()
  truth.keeps('k', { n: 1 })
  t.deepEqual(judge(truth, { k: { n: 1 } }), [])
  t.deepEqual(judge(truth, {}), ['k is gone'])
})

test('a fault is reported, repaired and over at times of its own', t => {
  const truth = new LoadOracle()
  truth.begins('node-killed')
  truth.note('kill a')
  truth.told('b', 'member-left')
  truth.note('start a', 'mend')
  truth.ends('node-killed')
  truth.told('c', 'drain-ended')
  const [span] = truth.spans
  t.deepEqual([span?.toldAs, truth.lateHandOvers], ['member-left at b', 1])
  const times = [span?.fromMs, span?.toldMs, span?.repairMs, span?.toMs].map(Number)
  t.deepEqual(times, times.toSorted((a, b) => a - b))
  truth.begins('node-slow')
  truth.ends('node-slow')
  t.is(truth.spans[1]?.repairMs, truth.spans[1]?.toMs, 'nothing had to be mended')
})

test('no number of changes excuses "not found" for a record that is never deleted', t => {
  const truth = new LoadOracle()
  for (const key of ['r0', 'r1']) truth.reached(key, 20, 'done')
  t.deepEqual(['r0', 'r1'].map(key => truth.isPossible(key, undefined, 0)), [true, false])
})

test('a wrong counter is told with its increments, and with no other lines', async t => {
  const truth = new LoadOracle()
  for (let call = 0; call < 20; call++) {
    truth.added('c', 1, await truth.write('c', '+1', 2, Promise.resolve()))
    truth.log.note('c', `shown ${call}`)
  }
  t.regex(
    judge(truth, {}).join(),
    /^c is 0, not 20 to 20\n +\(4 earlier lines\)(?:\n +\d+ c \+1 \(ack 2.*){16}$/
  )
})

test('a stale record is told with two writes, however long ago the first was', async t => {
  const truth = new LoadOracle()
  for (let state = 0; state < 100; state++) {
    truth.reached('r1', state, await truth.write('r1', `put ${state}`, 2, Promise.resolve()))
    truth.log.note('r1', `shown ${state}`)
  }
  t.regex(judge(truth, { r1: { state: 9 } }).join(), /^r1 is.*\n.* put 9 .*\n.* put 99 .*done$/)
  t.regex(judge(truth, {}).join(), /^r1 is.*\n.* put 99 .*done$/)
})

test('a counter that was deleted stays away, and one that counts is a whole number', t => {
  const truth = new LoadOracle()
  truth.added('c', 1, 'not')
  t.deepEqual(judge(truth, {}), [])
  for (const n of [0, 7]) t.is(judge(truth, { c: { n } }).length, 1)
  truth.added('c', 1, 'done')
  for (const n of [NaN, '1']) t.is(judge(truth, { c: { n } }).length, 1)
})

test('a set has no element twice, and none that nobody added', t => {
  const truth = new LoadOracle()
  truth.element('s', 'x', 'added', 'done', 0)
  for (const more of ['x', 'z']) t.is(judge(truth, { s: { tags: ['x', more] } }).length, 1)
})

test('an element that is added again after its removal is there', t => {
  const truth = new LoadOracle()
  for (const what of ['added', 'removed', 'added'] as const) {
    truth.element('s', 'x', what, 'done', 0)
  }
  t.deepEqual(judge(truth, { s: { tags: ['x'] } }), [])
  t.regex(judge(truth, {}).join(), /^s lacks x/)
})

test('a put that was read is not refused afterwards (SPEC K3)', t => {
  const truth = new LoadOracle()
  for (const state of [0, 1]) {
    truth.reached('r', state, 'maybe')
    truth.wasRead('r', { state: 0 })
    truth.reached('r', state, 'not')
  }
  t.deepEqual(truth.wrong, ['r was read as a refused put'])
})

test('a handler that throws in a node is a mistake', t => {
  const truth = new LoadOracle()
  for (const event of ['member-left', 'handler-failed']) truth.told('a', event)
  t.regex(truth.wrong.join(), /^a logged handler-failed at \d+$/)
})
