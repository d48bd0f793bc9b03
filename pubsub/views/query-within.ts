/**
 * A query that asks all replicas at once, and returns what has arrived by the deadline (SPEC C33).
 *
 * - A silent replica delays only its own placement groups.
 * - Unless the limit is reached, each shard is either searched to its end or listed as missed.
 */
import { groupedBy } from '../../engine/base/grouped.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { forEachConcurrently } from '../../engine/calls/lanes.js'
import type { Where } from '../../engine/query/query.js'
import type { ReadContext } from '../context.js'
import { readQueryPage, type QueryPosition } from '../requests/ask/query-records.js'
import { isRetryable } from '../requests/ask/request-client.js'
import type { FoundRecord } from '../requests/record-bytes.js'

export interface QueryWithinOptions extends CallOptions {
  /** The most records to return, from 1 to `limits.maxQueryPage` (10,000), which is the default. */
  readonly limit?: number
}

export interface QueryResult<R = FoundRecord> {
  /** The matching records, in no particular order. */
  readonly records: readonly R[]
  /** Whether records may be missing because shards were not searched in time. */
  readonly isPartial: boolean
  /** The shards that were not searched in time. `records` may include some of their records. */
  readonly missedShards: readonly number[]
}

/** @throws errors that are not retryable; UnavailableError if no node has been discovered */
export async function queryWithin (
  context: ReadContext,
  where: Where,
  { limit = context.limits.maxQueryPage, ...bounds }: QueryWithinOptions
): Promise<QueryResult> {
  const { router, requests, limits, ports } = context
  const call = requests.begin(bounds)
  if (router.isUndiscovered) await requests.heard(router, call)
  const { topology } = router
  const [records, missed] = [[] as FoundRecord[], [] as number[]]
  const search = async (group: number): Promise<void> => {
    const shards = topology.shardsOf(group)
    let after: QueryPosition | null = { shard: shards[0] as number, after: null }
    while (after !== null && records.length < limit) {
      const from: number = after.shard
      const now = router.topology
      const miss = (): void =>
        void missed.push(
          ...now.shardsOf(group).filter(shard => shard >= (now.childrenOf(from)[0] as number))
        )
      if (ports.clock.monotonicMs() > call.deadlineMs) return miss()
      try {
        const part = { call, group }
        const page = await readQueryPage(context, where, {
          limit: limit - records.length,
          after,
          part
        })
        records.push(...page.records.slice(0, limit - records.length))
        after = page.next
      } catch (error) {
        if (!isRetryable(error)) throw error
        return miss()
      }
    }
  }
  const byReplica = groupedBy(topology.allGroups(), group => router.replicas(group)[0])
  await Promise.all(
    [...byReplica.values()].map(groups => forEachConcurrently(groups, limits.maxGetsInFlight, search))
  )
  const missedShards = records.length < limit ? missed.sort((a, b) => a - b) : []
  return { records, isPartial: missedShards.length > 0, missedShards }
}
