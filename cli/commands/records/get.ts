/**
 * `millpond get KEY` prints a record's fields as one line of JSON. With --versions, each field has
 * its kind and time (SPEC I8). Exit status 1 means that there is no such record, and 2 that no node
 * could answer.
 */
import { jsonFields } from '../../../connectors/files/json-fields.js'
import type { Fields } from '../../../engine/base/values.js'
import type { FieldVersions } from '../../../pubsub/views/field-versions.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { CommandError, EXIT, starting } from '../../failure.js'
import { writeNdjson } from '../../output.js'

export interface GetFlags extends CacheFlags {
  readonly versions?: boolean
}

export async function runGet (key: string, flags: GetFlags): Promise<number> {
  const fields = await withClient(flags, client => {
    const cache = client.cache(flags.cache)
    return starting(
      flags.versions === true ? cache.versionsOf(key).then(withTimes) : cache.get(key)
    )
  })
  if (fields === undefined) {
    throw new CommandError(EXIT.no, `no record ${JSON.stringify(key)} in cache ${flags.cache}`)
  }
  await writeNdjson([jsonFields(fields)])
  return EXIT.ok
}

function withTimes (versions: FieldVersions | undefined): Fields | undefined {
  const timeOf = (micros: number): string => new Date(micros / 1000).toISOString()
  return versions && Object.fromEntries(
    Object.entries(versions).map(([name, { expires, ...rest }]) => [
      name,
      { ...rest, at: timeOf(rest.version), ...expires && { expiresAt: timeOf(expires) } }
    ])
  )
}
