/**
 * `millpond import FILE`: merges an export into a cache (docs/export.md). Status 1 says that not
 * all of it is there: the import broke off, or parts were left out.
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
            progress.say(`millpond: left out of ${JSON.stringify(key)}: ${why}`)
          }
        })
      } catch (error) {
        if (error instanceof ConfigError) {
          throw new ConfigError(inFlags(error.message, '--stores'), error)
        }
        const line = lineOfBreak(signal.aborted ? 'interrupted' : error, last)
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
    process.stderr.write(`millpond: old deletes stayed behind: replay no event up to ${until}\n`)
  }
  if (result.leftOut === 0) return EXIT.ok
  throw new CommandError(EXIT.no, `${result.leftOut} parts were left out; the lines above say why`)
}

/** @param last the key up to which all is stored, where there is one */
export function lineOfBreak (error: unknown, last: string | undefined): string {
  const isOfStores = errorCodeOf(error) === 'WRITE_CONCERN'
  const why = isOfStores ? tooFewStores(messageOf(error)) : messageOf(error)
  if (last !== undefined) return `${why}; ${adviceAfter(last)}`
  if (error === 'interrupted') {
    return 'interrupted before a part was sure to be stored; import again'
  }
  return isOfStores ? `${why}, and import all again` : why
}

/** The words of the holder are about one attempt at one batch, and say that it stands. */
function tooFewStores (message: string): string {
  const [count] = / \d+ of \d+ confirmed/.exec(message) ?? []
  return `the import broke off: too few stores had a batch within ${
    intervals.importTimeoutMs / 1000
  } s${count === undefined ? '' : ` (${count.trim()})`}; start more nodes or give fewer --stores`
}

/** The key is quoted for a shell: another key would pass over records without a word. */
function adviceAfter (key: string): string {
  const flag = `--after='${key.replaceAll("'", String.raw`'\''`)}'`
  return `a part is stored. Go on with ${flag}: give that to import where the file is whole. ` +
    'Where it is cut off, give it to export for a file of the rest, and import that'
}
