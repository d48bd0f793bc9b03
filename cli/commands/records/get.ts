/**
 * `millpond get KEY`: a record's fields as one line of JSON. Status 1 says that there is no such
 * record, and 2 that nobody could say.
 */
import { withClient, type CacheFlags } from '../../cluster.js'
import { CommandError, EXIT, starting } from '../../failure.js'
import { jsonFields } from '../../../connectors/files/json-fields.js'
import { writeNdjson } from '../../output.js'

export async function runGet (key: string, flags: CacheFlags): Promise<number> {
  const fields = await withClient(flags, client => starting(client.cache(flags.cache).get(key)))
  if (fields === undefined) {
    throw new CommandError(EXIT.no, `no record ${JSON.stringify(key)} in cache ${flags.cache}`)
  }
  await writeNdjson([jsonFields(fields)])
  return EXIT.ok
}
