/** The batches of several members are judged together, by the calls of the load generator. */
import test from 'ava'
import { checkBatches } from '../../../verification/chaos/load-generator.js'
import type { Change } from '../../../engine/changes.js'
import { Model } from '../../../verification/sim/oracle-registers.js'

const KEY = 'crew0-0.c.r.1'
const model = new Model()
const call = { place: 'crew0-0/c', key: KEY, concern: 2, needed: 2, submittedMs: 1 }
for (const order of [0, 1]) {
  Object.assign(model.submit({ ...call, fields: ['a'], order }), { outcome: 'acked', ackedMs: 2 })
}

/** @param shown the values of a batch each; undefined for a delete */
function judge (shown: ReadonlyArray<string | undefined>, final: string | undefined, key = KEY) {
  const batches = shown.map((a, writtenMs) => {
    const change = { key, shard: 0, version: Number(a ?? 9), deleted: a === undefined }
    const more = { fields: a === undefined ? {} : { a }, token: String(writtenMs) }
    return { writtenMs, resets: [], changes: [{ ...change, ...more } as Change] }
  })
  const records = new Map(final === undefined ? [] : [[KEY, { a: final }]])
  const { wrong, missed } = checkBatches(batches, new Map([['crew0-0', model]]), records)
  return [...wrong, ...missed].join()
}

test('some member has to be shown each final value, and each delete (SPEC C1)', t => {
  t.is(judge(['1', '0', '1'], '1'), '', 'another member may be shown an older state')
  t.regex(judge(['1', '0'], '1'), /the copy of group .* in place of/)
  t.regex(judge(['0'], '1'), /never handed the final/)
  t.is(judge(['1', undefined], undefined), '')
  t.regex(judge(['1'], undefined), /never told that it was deleted/)
})

test('a member is shown no value and no key that nobody wrote (SPEC C1)', t => {
  t.regex(judge(['7', '1'], '1'), /a value that was never written/)
  t.regex(judge(['1'], undefined, 'crew0-1.c.r.1'), /which was never written/)
})
