/**
 * Inputs for the tests of the input side: files that are gone after the test, and inputs in chunks
 * of a given size.
 */
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import type { ExecutionContext } from 'ava'
import { readEvents } from '../../../cli/commands/ingest.js'
import type { FileRow, RowFormat } from '../../../connectors/files/row-types.js'
import { readRows, type RowSource } from '../../../connectors/files/rows.js'

export function writeInput (
  t: ExecutionContext,
  name: string,
  content: string | Uint8Array
): string {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-input-'))
  t.teardown(() => {
    rmSync(directory, { recursive: true })
  })
  const file = join(directory, name)
  writeFileSync(file, content)
  return file
}

/** `content` as a pipe may deliver it. */
export async function* inChunks (
  content: string | Uint8Array,
  chunkBytes = Infinity
): AsyncGenerator<Buffer> {
  const bytes = Buffer.from(content)
  for (let start = 0; start < bytes.length; start += chunkBytes) {
    yield bytes.subarray(start, start + chunkBytes)
  }
}

export async function collect<T> (values: AsyncIterable<T>): Promise<T[]> {
  const all: T[] = []
  for await (const value of values) all.push(value)
  return all
}

export function rowsOf (
  format: RowFormat,
  content: string | Uint8Array,
  chunkBytes?: number
): Promise<FileRow[]> {
  return collect(readRows({ file: '-', format, stdin: inChunks(content, chunkBytes) }))
}

/** What `ingest` would write, reject and warn of. The default is a CSV with the key `sku`. */
export async function ingested (content: string | Uint8Array, options: Partial<RowSource> = {}) {
  const warnings: string[] = []
  const lines = await collect(readEvents({
    file: '-',
    format: 'csv',
    key: 'sku',
    ...options,
    stdin: inChunks(content, 65_536),
    onWarning: message => warnings.push(message)
  }))
  const events = lines.flatMap(({ event }) => 'problem' in event ? [] : [event])
  const problems = lines.flatMap(({ line, event }) =>
    'problem' in event ? [`${line}: ${event.problem}`] : []
  )
  return { events, fields: events.map(({ fields }) => fields), problems, warnings }
}

/**
 * A row as `line: value values` or `line: problem`, so that a list of them reads like the input.
 */
export function summary (row: FileRow): string {
  return `${row.line}: ${
    'problem' in row ? `! ${row.problem}` : Object.values(row.value).map(String).join(' | ')
  }`
}
