import assert from 'node:assert/strict'
import test from 'ava'
import * as fc from 'fast-check'
import { remainderAfterMerge, type FieldState, kindOf } from '../../../engine/fields/registry.js'
import { competitorsOf } from '../../../engine/record/record.js'
import { assertProperty } from '../../support/properties.js'
import { batchOf } from '../aggregates.js'

const base = { field: fc.constantFrom('a', 'b', 'c'), epoch: fc.nat(1) }
const small = fc.nat(3)
const ofSet = fc.record({
  ...base,
  kind: fc.constantFrom('add' as const, 'remove' as const),
  element: fc.constantFrom(1, '1', true, 2),
  writer: fc.nat(1),
  sequence: small
})
const fieldState: fc.Arbitrary<FieldState> = fc.oneof(
  { arbitrary: ofSet, weight: 6 },
  fc.record({ ...base, id: small, clock: small }).map(it => batchOf('counter', it, 1, it))
)

test('the rivals of a field state are all that it conflicts with (SPEC E1, E19)', async t => {
  const property = fc.property(fieldState, fc.array(fieldState, { minLength: 9 }), (one, among) => {
    const matters = (other: FieldState): boolean =>
      other.field === one.field &&
      (kindOf(other) !== kindOf(one) || remainderAfterMerge(one, other, true) !== one ||
        remainderAfterMerge(other, one, false) !== other)
    assert.deepEqual(competitorsOf(one, among).filter(matters), among.filter(matters))
  })
  await assertProperty(t, 'tests/engine/record/rivals.test.ts', property, 500)
})

test('an add has no rival among the adds of other elements (SPEC B9)', t => {
  const adds = Array.from(
    { length: 128 },
    (_, element): FieldState => ({
      kind: 'add',
      field: 's',
      epoch: 1,
      element,
      writer: 1,
      sequence: 1
    })
  )
  t.deepEqual(competitorsOf(adds[7] as FieldState, adds), [adds[7]])
})
