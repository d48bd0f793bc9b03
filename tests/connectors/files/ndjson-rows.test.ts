/**
 * NDJSON rows: one object per line, every other line a problem of its own.
 */
import test from 'ava'
import * as fc from 'fast-check'
import { limits } from '../../../engine/limits.js'
import { ingested, rowsOf, summary } from './input-files.js'

test('each line is an object with the types it was written with', async t => {
  t.deepEqual(await rowsOf('ndjson', '\ufeff{"a":1,"b":"2"}\r\n\n  \n{"a":null,"b":[true]}'), [
    { line: 1, value: { a: 1, b: '2' } },
    { line: 4, value: { a: null, b: [true] } }
  ])
})

test('a line that is no JSON object is a problem with a reason, and others are read', async t => {
  const rows = await rowsOf('ndjson', '{"a":1}\n{"a":\n[1]\nnull\n{"a":2}\r{"a":3}')
  t.regex(summary(rows[1]!), /^2: ! the line is not valid JSON: ./)
  t.deepEqual(rows.toSpliced(1, 1).map(summary), [
    '1: 1',
    '3: ! the line holds an array; NDJSON has one whole object on each line',
    '4: ! the line holds null; NDJSON has one whole object on each line',
    '5: 2',
    '6: 3'
  ])
})

test('a key that is nested 100,000 deep costs its own line', async t => {
  const lines = ['1', '12345678901234567890'].map(inner =>
    `{"sku":${'['.repeat(100_000)}${inner}${']'.repeat(100_000)},"a":1}\n`
  )
  const { fields, problems } = await ingested(`${lines.join('')}{"sku":"S","a":2}`, {
    format: 'ndjson'
  })
  t.deepEqual(fields, [{ a: 2 }])
  t.regex(problems.join(), /^1: column 'sku' holds an array.*2: the line is nested more than 16/)
})

test('a column of numbers and texts gets a warning, or its declared type', async t => {
  const text =
    '{"sku":1,"v":1.10,"n":"2.5"}\n{"sku":"b","v":"2.0.1","n":3}\n{"sku":3,"v":1,"n":"x"}'
  const { warnings } = await ingested(text, { format: 'ndjson' })
  t.deepEqual(warnings.map(it => /--types \w+/.exec(it)?.[0]), ['--types v', '--types n'])
  const read = await ingested(text, { format: 'ndjson', types: { v: 'string', n: 'number' } })
  t.deepEqual(
    [read.fields, read.problems, read.warnings],
    [[{ v: '1.10', n: 2.5 }, { v: '2.0.1', n: 3 }], [
      `3: column 'n' has the type number, but holds "x"`
    ], []]
  )
})

test('a line longer than a row may be is a problem and the next one is read', async t => {
  const rows = await rowsOf(
    'ndjson',
    `{"a":"${'x'.repeat(limits.maxRowBytes)}"}\n{"a":1}\n`,
    65_536
  )
  t.deepEqual(rows.map(summary), [
    `1: ! the line is longer than the ${limits.maxRowBytes} bytes a row may have`,
    '2: 1'
  ])
})

test('rows written as NDJSON are read back the same, however the chunks fall', async t => {
  const value = fc.dictionary(fc.string(), fc.jsonValue())
  const kept = (_: string, read: unknown): unknown =>
    typeof read === 'number' && /^-?\d+$/.test(String(read)) && !Number.isSafeInteger(read)
      ? String(read)
      : read
  await fc.assert(
    fc.property(
      fc.array(value),
      fc.integer({ min: 1, max: 50 }),
      async (values, chunkBytes) => {
        const texts = values.map(one => JSON.stringify(one))
        const rows = await rowsOf('ndjson', texts.map(one => `${one}\n`).join(''), chunkBytes)
        t.deepEqual(rows, texts.map((one, i) => ({ line: i + 1, value: JSON.parse(one, kept) })))
      }
    )
  )
})

test('a number that would not read back as it was written is text (SPEC I1)', async t => {
  const texts = ['12345678901234567890', '76561198003753554', '-9007199254740993', '1e400',
    '1E-400', '0.12345678901234567890123', '1234567890123456.7', '1152921504606846976.0']
  const numbers = ['9007199254740991', '0.10000000000000001', '1.5000000000000000000', '1e300',
    '5e-324', '0.00000000000000000', '-1.25e-7']
  const line = `{"a":[${texts.join()}],"b":[${numbers.join()}],"c\\"1e400":"\\\\","d":" 1e400"}`
  t.deepEqual(await rowsOf('ndjson', line), [
    { line: 1, value: { a: texts, b: numbers.map(Number), 'c"1e400': '\\', d: ' 1e400' } }
  ])
})

test('a line like a dump keeps its doubles, and rounds nothing (SPEC I1, I3)', async t => {
  const fields = '{"double":9007199254740992,"large":1e+21,"id":9007199254740993}'
  const [value] = await rowsOf('ndjson', `{"key":"a","fields":${fields},"version":3}`)
  t.like(value, { dumped: { double: 2 ** 53, large: 1e21, id: '9007199254740993' } })
})
