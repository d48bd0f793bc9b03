/** The registry of field kinds, and the form of every kind of field state in bytes. */
import { aggregateOf, headOf, counter } from '../../../engine/fields/aggregates.js'
import { plainRow } from '../../../engine/fields/operation-rows.js'
import { fieldsOf } from '../../../engine/record/reading.js'
import test from 'ava'
import { KINDS, type FieldState, fieldStateOfCode, codeOf, FIELD_KINDS, findKindOfOperation, kindOf,
  kindOfOperation } from '../../../engine/fields/registry.js'
import { Entry } from '../../../engine/record/entry.js'
import { decodeEntry, encodeEntry } from '../../../engine/record/entry-codec.js'
import { limits } from '../../../engine/limits.js'
import { NO_ROW } from '../../../engine/row/row.js'

const claimed = (...fieldStates: FieldState[]): Entry =>
  new Entry('k', 7, 8, NO_ROW, false, 3, 4, { expires: 0, late: 0, fieldStates })

const summary = <K extends 'max' | 'min'>(kind: K) => ({
  ...headOf(kind, 'm', 3),
  clock: 4,
  form: 'summary' as const
})

/**
 * Each kind of field state, its code, and the bytes of an entry that holds one such field state.
 */
const SERIES = { field: 'd', epoch: 5, origin: 3, last: 7 }
const FIELD_STATES: ReadonlyArray<readonly [claim: FieldState, code: number, bytes: string]> = [
  [aggregateOf({ ...headOf('counter', 'n', 3, 6), clock: 4 }, [
    { ...plainRow(5, -2), identity: 'id', writer: 9, sequence: 2, isEvent: true, expires: 9 },
    { ...plainRow(7, 0.5), identity: 'position', writer: 8, sequence: 1, isEnded: true }
  ]), 10, '000a016b0e021d8300008186 0a616e050051260a03080902cb0104808080ff0300080106'],
  [{ kind: 'expiry', field: 'n', epoch: 5 }, 13, '000a016b0e020a8300008184 0d616e0500'],
  [{ kind: 'add', field: 's', epoch: 0, writer: 3, sequence: 8, element: 'x' }, 6,
    '000a016b0e020d8300008186 0661730061780308'],
  [{ kind: 'remove', field: 's', epoch: 0, element: true, writer: 9, sequence: 2 }, 7,
    '000a016b0e020c8300008186 07617300f50902'],
  [
    aggregateOf({ ...summary('max'), covers: { of: 9, from: 0, to: 2, revision: 1 } }, [{
      ...plainRow(1, 10),
      last: 3
    }]),
    11,
    '000a016b0e0215830000818a 0b616d03014580020202140009000201'
  ],
  [
    aggregateOf({ ...summary('min'), covers: { of: 9, from: 1, to: 3, revision: 1 } }, [{
      ...plainRow(1, 10),
      clock: 2
    }]),
    12,
    '000a016b0e0214830000818a 0c616d010144100214040009010301'
  ],
  [{ kind: 'sequenced', field: 'q', epoch: 0, sequence: 12, value: ['v'] }, 5,
    '000a016b0e020d8300008185 056171000c816176'],
  [{ kind: 'sequenced', field: 'q', epoch: 0, sequence: 12, value: undefined }, 5,
    '000a016b0e020a8300008184 056171000c'],
  [{ kind: 'update', ...SERIES, first: 7, round: 0, part: 0, parts: 1, bytes: Uint8Array.of(0, 0) },
    14, '000a016b0e020e8300008186 0e6164050307420000'],
  [{ kind: 'update', ...SERIES, first: 7, round: 2, part: 1, parts: 3, bytes: Uint8Array.of(9) },
    14, '000a016b0e0211830000818a 0e6164050307410907020103'],
  [{ kind: 'merged', ...SERIES, round: 2 }, 15, '000a016b0e020c8300008186 0f616405030702']
]

