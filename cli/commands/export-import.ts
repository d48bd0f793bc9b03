/**
 * The commands that copy a whole cache: `export` and `import` (docs/backup.md), and `dump`.
 *
 * `millpond dump` prints every record as a line of JSON, sorted by the bytes of the keys, so two
 * replicas with the same records print the same bytes. Records arrive shard by shard and must all
 * be held for sorting, so its memory grows with the cache.
 */
import { open } from 'node:fs/promises'
import { PassThrough, type Writable } from 'node:stream'
import { pipeline } from 'node:stream/promises'
import { setTimeout as sleep } from 'node:timers/promises'
import { createGzip } from 'node:zlib'
import { exportLineOf, readExport } from '../../connectors/files/export-lines.js'
import { OutputError } from '../../connectors/files/io.js'
import { asError, errorCodeOf, messageOf } from '../../engine/base/thrown.js'
import { ConfigError, UnavailableError } from '../../engine/errors.js'
import type { Pace } from '../../engine/timing.js'
import type { Cache } from '../../node/cache/cache.js'
import type { CacheRecord } from '../../node/cache/schema.js'
import type { IfForgotten } from '../../node/cache/write-arguments.js'
import type { MillpondClient } from '../../node/client.js'
import type { Exported } from '../../pubsub/admin/export-format.js'
import { IMPORT_TIMEOUT_MS } from '../../pubsub/admin/import.js'
import { askMembers, withClient, type CacheFlags } from '../client.js'
import { CommandError, EXIT, failureOf, inFlags } from '../failure.js'
import { lineOfRecord, LineWriter, sortByKey, writeNdjson } from '../output.js'
import { shareOfFile, startProgress, startWalkProgress, type WalkProgress } from '../progress.js'
import { onInterrupt } from '../terminal.js'

export interface DumpFlags extends CacheFlags {
  readonly node?: string
}

export async function runDump (flags: DumpFlags): Promise<number> {
  const { cache, node } = flags
  const records = await withClient(flags, async client => {
    if (node !== undefined) await waitForHeartbeat(client, node)
    const found: CacheRecord[] = []
    const walk = { label: 'records', cache, order: 'groups', isPrinting: false } as const
    const progress = await startWalkProgress(client, walk)
    try {
      for await (const record of client.cache(cache).scan(node === undefined ? {} : { node })) {
        found.push(record)
        progress.passed(record.key)
      }
    } finally {
      progress.stop()
    }
    return found
  })
  await writeNdjson(linesOfRecords(sortByKey(records)))
  return EXIT.ok
}

/**
 * How long to wait for a heartbeat from a node that another node mentioned, before it counts as
 * down.
 */
function namedNodeTimeoutMs ({ failureTimeoutMs }: Pace): number {
  return failureTimeoutMs
}

/** How often `dump` checks whether a node's heartbeat has arrived (namedNodeTimeoutMs). */
const NAMED_NODE_POLL_MS = 10

/**
 * Waits for the node's heartbeat, which lists its placement groups. A client may be connected
 * before it has discovered every node.
 */
async function waitForHeartbeat (client: MillpondClient, node: string): Promise<void> {
  const { nodes, unanswered } = await askMembers(client)
  const names = [...nodes, ...unanswered].map(member => member.node)
  if (!names.includes(node)) {
    throw new ConfigError(
      `--node ${JSON.stringify(node)}: no such node; the nodes are ${names.join(', ')}`
    )
  }
  const pollMs = NAMED_NODE_POLL_MS
  for (let waitedMs = 0; !client.nodes.includes(node); waitedMs += pollMs) {
    const timeoutMs = namedNodeTimeoutMs(client.timing)
    if (waitedMs >= timeoutMs) {
      throw new UnavailableError(
        `--node ${JSON.stringify(node)}: no heartbeat from it for ${timeoutMs} ms. Check ` +
          'that it is still running'
      )
    }
    await sleep(pollMs)
  }
}

function* linesOfRecords (records: readonly CacheRecord[]): Generator {
  for (const record of records) yield lineOfRecord(record)
}

