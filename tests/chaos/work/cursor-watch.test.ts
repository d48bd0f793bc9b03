/** One cursor that goes back once is found. */
import test from 'ava'
import { CursorWatch, type NodeCursors } from '../../../verification/chaos/oracle.js'

function after (...nodes: readonly NodeCursors[]): string {
  const watch = new CursorWatch()
  watch.check([{ g: [1, 7] }, { g: [1, 5] }, {}])
  return watch.check(nodes).join()
}

test('a cursor that every replica had goes neither back nor away (SPEC C8)', t => {
  t.regex(after({ g: [1, 4] }), /^g was at entry 5 of generation 1, and is at entry 4 /)
  t.regex(after({ g: [0, 9] }), /generation 0$/)
  t.regex(after({}), /is gone$/)
})

test('a commit on its way, and a shard that started over, are no mistakes', t => {
  t.is(after({ g: [1, 4] }, { g: [1, 5] }), '')
  t.is(after({ g: [2, 0] }), '')
})
