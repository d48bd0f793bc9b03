/** The ends of records that a consumer group is owed. */
import test from 'ava'
import { Deliveries } from '../../../sim/checkers/deliveries.js'
import { Model } from '../../../sim/model.js'

/** @param steps a number is a consumer that begins without a commit of that shard */
function isOwed (steps: ReadonlyArray<'shown' | number>, isDropped: boolean): boolean {
  const deliveries = new Deliveries('alpha/offers', 'g')
  const take = deliveries.begin(Object.assign(new Model(), { judge: () => null }))
  const change = { key: 'k', shard: 0, deleted: false, fields: { a: 1 }, changed: [], version: 1 }
  for (const step of steps) {
    if (step === 'shown') take([change], [])
    else deliveries.beginsUncommitted([step])
  }
  deliveries.excuseUncommitted(() => isDropped)
  return deliveries.untold(new Map()) !== null
}

test('only a later begin without a commit excuses a dropped tombstone (SPEC C1)', t => {
  t.false(isOwed([0, 'shown', 0], true))
  t.true(isOwed([0, 'shown', 0], false), 'a replica still has it')
  t.true(isOwed([0, 'shown'], true), 'the first consumer was shown the record itself')
  t.true(isOwed(['shown', 0, 'shown'], true), 'so was the later one')
  t.true(isOwed(['shown', 1], true), 'the shard of the record had a commit')
})
