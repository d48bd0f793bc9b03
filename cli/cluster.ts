/**
 * Shared by all commands that use a cluster: the flags that say where it is, and a client that is
 * closed in any case.
 */
import { messageOf } from '../engine/base/thrown.js'
import { ConfigError, PermissionError } from '../engine/errors.js'
import { limits, type Limits } from '../engine/limits.js'
import { connect, type MillpondClient } from '../node/client.js'
import { cachesRunBy } from '../replication/membership/heartbeat.js'
import { isHintPattern } from '../replication/messages/subjects.js'
import type { ClientConfig } from '../node/config.js'
import type { MillpondEvent } from '../node/events.js'
import type { Wiring } from '../node/wiring.js'
import { starting } from './failure.js'
import { askMembers } from './members.js'

export interface ClusterFlags {
  readonly cluster: string
  readonly client: ClientConfig
  /** Default: `limits`. */
  readonly limits?: Limits
}

export interface CacheFlags extends ClusterFlags {
  readonly cache: string
}

/**
 * Commands await every write and report its failure themselves, so this prints only the underlying
 * connection problems.
 */
function onEvent (event: MillpondEvent): void {
  if (event.type !== 'connection-problem') return
  if (event.error instanceof PermissionError && isReportedByCall(event.error)) return
  process.stderr.write(`millpond: ${messageOf(event.error)}\n`)
}

/** Whether a start or a request fails with this error, and so reports it anyway. */
function isReportedByCall ({ operation, subject }: PermissionError): boolean {
  return operation === 'publish' || !isHintPattern(subject)
}

/**
 * Reports a misspelled cache name at once. A program would instead wait for the cache to be added.
 * @throws ConfigError if no node runs the cache
 */
async function assertRuns (client: MillpondClient, cluster: string, cache: string): Promise<void> {
  if (client.caches.includes(cache)) return
  const { nodes } = await askMembers(client) // the client may not have discovered all nodes yet
  // the role `writer` may not read the status
  const run = [...new Set([...client.caches, ...cachesRunBy(nodes)])]
  if (run.includes(cache)) return
  throw new ConfigError(
    `cluster ${cluster} does not run cache ${JSON.stringify(cache)}; it runs ${run.join(', ')}`
  )
}

/**
 * Runs `use` with a client, and always closes the client.
 * @param flags include the name of a cache if the command uses one
 * @throws whatever `starting` or `use` throws
 */
export async function withClient<T> (
  flags: ClusterFlags & Partial<CacheFlags>,
  use: (client: MillpondClient) => Promise<T>,
  wiring: Wiring = {}
): Promise<T> {
  const client = await starting(
    connect(flags.client, { onEvent, limits: flags.limits ?? limits, ...wiring })
  )
  try {
    const { cluster, cache } = flags
    if (cache !== undefined) await assertRuns(client, cluster, cache)
    return await use(client)
  } finally {
    await client.close()
  }
}
