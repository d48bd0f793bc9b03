/** Files as the two ends of a pipeline. */
import { mkdtempSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { finished, pipeline } from 'node:stream/promises'
import test, { type ExecutionContext } from 'ava'
import { FileSink, FileSource } from '../../../connectors/index.js'
import { waitFor } from '../../../testing/wait-for.js'
import { markOf, through } from '../common/pipelines.js'

function pathOf (t: ExecutionContext, name: string, text?: string): string {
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
  t.deepEqual(await through(new FileSource(path, { key: 'key' })), events)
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
