/** The columns of a CSV: one type for each, and what an empty cell does. */
import test from 'ava'
import * as fc from 'fast-check'
import type { ReadOptions } from '../../../connectors/files/row-types.js'
import { limits } from '../../../engine/limits.js'
import { ingested } from './input-files.js'

async function column (cells: readonly string[], options: ReadOptions = {}, delimiter = ',') {
  const rows = [['sku', 'a'], ...cells.map(cell => ['S', `"${cell.replaceAll('"', '""')}"`])]
  const read = await ingested(rows.map(row => row.join(delimiter)).join('\n'), options)
  return { ...read, values: read.fields.map(({ a }) => a) }
}

test('a column has one type, whatever the spelling of each cell is (SPEC I1)', async t => {
  const { fields, warnings } = await ingested(
    'sku,rate,firmware,zip,invoice\n' +
      'A,0.0002,1.1,10115,1\nB,5e-05,1.10,01067,2\nC, .5,2.0.1,20095,C3'
  )
  t.deepEqual(fields, [
    { rate: 0.0002, firmware: '1.1', zip: '10115', invoice: '1' },
    { rate: 0.000_05, firmware: '1.10', zip: '01067', invoice: '2' },
    { rate: 0.5, firmware: '2.0.1', zip: '20095', invoice: 'C3' }
  ])
  t.deepEqual(warnings.map(it => /--types (\w+)/.exec(it)?.[1]), ['firmware', 'zip', 'invoice'])
})

test('codes, words and numbers that would be rounded stay text (SPEC I1)', async t => {
  for (
    const text of ['007', '00.5', '+1', '5.', '0x10', '-', 'e5', 'NaN', 'true', 'null', '1e400',
      '9007199254740992', '0.12345678901234567890123', '1234567890123456.7']
  ) t.deepEqual((await column([text])).values, [text])
  t.deepEqual((await column(['2.50', '17850.0', '-0', '1E3'])).values, [2.5, 17_850, 0, 1000])
})

test('every safe number is read back as it prints', async t => {
  const number = fc.double({ noNaN: true, min: -1e15, max: 1e15 }).map(it => it + 0)
  await fc.assert(fc.property(fc.array(number), async numbers => {
    t.deepEqual((await column(numbers.map(String))).values, numbers)
  }))
})

test('a cell that is no number costs its row, and turns no other into text', async t => {
  for (const cell of ['n/a', '#DIV/0!', '1,234.5', '(3)', '−3', 'about 2']) {
    const { values, problems } = await column(['2.5', cell, '3'])
    t.deepEqual(values, [2.5, 3])
    t.regex(problems.join(), /^3: column 'a' has the type number.*--types a=string/)
  }
  t.deepEqual((await column(['2.5', 'NA'], { missing: ['NA'] })).problems, [])
  t.regex((await column(['$2.50', '$3'])).warnings.join(), /read as text, as it holds "\$2.50"/)
})

test('a code after the sample is rejected, and a late first cell gives the type', async t => {
  const filler = `S,10115,,${'x'.repeat(limits.maxCsvSampleCharacters / 8)}\n`.repeat(8)
  const { fields, problems } = await ingested(`sku,zip,late,c\n${filler}S,01067,,\nS,1,2.5,\n`)
  t.regex(problems.join(), /^10: .*"01067": give --types zip=string/)
  t.deepEqual(fields.at(-1), { zip: 1, late: 2.5 })
})

test('1.1 beside 1.10 needs a declared type', async t => {
  await t.throwsAsync(column(['1.1', '1.10']), { message: /1\.1 and 1\.10.*--types a=number/ })
  t.deepEqual((await column(['1.1', '1.10'], { types: { a: 'string' } })).values, ['1.1', '1.10'])
  t.deepEqual((await column(['1.1', '1.10'], { types: { a: 'number' } })).values, [1.1, 1.1])
})

test('a declared type reads its cells, and rejects others', async t => {
  for (
    const [a, cells, values] of [
      ['number', ['007', '+3', '4.', '0.33333333333333333333', '12345678901234567890'], [7, 3, 4,
        1 / 3]],
      ['boolean', ['TRUE', 'false', 'maybe'], [true, false]],
      ['json', ['["x"]', '{"base64":"AQ=="}', 'null', '{'], [['x'], Uint8Array.of(1), null]]
    ] as const
  ) {
    const read = await column(cells, { types: { a } })
    t.deepEqual([read.values, read.problems.length], [values, 1])
  }
})

test('1.200 in a file with semicolons is read only if the decimal mark is known', async t => {
  const unknown = await column(['10', '1.200'], {}, ';')
  t.regex(unknown.warnings.join(), /"1.200".*--decimal/)
  t.deepEqual((await column(['2,5', '1.200'], {}, ';')).values, [2.5, 1200])
  t.deepEqual((await column(['2.5', '1.200'], {}, ';')).values, [2.5, 1.2])
  t.deepEqual((await column(['1.200', '1 200,5'], { decimal: ',' })).values, [1200, 1200.5])
  t.deepEqual((await column(['1,200'], { decimal: '.' })).values, [1200])
})

test('an empty cell leaves its field alone, unless the user says otherwise', async t => {
  const text = 'sku,price,stock\nS1,2.95,10\nS1,,7\nS1,"",\n'
  const read = await ingested(text)
  t.deepEqual([read.fields, read.problems], [[{ price: 2.95, stock: 10 }, { stock: 7 }], []])
  t.deepEqual((await ingested(text, { emptyCells: 'null' })).fields[1], { price: null, stock: 7 })
  t.deepEqual((await ingested(text, { emptyCells: 'text' })).fields[1], { price: '', stock: 7 })
})
