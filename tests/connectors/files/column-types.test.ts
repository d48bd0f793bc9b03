/** The columns of a CSV: one type for each, and what an empty cell does. */
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import * as fc from 'fast-check'
import { readRows, MAX_CSV_SAMPLE_CHARACTERS,
  type RowSource } from '../../../connectors/files/rows.js'
import { collect, ingested } from './input-files.js'

async function column (
  cells: readonly string[],
  options: Partial<RowSource> = {},
  delimiter = ','
) {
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
    const text of ['007', '+1', '0x10', '-', 'e5', 'NaN', 'true', 'null', '1e400',
      '9007199254740992', '15.03.2024', '+44 20 1234', '123 45']
  ) t.deepEqual((await column([text])).values, [text])
  t.deepEqual((await column(['2.50', '17850.0', '-0', '1E3'])).values, [2.5, 17_850, 0, 1000])
})

test('every safe number is read back as it prints', async t => {
  const number = fc.double({ noNaN: true, min: -1e15, max: 1e15 }).map(it => it + 0)
  await fc.assert(fc.property(fc.array(number), async numbers => {
    t.deepEqual((await column(numbers.map(String))).values, numbers)
  }))
})

test('numbers never become text because of other cells (SPEC I1)', async t => {
  for (
    const [cells, message] of [
      [['2.5', 'about 2', 'x', 'y'], /"2.5".*"about 2".*--missing.*--types a=/],
      [['3', 'n/a', 'NULL', '-'], /"n\/a": give --missing/],
      [['NaN', 'NaN', '1.5'], /"NaN": give --missing NaN$/],
      [['2.5', '#DIV/0!'], /--missing '#DIV\/0!'/],
      ...['(0.25)', '−3', '$2.50', '0.25-', '+1.5', '2.', '0.12345678901234567890123']
        .map(cell => [[cell, '3'], /not a plain number.*--types a=number/] as const)
    ] as const
  ) await t.throwsAsync(column(cells), { code: 'CONFIG_INVALID', message })
  t.deepEqual((await column(['2.5', 'NA'], { missing: ['NA'] })).values, [2.5])
  t.deepEqual((await column(['71053', '?', 'POST'])).values, ['71053', '?', 'POST'])
  const { values, problems } = await column(['2.5', 'NaN', '(0.25)'], { types: { a: 'number' } })
  t.deepEqual(values, [2.5])
  t.regex(problems.join('\n'), /^3: .*give --missing NaN\n4: .*such as -1234.5$/)
})

test('a column of text may have cells such as 10% or $5', async t => {
  for (const cell of ['10%', '$5', '(1)', '1,2', '9.', '612 345 678']) {
    const { values, warnings } = await column([cell, 'thanks'])
    t.deepEqual(values, [cell, 'thanks'])
    t.regex(warnings.join(), /read as text.*--types a=string/)
    t.deepEqual((await column([cell], { stored: new Map([['a', 'thanks']]) })).values, [cell])
    await t.throwsAsync(column([cell, 'n/a']), { message: /not a plain number/ })
    await t.throwsAsync(column([cell, 'thanks', '2.5']), { message: /the number "2.5"/ })
    await t.throwsAsync(column([cell, 'thanks'], { stored: new Map([['a', 1]]) }), {
      message: /in the cache/
    })
  }
})

test('a cell after the sample stops the file if it would have changed the type', async t => {
  const late = (early: string, ...cells: string[]) =>
    ingested(
      `sku,a,c\n${`S,${early},${'x'.repeat(MAX_CSV_SAMPLE_CHARACTERS / 8)}\n`.repeat(8)}${
        cells.map(cell => `S,${cell},\n`).join('')
      }`
    )
  for (
    const [early, cell, message] of [
      ['10115', '01067', /line 10 .*"01067".*--types a=string/],
      ['NULL', '2', /line 10 .*--missing NULL/],
      ['2', 'NULL', /line 10 .*--missing NULL/],
      ['soon', '2.5', /line 10 .*--missing.*--types/]
    ] as const
  ) await t.throwsAsync(late(early, cell), { code: 'INPUT_UNREADABLE', message })
  t.deepEqual((await late('', '2.5')).fields.at(-1), { a: 2.5 })
  t.deepEqual((await late('A1', '2')).fields.at(-1), { a: '2' })
  t.deepEqual((await late('thanks', '10%')).fields.at(-1), { a: '10%' })
})