/** Entries of schema 10, and how they read. */
const RELEASED = [
  ['000a016b0e020b830000818508616e052101', { n: -2 }],
  ['000a016b0e020d830000818709616e0521090206', { n: -2 }],
  ['000a016b0e020a830000818403616d010a', { m: 10 }],
  ['000a016b0e020a830000818404616d010a', { m: 10 }]
] as const

test('the counters, maxima and minima of schema 10 are read, and written in the new form', t => {
  const dot = { of: 3, clock: 4 }
  for (const [hex, fields] of RELEASED) {
    const entry = decodeEntry(Buffer.from(hex, 'hex'), dot, limits) as Entry
    t.deepEqual(fieldsOf(entry), fields)
    t.deepEqual(decodeEntry(encodeEntry(entry), dot, limits), entry)
  }
})

/** Codes that were in use before the first release. */
const RETIRED: readonly number[] = [0, 1, 2]

for (const [fieldState, code, bytes] of FIELD_STATES) {
  const what = 'part' in fieldState
    ? `for part ${fieldState.part} `
    : 'value' in fieldState && fieldState.value === undefined
    ? 'that unsets '
    : ''
  test(`a state ${what}of kind ${fieldState.kind} has code ${code} and fixed bytes`, t => {
    t.is(codeOf(fieldState), code)
    t.is(fieldStateOfCode(code)?.claim, fieldState.kind)
    const encoded = encodeEntry(claimed(fieldState))
    t.is(Buffer.from(encoded).toString('hex'), bytes.replace(' ', ''))
    t.deepEqual(decodeEntry(encoded, { of: 3, clock: 4 }, limits), claimed(fieldState))
  })
}

test('every kind of field state of the registry is among those whose bytes are pinned', t => {
  const pinned = new Set(FIELD_STATES.map(([{ kind }]) => kind))
  const known = Object.values(KINDS).flatMap(({ codes }) => Object.keys(codes))
  t.deepEqual(known.filter(kind => !pinned.has(kind as FieldState['kind'])), [])
  const codes = Object.values(KINDS).flatMap(kind =>
    Object.values<readonly number[]>(kind.codes).flat()
  )
  const all = [...codes, ...RETIRED].sort((a, b) => a - b)
  t.deepEqual(all, all.map((_, code) => code))
})

test('a code that no kind has stands for nothing, whatever it looks like', t => {
  for (const code of [4711, -1, 1.5, 2 ** 40]) t.is(fieldStateOfCode(code), undefined)
})

test('the order in which kinds are read, where a field was used as several, never changes', t => {
  t.deepEqual(Object.keys(KINDS), ['sequenced', 'set', 'counter', 'max', 'min', 'document'])
  t.deepEqual(FIELD_STATES.map(([fieldState]) => kindOf(fieldState).rank), [2, 2, 1, 1, 3, 4, 0, 0,
    5, 5, 5])
})

test('a schema may declare registers and every kind of the registry', t => {
  t.deepEqual(FIELD_KINDS, ['register', 'max', 'min', 'sequenced', 'set', 'counter', 'document'])
  t.deepEqual([...FIELD_KINDS].sort(), ['register', ...Object.keys(KINDS)].sort())
})

test('field states and operations find their kind; names that only look like one find none', t => {
  t.deepEqual(FIELD_STATES.map(([fieldState]) => kindOf(fieldState).name), ['counter', 'counter',
    'set', 'set', 'max', 'min', 'sequenced', 'sequenced', 'document', 'document', 'document'])
  t.is(kindOfOperation('increment').name, 'counter')
  t.is(findKindOfOperation('remove'), findKindOfOperation('add'))
  for (
    const name of ['__proto__', 'constructor', 'toString', 'counter', '', 7, null, undefined, [
      'increment'
    ]]
  ) t.is(findKindOfOperation(name), undefined, String(name))
})

test('the registry and what is derived from it cannot be changed', t => {
  t.true(Object.isFrozen(KINDS))
  t.true(Object.isFrozen(FIELD_KINDS))
  t.throws(() => {
    ;(KINDS as { counter: typeof counter }).counter = counter
  }, { instanceOf: TypeError })
})
