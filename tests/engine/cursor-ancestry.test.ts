/** Committed cursors that members have taken over at different replicas (SPEC C38). */
import test from 'ava'
import * as fc from 'fast-check'
import { decodeCursor, encodeCursor, reconcile, startOf, type Cursor,
  withMember } from '../../engine/cursor.js'
import { limits } from '../../engine/limits.js'
import { runsWithinBudget } from '../support/properties.js'

/** A member takes the cursor over at a replica, and reads one entry of that replica. */
function after (cursor: Cursor, replica: number, term: number): Cursor {
  const seen = new Map(cursor.seen).set(replica, (cursor.seen.get(replica) ?? 0) + 1)
  const ancestry = withMember(cursor.ancestry, replica, term)
  return decodeCursor(
    encodeCursor({ ...cursor, seen, readDependency: seen, term, ancestry }),
    0,
    limits
  )
}

const isSame = (a: Cursor, b: Cursor): boolean =>
  Buffer.compare(encodeCursor(a), encodeCursor(b)) === 0

test('an old cursor never takes its group back, however many members have followed', async t => {
  await fc.assert(
    fc.property(fc.array(fc.integer({ min: 1, max: 12 }), { maxLength: 30 }), replicas => {
      const all = [after(startOf(0), 1, 1)]
      for (const replica of replicas) all.push(after(all.at(-1) as Cursor, replica, all.length + 1))
      const last = all.at(-1) as Cursor
      for (const old of all) t.true(isSame(reconcile(old, last), last))
      for (const old of all) t.true(isSame(reconcile(last, old), last))
    }),
    runsWithinBudget(t, 200)
  )
})

test('cursors that were taken over on two sides go back to where they parted, once', async t => {
  const sides = fc.array(fc.integer({ min: 0, max: 3 }), { minLength: 2, maxLength: 30 })
    .filter(all => new Set(all.map(replica => replica % 2)).size === 2)
  await fc.assert(
    fc.property(sides, replicas => {
      const common = after(startOf(0), 1, 1)
      const both: [Cursor, Cursor] = [common, common]
      for (const [i, replica] of replicas.entries()) {
        both[replica % 2] = after(both[replica % 2] as Cursor, replica + 1, i + 2)
      }
      const back = reconcile(...both)
      t.deepEqual([back.generation, back.seen], [1, common.seen])
      t.true(isSame(reconcile(both[1], both[0]), back))
      for (const side of both) t.true(isSame(reconcile(back, side), back))
    }),
    runsWithinBudget(t, 200)
  )
})
