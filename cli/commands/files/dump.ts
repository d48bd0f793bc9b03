/**
 * `millpond dump` prints every record as a line of JSON, sorted by the bytes of the keys, so two
 * replicas with the same records print the same bytes. Records arrive shard by shard and must all
 * be held for sorting, so memory grows with the cache.
 */
import { setTimeout as sleep } from 'node:timers/promises'
import type { CacheRecord } from '../../../node/cache/cache-schema.js'
import type { MillpondClient } from '../../../node/client.js'
import { ConfigError, UnavailableError } from '../../../engine/errors.js'
import { intervals, namedNodeTimeoutMs } from '../../../engine/timing.js'
import { withClient, type CacheFlags } from '../../cluster.js'
import { EXIT } from '../../failure.js'
import { askMembers } from '../../members.js'
import { sortByKey, writeNdjson } from '../../output.js'
import { startWalkProgress } from '../../terminal/shares.js'
import { lineOfRecord } from '../records/lines.js'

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
  const pollMs = intervals.namedNodePollMs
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
