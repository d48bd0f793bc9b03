/**
 * How commands use a cluster as a client: connecting and closing, collecting the status of all
 * nodes, and limiting a consumer's rate.
 */
import { messageOf } from '../engine/base/thrown.js'
import { ConfigError, PermissionError } from '../engine/errors.js'
import { limits, type Limits } from '../engine/limits.js'
import type { StatusOptions } from '../node/caches.js'
import { connect, type MillpondClient } from '../node/client.js'
import type { ClientConfig } from '../node/config.js'
import type { MillpondEvent } from '../node/events.js'
import type { Wiring } from '../node/wiring.js'
import { DEFAULT_BATCH_SIZE, type ConsumeOptions } from '../pubsub/consumer/options.js'
import type { NodeStatus } from '../pubsub/protocol/status.js'
import { cachesRunBy } from '../replication/membership/heartbeat.js'
import { isHintPattern } from '../replication/transport/subjects.js'
import { starting } from './failure.js'

/*
 * Collects the status of all nodes. A client may not have discovered every node yet, and a dead
 * node stays a member for a few seconds. So the members that each node reports are asked too, until
 * no new name appears.
 */

export interface MembersAnswer {
  /** Sorted by name. */
  readonly nodes: readonly NodeStatus[]
  /** Known nodes that did not answer, and why. */
  readonly unanswered: ReadonlyArray<{ readonly node: string, readonly problem: string }>
}

/**
 * @returns the answers, with `denial` set if NATS does not let this user ask, as with the role
 *   `writer`
 */
export async function askMembers (
  client: MillpondClient,
  options?: StatusOptions
): Promise<MembersAnswer & { readonly denial: PermissionError | undefined }> {
  const nodes: NodeStatus[] = []
  const unanswered: Array<{ node: string, problem: string }> = []
  let denial: PermissionError | undefined
  const asked = new Set<string>()
  for (let names = [...client.nodes]; names.length > 0;) {
    for (const name of names) asked.add(name)
    const answers = await Promise.allSettled(names.map(name => client.statusOf(name, options)))
    answers.forEach((answer, i) => {
      if (answer.status === 'fulfilled') return void nodes.push(answer.value)
      unanswered.push({ node: names[i] ?? '', problem: messageOf(answer.reason) })
      if (answer.reason instanceof PermissionError) denial = answer.reason
    })
    names = [...new Set(nodes.flatMap(({ members }) => members))].filter(name => !asked.has(name))
  }
  return { nodes: nodes.sort((a, b) => a.node < b.node ? -1 : 1), unanswered, denial }
}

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
export async function assertRuns (
  client: MillpondClient,
  cluster: string,
  cache: string
): Promise<void> {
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

/** Batches are small enough to come several times a second. */
const BATCHES_PER_SECOND = 10

/**
 * Returns the consumer options for a rate limit in records per second, or no options without a
 * limit.
 */
export function atRate (
  ratePerSecond: number | undefined
): Pick<ConsumeOptions, 'ratePerSecond' | 'batchSize'> {
  if (ratePerSecond === undefined) return {}
  const batchSize = Math.min(DEFAULT_BATCH_SIZE, Math.ceil(ratePerSecond / BATCHES_PER_SECOND))
  return { ratePerSecond, batchSize: Math.max(1, batchSize) }
}

export interface SuppressionFlags {
  readonly skipUnchanged?: true | string[]
  readonly minInterval?: number
}

/** The options of a consumer for `--skip-unchanged` and `--min-interval`. */
export function suppressing (
  flags: SuppressionFlags
): Pick<ConsumeOptions, 'skipUnchanged' | 'minIntervalMs'> {
  return { skipUnchanged: flags.skipUnchanged ?? false, minIntervalMs: flags.minInterval ?? 0 }
}
