import test from 'ava'
import { CallLog } from '../../../verification/chaos/oracle.js'
import { ConsumerCopy } from '../../../verification/chaos/load.js'

const put = (key: string, shard: number, state: number) => ({
  key,
  shard,
  deleted: false,
  fields: { state }
})

test('a record that was lost is right in the copy only after a reset (SPEC C2, C12)', t => {
  const copy = new ConsumerCopy(new CallLog(() => 0))
  copy.take({ resets: [], changes: [put('r1', 1, 0)] })
  copy.take({ resets: [2], changes: [] })
  t.deepEqual(copy.wrong(['r1'], new Map()), ['r1 (delivered 0, is absent)'])
  copy.take({ resets: [1], changes: [] })
  t.deepEqual(copy.wrong(['r1'], new Map()), [])
})

test('a record that is still there has to come again after a reset (SPEC C1)', t => {
  const copy = new ConsumerCopy(new CallLog(() => 0))
  const records = new Map([['r1', { state: 3 }], ['r2', { state: 3 }]])
  copy.take({ resets: [], changes: [put('r1', 1, 3), put('r2', 1, 3)] })
  copy.take({ resets: [1], changes: [put('r2', 1, 3)] })
  t.deepEqual(copy.wrong(records.keys(), records), ['r1 (delivered absent, is 3)'])
})

test('a record may go back only with its own shard, or for another consumer (SPEC C2)', t => {
  const copy = new ConsumerCopy(new CallLog(() => 0))
  copy.take({ resets: [], changes: [put('r1', 1, 5)] })
  t.deepEqual(copy.take({ resets: [2], changes: [put('r1', 1, 4)] }), ['r1 went back from 5 to 4'])
  t.deepEqual(copy.take({ resets: [1], changes: [put('r1', 1, 3)] }), [])
  copy.restart()
  t.deepEqual(copy.take({ resets: [], changes: [put('r1', 1, 2)] }), [])
})

test('a deleted state does not come back, and a delete is not an empty record', t => {
  const log = new CallLog(() => 7)
  const copy = new ConsumerCopy(log)
  for (const what of ['shown 0', 'shown 1', 'shown 4, deleted', 'put 5', 'shown 2']) {
    log.note('r0', what)
  }
  const gone = (key: string) => ({ ...put(key, 1, 0), deleted: true })
  const changes = [put('r0', 1, 1), gone('r0'), gone('r0'), put('r0', 1, 2), put('r0', 1, 5), {
    ...put('r2', 1, 4),
    fields: {}
  }, gone('r3'), put('r4', 1, 4)]
  t.deepEqual(copy.take({ resets: [], changes }), [
    'r0 went back from 4 to 2\n    7 r0 shown 1\n    7 r0 shown 4, deleted\n    7 r0 shown 2',
    'r2 was delivered as {}',
    'r3 was delivered as deleted',
    'r4 was delivered as {"state":4}'
  ])
})

test('counters, sets and records that are written once have to be shown too (SPEC C1)', t => {
  const copy = new ConsumerCopy(new CallLog(() => 0))
  const records = new Map([['c1', { n: 3 }], ['c2', { n: 3 }], ['kept1', { n: 1 }]])
  const changes = Object.entries({ c1: 3, c2: 2, d1: 7 })
    .map(([key, n]) => ({ key, shard: 1, deleted: false, fields: { n } }))
  t.deepEqual(copy.take({ resets: [], changes }), [])
  t.deepEqual(copy.wrong([...records.keys(), 'd1', 'd2'], records), [
    'c2 (delivered {"n":2}, is {"n":3})',
    'kept1 (delivered absent, is {"n":1})',
    'd1 (delivered {"n":7}, is absent)'
  ])
})
