/**
 * CSV rows: what is read, what is a problem, and that a problem costs its own row and as few others
 * as can be.
 */
import { PassThrough } from 'node:stream'
import { isDeepStrictEqual } from 'node:util'
import test from 'ava'
import * as fc from 'fast-check'
import type { ReadOptions } from '../../../connectors/files/row-types.js'
import { readRows } from '../../../connectors/files/rows.js'
import { ConfigError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { ingested, rowsOf, summary } from './input-files.js'
import { runsWithinBudget } from '../../support/properties.js'

function quoted (field: string): string {
  return /[", \r\n]/.test(field) ? `"${field.replaceAll('"', '""')}"` : field
}

async function csv (content: string | Uint8Array, chunkBytes?: number): Promise<string[]> {
  return (await rowsOf('csv', content, chunkBytes)).map(summary)
}

test('a row has its columns by name, as text, and the line it starts on', async t => {
  t.deepEqual(await rowsOf('csv', 'sku,price\nA1,2.50\n'), [
    { line: 2, value: { sku: 'A1', price: '2.50' } }
  ])
})

test('a byte order mark, CRs, blank lines and a missing last line end do no harm', async t => {
  t.deepEqual(await csv('\ufeffa,b\r\n1,2\r\n\r\n3,4\n\n5,6'), ['2: 1 | 2', '4: 3 | 4', '6: 5 | 6'])
})

test('quoted fields keep commas, quotes and line ends, and lines go on counting', async t => {
  t.deepEqual(await csv('a,b\n"x,\r\ny","say ""hi"""\n"",z\n1,2\n'), ['2: x,\r\ny | say "hi"',
    '4: z', '5: 1 | 2'])
})

test('a row of too few or too many columns is a problem, and the others are read', async t => {
  t.deepEqual(await csv('a,b\n1,2\n3\n4,5,6\n"7\n7",7,7\n8,9\n'), [
    '2: 1 | 2',
    '3: ! the header has 2 columns, the row 1',
    '4: ! the header has 2 columns, the row 3',
    '5: ! the header has 2 columns, the row 3',
    '7: 8 | 9'
  ])
})

const BROKEN = '! a quoted cell is not closed, or has a quote inside that is not doubled'

test('an inch mark is read, and broken quotes cost one line', async t => {
  t.deepEqual(await csv('a,b\n1,2\n5" pipe,3\n4,5\n"x"y,6\n7,8\n9,"open\n10,11\n'), [
    '2: 1 | 2',
    '3: 5" pipe | 3',
    '4: 4 | 5',
    `5: ${BROKEN}`,
    '6: 7 | 8',
    `7: ${BROKEN}`,
    '8: 10 | 11'
  ])
})

test('a missing quote does not swallow the rows up to the next quoted cell', async t => {
  t.deepEqual(await csv('a,b\n"open,1\nx,2\n"fine",3\n'), [`2: ${BROKEN}`, '3: x | 2',
    '4: fine | 3'])
})

test('a quote that stays open is given up after the bytes a row may have', async t => {
  const good = `1,${'x'.repeat(limits.maxRowBytes / 8)}\n`.repeat(10)
  const rows = await csv(`a,b\n"open,1\n${good}2,end"\n`, 65_536)
  t.deepEqual([rows[0], rows.length, rows.at(-1)], [`2: ${BROKEN}`, 12, '13: 2 | end"'])
})

test('a row longer than a row may be is a problem and the next one is read', async t => {
  const rows = await csv(`a,b\n${'x'.repeat(limits.maxRowBytes)},1\n2,3\n`)
  t.deepEqual(rows, [`2: ! the line is longer than the ${limits.maxRowBytes} bytes a row may have`,
    '3: 2 | 3'])
})

test('each of many broken rows costs its own line and no other', async t => {
  const rows = await csv(`a,b\n${'"5" pipe,1\n2,3\n'.repeat(1000)}`)
  t.is(rows.filter(row => row.includes('!')).length, 1000)
  t.is(rows.filter(row => row.endsWith('2 | 3')).length, 1000)
})

const CLEAN =
  'sku,time,price,name\nS1,2024-03-15 08:16,2.5,Café mug\nS2,2024-03-15 10:20,1003.5,Jug\n'
const EVENTS = [
  { key: 'S1', fields: { price: 2.5, name: 'Café mug' }, at: Date.UTC(2024, 2, 15, 8, 16) },
  { key: 'S2', fields: { price: 1003.5, name: 'Jug' }, at: Date.UTC(2024, 2, 15, 10, 20) }
]
const SEMICOLONS = CLEAN.replaceAll(',', ';')

async function isReadAsClean (content: string | Uint8Array, options: ReadOptions = {}) {
  const { events, problems } = await ingested(content, { at: 'time', ...options })
  const withoutTime = events.map(({ fields: { time: _, ...fields }, ...it }) => ({ ...it, fields }))
  return isDeepStrictEqual([withoutTime, problems], [EVENTS, []])
}

test('ordinary forms of a CSV give the same events as a clean one', async t => {
  const forms = {
    clean: CLEAN,
    'byte order mark and CRLF': `\ufeff${CLEAN.replaceAll('\n', '\r\n')}`,
    'CR': CLEAN.replaceAll('\n', '\r'),
    semicolons: SEMICOLONS,
    'decimal commas': SEMICOLONS.replaceAll('.', ','),
    tabs: CLEAN.replaceAll(',', '\t'),
    'trailing comma': CLEAN.replaceAll('\n', ',\n'),
    'trailing comma in the header': CLEAN.replace('\n', ',\n'),
    'trailing comma in the rows': CLEAN.replaceAll('\n', ',\n').replace(',\n', '\n'),
    'trailing comma in one row': CLEAN.replace('mug', 'mug,'),
    'repeated header': CLEAN.replace('S2', '\ufeffsku,time,price,name\nS2'),
    'index column': CLEAN.replace(/^S(\d)/gm, '$1,$&').replace('sku', ',sku'),
    'space after the comma': CLEAN.replaceAll(',', ', '),
    'all quoted': CLEAN.replace(/[^,\n]+/g, '"$&"').replaceAll(',', '; '),
    'one-digit hour': CLEAN.replace('08:', '8:'),
    'empty rows': `\n${CLEAN.replace('\nS2', '\n  \n,,,\nS2')},,,\n  `
  }
  for (const [name, form] of Object.entries(forms)) t.true(await isReadAsClean(form), name)
})

test('a form that only the user can tell is refused with the flag that reads it', async t => {
  const forms: Array<[string | Uint8Array, RegExp, ReadOptions]> = [
    [Buffer.from(CLEAN, 'latin1'), /not utf-8.* --encoding/, { encoding: 'windows-1252' }],
    [Buffer.from(`\ufeff${CLEAN}`, 'utf16le'), /--encoding.* utf-16le/, { encoding: 'utf-16le' }],
    [`Price list,,,\n,,,\n${CLEAN}`, /title.* --header-line/, { headerLine: 3 }],
    [`Prices, March\n${SEMICOLONS}`, /title.* --header-line/, { headerLine: 2 }],
    [`Prices\n${SEMICOLONS.replace(/[^;\n]+/g, '"$&"')}`, /--header-line/, { headerLine: 2 }],
    [`"Prices" of March\n${CLEAN}`, /--header-line/, { headerLine: 2 }],
    [SEMICOLONS.replaceAll('.', ',').replace('1003', '1.003'), /--decimal/, {
      decimal: ',',
      types: { price: 'number' }
    }],
    [CLEAN.replaceAll(',', '|').replaceAll('.', ','), /--delimiter/, {
      delimiter: '|',
      decimal: ','
    }],
    [CLEAN.replace(/[^,\n]+/g, '"$&"').replaceAll(',', '|'), /--delimiter/, { delimiter: '|' }]
  ]
  for (const [form, message, options] of forms) {
    await t.throwsAsync(ingested(form), { message })
    t.true(await isReadAsClean(form, options), String(message))
  }
})

test('a header that cannot be used is an error that says why (SPEC I4)', async t => {
  const wide = Array.from({ length: 100_000 }, (_, i) => `c${i}`).join()
  const refused: [content: string | Uint8Array, message: RegExp][] = [
    ['', /standard input is empty: a CSV needs a header row/],
    ['\n\n', /is empty/],
    ['sku,"b\n1,2\n', /line 1 of standard input cannot be read: a quoted cell is not closed/],
    ['sku,a,a\n1,2,3\n', /two columns named "a"/],
    ['sku,__proto__\n1,2\n', /__proto__/],
    ['id,price\n', /has no column 'sku'; it has id, price\. /],
    ['SKU,price\n', /letter case/],
    ['sku\n1\n', /no column that can be a field/],
    [`sku,${wide}\n`, /has over 16384 columns/],
    [Buffer.from('sku,b\n', 'utf16le'), /--encoding utf-16le/]
  ]
  for (const [content, message] of refused) {
    await t.throwsAsync(ingested(content), { instanceOf: ConfigError, message })
  }
  for (const options of [{ at: 'x' }, { fields: ['x'] }, { types: { x: 'json' } }] as const) {
    await t.throwsAsync(ingested(CLEAN, options), { message: /has no column 'x'/ })
  }
})

test('no value without a column name vanishes silently', async t => {
  t.like(await ingested(',sku,a\n0,S1,x\n'), {
    warnings: ['the first column has no name, and is left out']
  })
  t.regex((await ingested('sku,a,\nS1,x,y\n')).problems.join(), /column 3 has a value but no name/)
  t.deepEqual((await ingested('sku,a,\nS1,x,y\n', { fields: ['a'] })).fields, [{ a: 'x' }])
  const { problems } = await ingested('sku,price,note\nS1,2,\nS2,2,5,\n')
  t.deepEqual(problems, ['3: the header has 3 columns, the row 4'])
})

test('the rows of a pipe that stays quiet come at once if their types are declared', async t => {
  const stdin = new PassThrough()
  const types = { price: 'number' } as const
  const input = readRows({ file: '-', format: 'csv', key: 'sku', types, stdin })
  const rows = input[Symbol.asyncIterator]()
  stdin.write('sku,price\nS1,2.5\n')
  t.like(await rows.next(), { value: { key: 'S1', value: { price: 2.5 } } })
  stdin.write('S2,3\n')
  t.like(await rows.next(), { value: { key: 'S2', value: { price: 3 } } })
  await rows.return?.()
  t.true(stdin.destroyed)
})

test('rows written as CSV are read back the same, however the chunks fall', async t => {
  const text = fc.string({
    unit: fc.constantFrom('a', ',', '"', '\n', '\r\n', 'ß', '😀', ' '),
    maxLength: 6
  })
  const table = fc.array(fc.tuple(text, text), { maxLength: 12 })
  await fc.assert(
    fc.property(table, fc.integer({ min: 1, max: 40 }), async (rows, chunkBytes) => {
      // No cell is empty, so that none is left out.
      const content = `a,b\n${
        rows.map(([a, b]) => `${quoted(`.${a}`)},${quoted(`${b}.`)}\n`).join('')
      }`
      const read = await rowsOf('csv', content, chunkBytes)
      t.deepEqual(
        read.map(row => 'value' in row ? row.value : row),
        rows.map(([a, b]) => ({ a: `.${a}`, b: `${b}.` }))
      )
      let line = 2
      for (const [i, row] of rows.entries()) {
        t.is(read[i]!.line, line)
        line += row.join('').split('\n').length
      }
    })
  )
})

test('any text at all is read to its end, and alike however the chunks fall', async t => {
  const text = fc.string({
    unit: fc.constantFrom('a', ',', '"', '\n', '\r', 'é', ' '),
    maxLength: 60
  })
  await fc.assert(
    fc.property(text, fc.integer({ min: 1, max: 20 }), async (body, chunkBytes) => {
      const content = `a,b\n${body}`
      const whole = await csv(content)
      t.deepEqual(await csv(content, chunkBytes), whole)
      const lines = whole.map(row => Number(row.split(':')[0]))
      t.deepEqual(lines, [...new Set(lines)].sort((a, b) => a - b))
    }),
    runsWithinBudget(t, 1000)
  )
})
