/**
 * Records of many field states have an index, which must change nothing but the time that they
 * take.
 */
import test from 'ava'
import type { FieldState } from '../../../engine/fields/registry.js'
import { wideRecordOf, lastOf, type WideRecord } from '../../../engine/record/wide-record.js'
import { Entry } from '../../../engine/record/entry.js'
import { fieldsOf } from '../../../engine/record/reading.js'
import { admit, fieldStatesOf, entriesOf, removeEntry, type AdmitSinks,
  type Index } from '../../../engine/record/record.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { describeSeed, pickSeed, seededRandom } from '../../support/ports.js'
import { batchOf } from '../aggregates.js'
import { recordProblems } from '../shards.js'

const sinks: AdmitSinks = { onDead: () => {}, onKindConflict: () => {} }

test('a wide record is the same in every order of its entries (SPEC E1, E16)', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed), 'npm run test:only -- tests/engine/record/wide-records.test.ts')
  const random = seededRandom(seed)
  const below = (end: number): number => random.uint32() % end
  const fieldState = (clock: number): FieldState => {
    const base = { field: below(9) === 0 ? 'b' : 'a', epoch: below(300) }
    const kind = (['add', 'add', 'add', 'remove', 'max', 'counter'] as const)[below(6)] ?? 'add'
    if (kind === 'max') return batchOf(kind, base, below(9), { clock })
    if (kind === 'counter') return batchOf(kind, base, below(9), { clock, id: below(20) })
    return { kind, ...base, element: below(60), writer: 1 + below(2), sequence: below(9) }
  }
  for (let round = 0; round < 15; round++) {
    const drafts = Array.from({ length: 150 }, (_, clock) => {
      // An entry has one batch for each field.
      const fieldStates = Array.from({ length: 1 + below(3) }, () => fieldState(clock))
        .filter((one, at) => at === 0 || !('rows' in one))
      const isRegister = below(12) === 0
      const row = isRegister && below(30) > 0
        ? rowOf({ [below(3) === 0 ? 'b' : 'c']: clock })
        : NO_ROW
      return {
        version: below(300),
        clock,
        row,
        isRegister,
        fieldStates: isRegister ? [] : fieldStates
      }
    })
    const outcomes = [0, 1, 2].map(() => {
      const index: Index = new Map()
      const shuffled = drafts.map(draft => ({ draft, at: below(1e9) })).sort((a, b) => a.at - b.at)
      for (const { draft: { version, clock, row, isRegister, fieldStates } } of shuffled) {
        const clears = isRegister && row === NO_ROW
        const extra = { expires: 0, late: 0, fieldStates: fieldStates.map(each => ({ ...each })) }
        admit(index, new Entry('k', version, version, row, clears, 1, clock, extra), sinks)
      }
      const head = index.get('k') as Entry
      t.deepEqual(recordProblems('k', head), [])
      t.is(lastOf(head), entriesOf(head).at(-1) as Entry)
      const outcome = [fieldsOf(head), entriesOf(head).map(({ clock }) => clock),
        entriesOf(head).map(fieldStatesOf)]
      for (const entry of entriesOf(head)) removeEntry(index, entry, sinks)
      t.is(index.get('k'), undefined)
      return outcome
    })
    for (const outcome of outcomes) t.deepEqual(outcome, outcomes[0], describeSeed(seed))
  }
})

test('an element of a large set has to do with no other element', t => {
  const index: Index = new Map()
  const entry = (clock: number, element: number): Entry =>
    new Entry('k', 1000 + clock, clock, NO_ROW, false, 1, clock, {
      expires: 0,
      late: 0,
      fieldStates: [{
        kind: 'add',
        field: 'a',
        epoch: 1000 + clock,
        element,
        writer: 1,
        sequence: clock
      }]
    })
  for (let i = 0; i < 500; i++) admit(index, entry(i, i), sinks)
  admit(index, entry(500, 7), sinks)
  const wideRecord = wideRecordOf(index.get('k')) as WideRecord
  t.deepEqual(wideRecord.meeting(entry(501, 7)).map(({ clock }) => clock), [500])
  t.deepEqual(wideRecord.meeting(entry(501, 501)), [])
})

test('each field of a wide record has its latest write, in any order (SPEC E1)', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed), 'npm run test:only -- tests/engine/record/wide-records.test.ts')
  const random = seededRandom(seed)
  const below = (end: number): number => random.uint32() % end
  const index: Index = new Map()
  const latest = new Map<string, { version: number, value: number | undefined }>()
  let [cleared, crowded] = [0, 0]
  for (let clock = 1; clock <= 3000; clock++) {
    const version = (clock + below(400)) * 4096 + clock
    const clears = clock % 700 === 0
    const value = clears || below(5) > 0 ? clock : undefined
    const names = Array.from({ length: 1 + below(4) }, () => `f${below(200)}`)
    const row = rowOf(Object.fromEntries(names.map(name => [name, value])))
    const extra = value === undefined ? { expires: 0, late: 0, fieldStates: [] } : null
    admit(index, new Entry('k', version, version, row, clears, 1, clock, extra), sinks)
    if (clears) cleared = version
    for (const name of names) {
      if (version > (latest.get(name)?.version ?? 0)) latest.set(name, { version, value })
    }
    if (clock % 25 > 0) continue
    const head = index.get('k') as Entry
    const shown = [...latest].filter(([, it]) => it.version >= cleared && it.value !== undefined)
    t.deepEqual(fieldsOf(head), Object.fromEntries(shown.map(([name, it]) => [name, it.value])))
    t.deepEqual(recordProblems('k', head), [])
    if (wideRecordOf(head) !== undefined) crowded++
  }
  t.true(crowded > 30)
})

test('a field of a wide record has to do with no other field (SPEC B9)', t => {
  const index: Index = new Map()
  const entry = (clock: number, field: number): Entry =>
    new Entry('k', clock, clock, rowOf({ [`f${field}`]: 1 }), false, 1, clock)
  for (let i = 1; i < 500; i++) admit(index, entry(i, i), sinks)
  t.deepEqual(wideRecordOf(index.get('k'))?.meeting(entry(500, 7)).map(({ clock }) => clock), [7])
})

test('a wide record knows its raised entries, and stays one a little below its threshold', t => {
  const index: Index = new Map()
  const entries = Array.from({ length: 70 }, (_, i) => {
    const extra = i % 34 === 0 ? { expires: 0, late: 1, fieldStates: [] } : null
    return new Entry('k', 10 + i, i, rowOf({ [`f${i}`]: 1 }), false, 1, i, extra)
  })
  for (const entry of entries) admit(index, entry, sinks)
  for (const entry of entries.slice(0, 10)) removeEntry(index, entry, sinks)
  t.deepEqual([...wideRecordOf(index.get('k'))?.raised ?? []].map(({ clock }) => clock), [34, 68])
})
