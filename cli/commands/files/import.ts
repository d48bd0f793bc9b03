/**
 * `millpond import FILE` merges an export into a cache. Exit status 1 means that the import is
 * incomplete: it was interrupted, or parts were skipped.
 */
import { readExport } from '../../../connectors/files/export-lines.js'
import { errorCodeOf, messageOf } from '../../../engine/base/thrown.js'
import { ConfigError } from '../../../engine/errors.js'
import { intervals } from '../../../engine/timing.js'
import type { IfForgotten } from '../../../node/cache/dating.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { CommandError, EXIT, inFlags } from '../../failure.js'
import { writeNdjson } from '../../output.js'
import { startProgress } from '../../terminal/progress.js'
import { shareOfFile } from '../../terminal/shares.js'
import { onInterrupt } from '../../signals.js'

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
    `${intervals.importTimeoutMs / 1000} ` +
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
