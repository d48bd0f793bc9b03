/** `millpond purge` (SPEC I16). It can be interrupted and run again. */
import type { PurgeProgress } from '../../../pubsub/admin/purge.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { EXIT } from '../../failure.js'
import { writeNdjson } from '../../output.js'
import { printEachOnce } from './obstacles.js'

export interface PurgeFlags extends CacheFlags {
  readonly force?: boolean
}

export async function runPurge (flags: PurgeFlags): Promise<number> {
  const [{ cache, force = false }, printReasons] = [flags, printEachOnce()]
  await withClient(
    flags,
    client => client.purge(cache, { force, onProgress: progress => printReasons(reasonsIn(progress)) })
  )
  await writeNdjson([{ cache, purged: true }])
  return EXIT.ok
}

function reasonsIn ({ groups, stores, silentNodes, otherShards }: PurgeProgress): string[] {
  const reasons = [
    ...groups.map(group =>
      `consumer group ${JSON.stringify(group)} to commit past the deletes. Run it, or pass ` +
      '--force to reset it'
    ),
    ...stores.map(node =>
      `the store of ${node}, which is away. Start that node, or destroy its disk and run ` +
      `millpond forget ${node}`
    ),
    ...silentNodes.map(node => `${node}, which does not answer`),
    ...otherShards === 0 || stores.length > 0
      ? []
      : [
        'shards that are moving, deletes that another replica or region lacks, or recent ' +
        'operations on sets, counters or sequenced fields, which can take 11 minutes'
      ]
  ]
  return reasons.map(reason => `waiting for ${reason}`)
}