/*
 * `millpond export [FILE]` writes the full state of a cache as lines of JSON. It never overwrites a
 * file. An interrupted export leaves a file without an end marker. `import` reads such a file up to
 * the cut, and prints the key after which to resume.
 */

export interface ExportFlags extends CacheFlags {
  readonly after?: string
  /** The names of consumer groups, or true for all. */
  readonly cursors?: readonly string[] | true
}

const LONG_TIMEOUT = { timeoutMs: IMPORT_TIMEOUT_MS } as const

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
      const items = withWalkProgress(
        all,
        () => startWalkProgress(client, { ...walk, order: 'shards' })
      )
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

/*
 * `millpond import FILE` merges an export into a cache. Exit status 1 means that the import is
 * incomplete: it was interrupted, or parts were skipped.
 */

export interface ImportFlags extends CacheFlags {
  readonly after?: string
  readonly stores?: number
  readonly ifForgotten: IfForgotten
}

export async function runImport (file: string, flags: ImportFlags): Promise<number> {
  const { after, stores, ifForgotten } = flags
  const interrupt = onInterrupt()
  const { signal } = interrupt
  // A read that waits for the next line would not notice the interrupt otherwise.
  if (file === '-') signal.addEventListener('abort', () => process.stdin.destroy())
  const { share, onBytes } = shareOfFile(file)
  const progress = startProgress({ label: 'entries', share, stream: process.stderr })
  let last: string | undefined
  const result = await withClient(
    flags,
    async client => {
      try {
        return await client.cache(flags.cache).import(readExport(file, onBytes), {
          signal,
          ifForgotten,
          ...after === undefined ? {} : { after },
          ...stores === undefined ? {} : { stores },
          onStored: ({ entries, lastKey }) => {
            last = lastKey
            progress.update(entries)
          },
          onLeftOut: (key, why) => {
            progress.say(`millpond: skipped part of ${JSON.stringify(key)}: ${why}`)
          }
        })
      } catch (error) {
        if (error instanceof ConfigError) {
          throw new ConfigError(inFlags(error.message, '--stores'), error)
        }
        const line = interruptionMessage(signal.aborted ? 'interrupted' : error, last)
        throw new CommandError(EXIT.no, line, error)
      }
    }
  ).finally(() => {
    progress.stop()
    interrupt.end()
  })
  await writeNdjson([result])
  if (result.deletedUntilMs !== undefined) {
    const until = new Date(Math.ceil(result.deletedUntilMs)).toISOString()
    process.stderr.write(
      `millpond: the export lacks deletes up to ${until}. Do not replay older events, or ` +
        'deleted records may come back\n'
    )
  }
  if (result.leftOut === 0) return EXIT.ok
  throw new CommandError(
    EXIT.no,
    `${result.leftOut} parts of records were skipped; the lines above say why`
  )
}

/** @param last the key up to which everything is stored, if any */
export function interruptionMessage (error: unknown, last: string | undefined): string {
  const isOfStores = errorCodeOf(error) === 'WRITE_CONCERN'
  const why = isOfStores ? tooFewStores(messageOf(error)) : messageOf(error)
  if (last !== undefined) return `${why}; ${adviceAfter(last)}`
  if (error === 'interrupted') {
    return 'interrupted before anything was known to be stored. Run the import again'
  }
  return isOfStores ? `${why}, then run the whole import again` : why
}

/**
 * Rewords the replica's message, which describes only one attempt at one batch and says that the
 * write stands.
 */
function tooFewStores (message: string): string {
  const [count] = / \d+ of \d+ confirmed/.exec(message) ?? []
  return 'the import stopped, because too few replicas stored a batch within ' +
    `${IMPORT_TIMEOUT_MS / 1000} ` +
    `s${count === undefined ? '' : ` (${count.trim()})`}. Start more nodes or lower ` +
    '--stores'
}

/** The key is quoted for a shell, because a mangled key would silently skip records. */
function adviceAfter (key: string): string {
  const flag = `--after='${key.replaceAll("'", String.raw`'\''`)}'`
  return 'part of the export is stored. If the file is complete, resume the import with ' +
    `${flag}. If it is truncated, give that flag to export to get the rest, and import ` +
    'that file'
}
