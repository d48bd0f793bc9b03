/**
 * `millpond forget-group GROUP` removes the committed cursors of a consumer group. Exit status 1
 * means that there is no such group.
 */
import { withClient, type CacheFlags } from '../../cluster.js'
import { EXIT, starting } from '../../failure.js'
import { writeNdjson } from '../../output.js'
import { noSuchGroup } from './groups.js'

export async function runForgetGroup (group: string, flags: CacheFlags): Promise<number> {
  const { cache } = flags
  const wasThere = await withClient(
    flags,
    client => starting(client.cache(cache).forgetGroup(group))
  )
  if (!wasThere) throw noSuchGroup(group, cache)
  await writeNdjson([{ cache, group }])
  return EXIT.ok
}
