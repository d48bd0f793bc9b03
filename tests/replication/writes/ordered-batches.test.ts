/** The batches in which writes leave, and their order. */
import test from 'ava'
import { OrderedBatches } from '../../../replication/writes/ordered-batches.js'
import type { OutgoingWrite } from '../../../replication/writes/outgoing-write.js'

const HOLDER = { id: 'a', incarnation: 1 }

/** @param calls the key and the write concern of each, in the order of the calls */
function batchesOf (calls: readonly string[]): string[] {
  const batches = new OrderedBatches()
  for (const [i, call] of calls.entries()) {
    const [key = '', concern = ''] = call.split(' ')
    batches.add({ write: { key, i }, concern } as unknown as OutgoingWrite, HOLDER, 1000)
  }
  return batches.all.map(({ writes }) =>
    writes.map(({ write }) => `${write.key}${(write as unknown as { readonly i: number }).i}`)
      .join(' ')
  )
}

test('writes to one record leave in the order of their calls, whatever they ask for (T2)', t => {
  t.deepEqual(batchesOf(['a quick', 'k slow', 'k quick']), ['a0', 'k1', 'k2'])
  t.deepEqual(batchesOf(['a quick', 'k slow', 'b quick', 'k slow']), ['a0 b2', 'k1 k3'])
})

test('records whose writes take turns share their batches', t => {
  const calls = ['a', 'b', 'c'].flatMap(key => [`${key} x`, `${key} y`, `${key} x`, `${key} y`])
  t.deepEqual(batchesOf(calls), ['a0 b4 c8', 'a1 b5 c9', 'a2 b6 c10', 'a3 b7 c11'])
})
