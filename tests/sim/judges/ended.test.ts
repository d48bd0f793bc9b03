/** The elements that may come back to a record that was deleted once. */
import test from 'ava'
import { keyOf } from '../../../sim/judges/field-op.js'
import { FieldsModel } from '../../../sim/judges/model.js'

function verdictOnReturn (forgets: boolean, addMs: number): string {
  const model = new FieldsModel(() => true)
  model.forgets = forgets
  const key = keyOf('alpha', 'offers', 'ended', '0')
  const call = { place: 'alpha/offers', key, concern: 'all', needed: 2 } as const
  model.submit<'ended'>({ ...call, submittedMs: 0, body: { adds: 'x' } }).endedMs = addMs
  model.submit<'ended'>({ ...call, submittedMs: 2000, body: { removes: 'x' } })
  return model.judge(call.place, key, { tags: ['x'] }, true) ?? 'allowed'
}

test('an element comes back only from a copy of its add, where removals are forgotten', t => {
  t.is(verdictOnReturn(true, 1000), 'allowed')
  t.regex(verdictOnReturn(false, 1000), /element x is back/)
  t.regex(verdictOnReturn(true, 5), /element x is back/)
})
