/**
 * `millpond import FILE`: merges an export into a cache (docs/export.md). Status 1 says that not
 * all of it is there: the import broke off, or counters were left out.
 */
import { readExport } from '../../connectors/files/export-lines.js'
import { messageOf } from '../../engine/base/thrown.js'
import { ConfigError } from '../../engine/errors.js'
import { withClient, type CacheFlags } from '../cluster.js'
import { CommandError, EXIT } from '../failure.js'
import { writeNdjson } from '../output.js'
import { startProgress } from '../progress.js'
import { onInterrupt } from '../signals.js'

export interface ImportFlags extends CacheFlags {
  readonly after?: string
  readonly stores?: number
}

export async function runImport (file: string, flags: ImportFlags): Promise<number> {
  const { after, stores } = flags
  const interrupt = onInterrupt()
  const { signal } = interrupt
  // A read that waits for the next line would not notice the interrupt otherwise.
  if (file === '-') signal.addEventListener('abort', () => process.stdin.destroy())
  const progress = startProgress({ label: 'entries', stream: process.stderr })
  let last: string | undefined
  const result = await withClient(
    flags,
    client =>
      client.cache(flags.cache).import(readExport(file), {
        signal,
        ...after === undefined ? {} : { after },
        ...stores === undefined ? {} : { stores },
        onStored: ({ entries, lastKey }) => {
          last = lastKey
          progress.update(entries)
        },
        onKept: (key, field) => {
          const [record, counter] = [key, field].map(name => JSON.stringify(name))
          process.stderr.write(`millpond: ${counter} of ${record} has another value, which stays\n`)
        }
      }).catch((error: unknown) => {
        if (error instanceof ConfigError) throw error
        const stored = last === undefined
          ? ''
          : `. All is stored up to --after ${JSON.stringify(last)}`
        throw new CommandError(
          EXIT.no,
          `${signal.aborted ? 'interrupted' : messageOf(error)}${stored}`
        )
      })
  ).finally(() => {
    progress.stop()
    interrupt.end()
  })
  await writeNdjson([result])
  if (result.keptCounters === 0) return EXIT.ok
  throw new CommandError(EXIT.no, `${result.keptCounters} counters were there, and are left out`)
}
