/**
 * `millpond export [FILE]` writes the full state of a cache as lines of JSON. It never overwrites a
 * file. An interrupted export leaves a file without an end marker. `import` reads such a file up to
 * the cut, and prints the key after which to resume.
 */
import { open } from 'node:fs/promises'
import { PassThrough, type Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { createGzip } from 'node:zlib'
import { exportLineOf } from '../../../connectors/files/export-lines.js'
import { asError, errorCodeOf, messageOf } from '../../../engine/base/thrown.js'
import { ConfigError } from '../../../engine/errors.js'
import { intervals } from '../../../engine/timing.js'
import type { Cache } from '../../../node/cache/cache.js'
import type { Exported } from '../../../pubsub/portable/exported.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { CommandError, EXIT, failureOf } from '../../failure.js'
import { OutputError } from '../../../connectors/files/output-error.js'
import { LineWriter, writeNdjson } from '../../output.js'
import { onInterrupt } from '../../signals.js'
import { startWalkProgress, type WalkProgress } from '../../terminal/shares.js'

export interface ExportFlags extends CacheFlags {
  readonly after?: string
  /** The names of consumer groups, or true for all. */
  readonly cursors?: readonly string[] | true
}

const LONG_TIMEOUT = { timeoutMs: intervals.importTimeoutMs } as const

export async function runExport (file: string, flags: ExportFlags): Promise<number> {
  const interrupt = onInterrupt()
  try {
    return await withClient(flags, async client => {
      const cache = client.cache(flags.cache)
      const { after } = flags
      const groups = await groupsOf(cache, file, flags)
      const options = { ...LONG_TIMEOUT, signal: interrupt.signal, groups }
      const all = cache.export(after === undefined ? options : { ...options, after })
      const walk = { label: 'entries', cache: flags.cache, isPrinting: file === '-' }
      const items = withWalkProgress(all, () => startWalkProgress(client, { ...walk, order: 'shards' }))
      if (file === '-') await writeEntries(items, process.stdout, interrupt.signal)
      else await writeNdjson([{ file, entries: await writeFile(items, file, interrupt.signal) }])
      return EXIT.ok
    })
  } finally {
    interrupt.end()
  }
}

async function* withWalkProgress (
  items: AsyncIterable<Exported>,
  start: () => Promise<WalkProgress>
): AsyncGenerator<Exported> {
  const progress = await start()
  try {
    for await (const item of items) {
      if ('key' in item) progress.passed(item.key)
      yield item
    }
  } finally {
    progress.stop()
  }
}

/** @throws ConfigError if a named group does not exist */
async function groupsOf (
  cache: Cache,
  file: string,
  { cursors }: ExportFlags
): Promise<readonly string[]> {
  if (cursors === undefined) return []
  const all = (await cache.consumerGroups(LONG_TIMEOUT)).map(({ name }) => name)
  const unknown = cursors === true ? undefined : cursors.find(name => !all.includes(name))
  if (unknown === undefined) return cursors === true ? all : cursors
  // An unknown name is never taken as the output file, or a misspelled group would create a file.
  const mayBeFile = file === '-' && cursors !== true && unknown === cursors.at(-1)
  const ofFile = mayBeFile
    ? `. If that is the output file, put it first: millpond export ${unknown} ` +
      (['--cursors', ...cursors.slice(0, -1)].join(' '))
    : ''
  throw new ConfigError(
    `--cursors ${JSON.stringify(unknown)}: no such consumer group; millpond groups lists them` +
      ofFile
  )
}

async function writeFile (
  items: AsyncIterable<Exported>,
  file: string,
  signal: AbortSignal
): Promise<number> {
  const handle = await open(file, 'wx', 0o600).catch((error: unknown) => {
    const why = errorCodeOf(error) === 'EEXIST'
      ? 'it already exists, and export never overwrites a file. Remove it, or name another ' +
        'file. An export resumed with --after needs a new file too'
      : messageOf(error)
    throw new ConfigError(`cannot create ${file}: ${why}`, error)
  })
  const disk = handle.createWriteStream({ flush: true })
  const stream = /\.gz$/i.test(file) ? createGzip() : new PassThrough()
  const ended = pipeline(stream, disk).then(() => undefined, (error: unknown) => error)
  const written = await writeEntries(items, stream, signal).catch(asError)
  stream.end()
  const failure = await ended
  if (failure !== undefined) {
    throw incompleteFileError(
      file,
      new OutputError(`writing ${file} failed: ${messageOf(failure)}`, failure)
    )
  }
  if (written instanceof Error) throw incompleteFileError(file, written)
  return written
}

/** The incomplete file is kept, because only importing it can reveal its last complete key. */
function incompleteFileError (file: string, error: Error): Error {
  const { line, status } = failureOf(error)
  if (status === EXIT.internal) return error
  const advice =
    'remove it and export again. Or, if it is not empty, import it: the import then prints ' +
    'the key to pass to export --after'
  return new CommandError(status, `${line}; ${file} is incomplete: ${advice}`, error)
}

/** @returns how many entries were written */
async function writeEntries (
  items: AsyncIterable<Exported>,
  stream: Writable,
  signal: AbortSignal
): Promise<number> {
  const lines = new LineWriter(stream)
  if (stream === process.stdout) signal.addEventListener('abort', () => lines.abandon())
  let entries = 0
  try {
    for await (const item of items) {
      if (!await lines.writeText(exportLineOf(item))) break
      if ('key' in item) entries++
    }
  } catch (error) {
    if (!signal.aborted) throw error
  } finally {
    await lines.flush()
  }
  if (signal.aborted) throw new CommandError(EXIT.no, `interrupted after ${entries} entries`)
  if (!lines.isOpen) {
    throw new CommandError(
      EXIT.no,
      'the export is incomplete, because the reader of its output has exited'
    )
  }
  return entries
}
