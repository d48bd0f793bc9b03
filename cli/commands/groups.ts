/** `millpond groups`: the consumer groups of a cache, a line of JSON each. */
import { withClient, type CacheFlags } from '../cluster.js'
import { EXIT, starting } from '../failure.js'
import { writeNdjson } from '../output.js'

export async function runGroups (flags: CacheFlags): Promise<number> {
  const groups = await withClient(
    flags,
    client => starting(client.cache(flags.cache).consumerGroups())
  )
  await writeNdjson(groups.map(({ name, shards, usedAtMs }) => (
    { group: name, shards, used: usedAtMs === null ? null : new Date(usedAtMs).toISOString() }
  )))
  return EXIT.ok
}