test('a slow pipe gives the same types, and says what it waits for (SPEC I1)', async t => {
  const warnings: string[] = []
  async function* stdin (): AsyncGenerator<string> {
    yield 'sku,zip\nS1,10115\n'
    for (let i = 0; i < 100 && warnings.length === 0; i++) await sleep(100)
    yield 'S2,01067\n'
  }
  const onWarning = (message: string) => warnings.push(message)
  const rows = await collect(
    readRows({ file: '-', format: 'csv', key: 'sku', stdin: stdin(), onWarning })
  )
  t.like(rows, [{ value: { zip: '10115' } }, { value: { zip: '01067' } }])
  t.regex(warnings[0] ?? '', /wait.*--types.* zip$/)
})

test('a column keeps the type that its field has in the cache', async t => {
  const after = (value: string | number, cells: string[], options = {}) =>
    column(cells, { stored: new Map([['a', value]]), ...options })
  t.deepEqual((await after('01067', ['10115'])).values, ['10115'])
  t.deepEqual((await after(1, ['2.5'])).values, [2.5])
  t.deepEqual((await after(1, ['x'], { types: { a: 'string' } })).values, ['x'])
  for (
    const [value, cell] of [[10_115, '01067'], [2.5, 'N/A'], ['n/a', '3'], ['x', '2.5']] as const
  ) {
    await t.throwsAsync(after(value, [cell]), { message: /in the cache/ })
  }
  t.deepEqual((await after('n/a', ['3'], { missing: ['n/a'] })).values, [3])
  const stored = new Map([['a', 2.5]])
  const { warnings } = await ingested('{"sku":1,"a":"2.5"}', { format: 'ndjson', stored })
  t.regex(warnings.join(), /--types a=number/)
})

test('1.1 beside 1.10 is one number, unless the column is declared as string', async t => {
  t.deepEqual((await column(['1.1', '1.10'])).values, [1.1, 1.1])
  t.deepEqual((await column(['1.1', '1.10'], { types: { a: 'string' } })).values, ['1.1', '1.10'])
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

test('neither the decimal mark nor a thousands separator is guessed (SPEC I1)', async t => {
  for (
    const text of ['sku;a;b\nS;1.250;38,40', 'sku;a;b\nS;1,234;2.5', 'sku;a\nS;2,5\nS;1.200',
      'sku;a\nS;2,5\nS;2.5', 'sku,a\nS,"1,234"', 'sku\ta\nS\t2,5', 'sku;a\nS;1.003,5']
  ) await t.throwsAsync(ingested(text), { message: /column 'a'.*--decimal/ }, text)
  t.deepEqual((await column(['2,5', '0,125', '3'], {}, ';')).values, [2.5, 0.125, 3])
  t.deepEqual((await column(['1,200'], { decimal: ',' }, ';')).values, [1.2])
  t.deepEqual((await column(['1.200'], { decimal: '.' }, ';')).values, [1.2])
  await t.throwsAsync(column(['100.200'], { decimal: ',' }), { message: /--types a=number/ })
  const types = { a: 'number' } as const
  t.regex((await column(['1.200'], { types }, ';')).problems.join(), /--decimal/)
  t.deepEqual((await column(['1.200', '1 200,5'], { decimal: ',', types })).values, [1200, 1200.5])
  t.deepEqual((await column(['1,200'], { decimal: '.', types })).values, [1200])
})

test('an empty cell leaves its field alone, unless the user says otherwise', async t => {
  const text = 'sku,price,stock\nS1,2.95,10\nS1,,7\nS1,"",\n'
  const read = await ingested(text)
  t.deepEqual([read.fields, read.problems], [[{ price: 2.95, stock: 10 }, { stock: 7 }], []])
  t.deepEqual((await ingested(text, { emptyCells: 'null' })).fields[1], { price: null, stock: 7 })
  t.deepEqual((await ingested(text, { emptyCells: 'text' })).fields[1], { price: '', stock: 7 })
})
