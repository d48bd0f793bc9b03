/**
 * `millpond query CONDITION...` prints the records that meet all conditions, in the format of
 * `dump` and in the order in which they are found (SPEC I9). An empty result has exit status 0. A
 * missing index or a condition that cannot match has status 2.
 */
import { MillpondError } from '../../../engine/errors.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { CommandError, EXIT } from '../../failure.js'
import { LineWriter } from '../../output.js'
import { startWalkProgress } from '../../terminal/shares.js'
import { lineOfRecord } from './lines.js'
import { whereOfTerms } from './terms.js'

export interface QueryFlags extends CacheFlags {
  readonly limit?: number
}

export async function runQuery (terms: readonly string[], flags: QueryFlags): Promise<number> {
  const [where, { cache, limit }, lines] = [whereOfTerms(terms), flags, new LineWriter()]
  await withClient(flags, async client => {
    const walk = { label: 'found', cache, order: 'groups', isPrinting: true } as const
    const progress = await startWalkProgress(client, walk)
    try {
      for await (const record of client.cache(cache).query(where, { ...limit && { limit } })) {
        progress.passed(record.key)
        if (!await lines.write(lineOfRecord(record))) return
      }
    } catch (error) {
      if (!(error instanceof MillpondError)) throw error
      if (error.code === 'QUERY_REFUSED') {
        throw new CommandError(EXIT.unusable, `${error.message}, or 'FIELD contains VALUE'`, error)
      }
      if (error.code !== 'NOT_INDEXED') throw error
      throw new CommandError(EXIT.unusable, `${error.message}; see --index of millpond node`, error)
    } finally {
      progress.stop()
      await lines.flush()
    }
  })
  return EXIT.ok
}
