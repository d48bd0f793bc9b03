/** Files as the two ends of a pipeline. */
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { finished, pipeline } from 'node:stream/promises'
import * as fc from 'fast-check'
import test, { type ExecutionContext } from 'ava'
import { FileSink, FileSource } from '../../../connectors/index.js'
import { waitFor } from '../../../verification/testing/support.js'
import { runsWithinBudget } from '../../support/properties.js'
import { markOf, through } from '../common/pipelines.js'

function pathOf (t: ExecutionContext, name: string, text?: string | Uint8Array): string {
  const folder = mkdtempSync(join(tmpdir(), 'millpond-file-streams-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  if (text !== undefined) writeFileSync(join(folder, name), text)
  return join(folder, name)
}

test('a CSV is read back as it was written, with one header for two runs (SPEC P10)', async t => {
  const path = pathOf(t, 'rows.csv')
  const texts = ['a,b', 'a"b', 'a\nb', 'a\rb', '']
  for (const key of ['1', '2']) {
    await pipeline(
      texts.map(text => ({ key, fields: { text } })),
      new FileSink(path, { columns: ['key', 'text'] })
    )
  }
  const events = ['1', '2'].flatMap(key => texts.map(text => ({ key, fields: { text } })))
  t.deepEqual(
    await through(new FileSource(path, { key: 'key', types: { text: 'string' } })),
    events
  )
})

test('a mark is committed behind its lines, which are joined to no cut one (SPEC P10)', async t => {
  const path = pathOf(t, 'rows.ndjson', '{"cut')
  t.plan(1)
  const mark = markOf(() =>
    t.is(readFileSync(path, 'utf8'), '{"cut\n{"bytes":{"base64":"AQ=="}}\n')
  )
  await pipeline([{ bytes: Buffer.of(1) }, mark, { n: 2 }], new FileSink(path))
})

test('a file that cannot be written commits no mark (SPEC P10)', async t => {
  const sink = new FileSink(join(pathOf(t, 'no folder'), 'rows.ndjson'))
  await t.throwsAsync(pipeline([{ n: 1 }, markOf(() => t.fail())], sink), {
    code: 'OUTPUT_UNWRITABLE'
  })
})

test('a bad row ends the stream with its line, unless somebody is told', async t => {
  const path = pathOf(t, 'rows.ndjson', '{"n":1}\n{"cut\n{"n":3}\n')
  await t.throwsAsync(through(new FileSource(path)), { message: /^line 2 of / })
  const lines: number[] = []
  const rows = await through(new FileSource(path, { onBadRow: ({ line }) => lines.push(line) }))
  t.deepEqual([rows, lines], [[{ n: 1 }, { n: 3 }], [2]])
})

test('a CSV is appended to behind a cut cell, and not under other columns (SPEC P10)', async t => {
  const path = pathOf(t, 'rows.csv', 'a\n"cut\n')
  await pipeline([{ a: null }, { a: 1 }], new FileSink(path, { columns: ['a'] }))
  await t.throwsAsync(pipeline([{ b: 1 }], new FileSink(path, { columns: ['b'] })), {
    message: /first line is not "b/
  })
  t.is(readFileSync(path, 'utf8'), 'a\n"cut\n"\n""\n1\n')
})

test('lines reach the file without a mark, and where the pipeline fails', async t => {
  const path = pathOf(t, 'rows.ndjson', '')
  const sink = new FileSink(path)
  sink.write({ n: 1 })
  await waitFor(() => sink.counts.written === 1, 'the first line')
  sink.write({ n: 2 })
  await t.throwsAsync(finished(sink.destroy(new Error('upstream'))), { message: 'upstream' })
  t.is(readFileSync(path, 'utf8'), '{"n":1}\n{"n":2}\n')
})

test('only its owner can read a file that a FileSink creates (SPEC P10)', async t => {
  const path = pathOf(t, 'rows.ndjson')
  await pipeline([{ n: 1 }], new FileSink(path))
  t.is(statSync(path).mode & 0o777, 0o600)
})

test('what a FileSink writes, a FileSource reads back the same (SPEC P10)', async t => {
  const text = fc.string({
    unit: fc.constantFrom(...'a1=-,;"\t\r\n é\u00a0'.split('')),
    maxLength: 5
  })
  const number = fc.oneof(fc.constant(2 ** 60), fc.double({ noNaN: true, noDefaultInfinity: true }))
    .map(it => it + 0)
  const scalar = fc.oneof(text, number, fc.boolean(), fc.constant(null), fc.uint8Array())
  const json = fc.oneof(scalar, fc.array(scalar, { maxLength: 2 }))
  const row = fc.record(
    { key: fc.constant('k'), text, number, flag: fc.boolean(), json },
    { requiredKeys: ['key'], noNullPrototype: true }
  )
  const types = {
    key: 'string',
    text: 'string',
    number: 'number',
    flag: 'boolean',
    json: 'json'
  } as const
  const options = { columns: Object.keys(types), types, escapeFormulas: false }
  await fc.assert(
    fc.property(fc.array(row, { minLength: 1 }), async rows => {
      const [csv, ndjson] = [pathOf(t, 'rows.csv'), pathOf(t, 'rows.ndjson')]
      await pipeline(rows, new FileSink(csv, options))
      await pipeline(rows, new FileSink(ndjson))
      t.deepEqual(await through(new FileSource(csv, { types })), rows)
      t.deepEqual(await through(new FileSource(ndjson).on('warning', () => {})), rows)
    }),
    runsWithinBudget(t, 100)
  )
  await t.throwsAsync(pipeline([{ number: '1' }], new FileSink(pathOf(t, 'a.csv'), options)), {
    message: /column number has the type number/
  })
})

test('no text of a CSV is a formula, and a negative number stays one (SPEC P10)', async t => {
  const path = pathOf(t, 'rows.csv')
  const row = { a: '=1+2', b: '+44 20', c: '-20% off', d: '@shop', e: -1.5, '=f': 'x;=1' }
  await pipeline([row], new FileSink(path, { columns: Object.keys(row) }))
  t.is(readFileSync(path, 'utf8'), `a,b,c,d,e,'=f\n'=1+2,'+44 20,'-20% off,'@shop,-1.5,"x;=1"\n`)
})

test('a field wins over metadata of its name, and both can be written (SPEC P10)', async t => {
  const path = pathOf(t, 'rows.csv')
  const record = { key: 'k', deleted: false, version: 7, at: 5, fields: { version: 'v2' } }
  const columns = ['key', 'version', '$version', 'at', 'fields.at']
  await pipeline([record], new FileSink(path, { columns }))
  t.is(readFileSync(path, 'utf8'), `${columns.join()}\nk,v2,7,5,\n`)
})

test('no column mixes a field with metadata of its name (SPEC P10)', async t => {
  const own = { key: 'a', version: 7, fields: { key: 'C major', version: 'v2' } }
  const other = { key: 'b', version: 8, fields: {} }
  const [path, columns] = [pathOf(t, 'rows.csv'), ['$key', 'key', 'version']]
  await pipeline([own, other], new FileSink(path, { columns }))
  t.is(readFileSync(path, 'utf8'), '$key,key,version\na,C major,v2\nb,,\n')
  await t.throwsAsync(pipeline([other, own], new FileSink(pathOf(t, 'b.csv'), { columns })), {
    message: /\$key or fields\.key/
  })
})

test('a file named .tsv gets tabs', async t => {
  const [path, row] = [pathOf(t, 'rows.tsv'), { 'a,b,c': 'x\ty', d: '1' }]
  await pipeline([row], new FileSink(path, { columns: Object.keys(row) }))
  t.is(readFileSync(path, 'utf8'), '"a,b,c"\td\n"x\ty"\t1\n')
  t.deepEqual(await through(new FileSource(path)), [row])
})

test('a file that was cut within a character can be appended to and read', async t => {
  const path = pathOf(t, 'rows.ndjson', Buffer.from('{"a":"€').subarray(0, -1))
  await pipeline([{ a: 'é' }], new FileSink(path))
  t.deepEqual(await through(new FileSource(path, { onBadRow: () => {} })), [{ a: 'é' }])
})

test('a FileSource emits its warnings, and refuses options that cannot work', async t => {
  const path = pathOf(t, 'rows.csv', 'sku,zip\nS1,10115\nS2,01067\n')
  const warnings: string[] = []
  await through(new FileSource(path, { key: 'sku' }).on('warning', it => warnings.push(it)))
  t.regex(warnings.join(), /rows.csv: column 'zip' is read as text/)
  const wrong = [{ encoding: 'ansi' }, { types: { a: 'int' } }, { headerLine: 0 }, { decimal: ';' },
    { delimiter: '' }, { emptyCells: 'x' }, { format: 'ndjson', delimiter: ';' }]
  for (const options of wrong) {
    t.throws(() => new FileSource(path, options as object), { code: 'CONFIG_INVALID' })
  }
})
