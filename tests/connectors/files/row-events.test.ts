/** Rows as events: the key, the event time, and which columns become fields. */
import test from 'ava'
import type { ReadOptions } from '../../../connectors/files/row-types.js'
import { checkFields } from '../../../engine/base/values.js'
import { limits } from '../../../engine/limits.js'
import { ingested } from './input-files.js'

const SALE = 'sku,time,price\n17850.0,2010-12-01 08:26:00,2.50\n'
const [time, at] = ['2010-12-01 08:26:00', Date.UTC(2010, 11, 1, 8, 26)]
const json = (text: string, options: ReadOptions = {}) =>
  ingested(text, { format: 'ndjson', ...options })

test('all columns but the key are fields, the one with the event time too', async t => {
  const event = { key: '17850.0', fields: { time, price: 2.5 } }
  t.deepEqual((await ingested(SALE)).events, [event])
  t.deepEqual((await ingested(SALE, { at: 'time' })).events, [{ ...event, at }])
})

test('only the columns asked for are fields, and the key can be one of them', async t => {
  const { events } = await ingested(SALE, { at: 'time', fields: ['price', 'sku'] })
  t.deepEqual(events, [{ key: '17850.0', fields: { price: 2.5, sku: 17_850 }, at }])
})

test('a key is always text, and a long number keeps its digits', async t => {
  const { events } = await json('{"sku":17850,"a":1}\n{"sku":1790000000000000123,"a":1}')
  t.deepEqual(events.map(({ key }) => key), ['17850', '1790000000000000123'])
})

test('a row without a usable key, field or event time is a problem', async t => {
  const noKey = "there is no key in column 'sku'"
  const problems: Array<[line: string, problem: string, options?: ReadOptions]> = [
    ['{"a":1}', noKey],
    ['{"sku":null,"a":1}', noKey],
    ['{"sku":"","a":1}', noKey],
    ['{"sku":true,"a":1}', "column 'sku' holds boolean true; write a key as a string"],
    ['{"sku":1e300,"a":1}', "column 'sku' holds number 1e+300; write a key as a string"],
    ['{"sku":1}', 'the row has none of the columns beside its key'],
    ['{"sku":1,"c":2}', 'the row has none of the columns a, b', { fields: ['a', 'b'] }],
    ['{"sku":1,"time":null}', "there is no event time in column 'time'", { at: 'time' }]
  ]
  for (const [line, problem, options] of problems) {
    t.deepEqual((await json(line, options)).problems, [`1: ${problem}`])
  }
  t.deepEqual((await ingested('sku,a\n,1')).problems, [`2: ${noKey}`])
  const { problems: [long] } = await json(`{"sku":1,"t":"${'x'.repeat(500)}"}`, { at: 't' })
  t.regex(String(long), /^1: column 't' is not an event time: "x{40}…" /)
})

test('an NDJSON row has those of the columns that it has, with their own types', async t => {
  const { fields } = await json('{"sku":"x","a":"2.5","b":null,"d":[1]}', {
    fields: ['a', 'b', 'c']
  })
  t.deepEqual(fields, [{ a: '2.5', b: null }])
})

test('a field that would be a prototype is left for the cache to refuse', async t => {
  const { fields } = await json('{"sku":"x","__proto__":{"a":1}}')
  t.throws(() => checkFields(fields[0], limits), { message: /__proto__/ })
})

test('an export is not taken for rows (SPEC I3)', async t => {
  await t.throwsAsync(json('{"millpondExport":1}'), { message: /millpond import/ })
})

test('a time in digits costs its own row, and is never read as the 1970s (SPEC I2)', async t => {
  const text = 'sku,time\nA,45366.5\nB,20240315\nC,202403151200\nD,2024-03-15\n'
  const { events, problems } = await ingested(text, { at: 'time' })
  t.like(events, [{ key: 'D', at: Date.UTC(2024, 2, 15) }])
  t.is(problems.filter(problem => problem.includes('--at-format')).length, 3)
})
