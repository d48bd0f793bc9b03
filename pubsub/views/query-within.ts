/**
 * A query that asks all holders at once, and ends in time with what has come (SPEC C33).
 *
 *   invariants   a silent holder keeps only its own placement groups waiting
 *                each shard was searched to its end, or is named as missed, or the limit is reached
 */
import { groupedBy } from '../../engine/base/grouped.js'
import type { CallOptions } from '../../engine/calls/call.js'
import { inLanes } from '../../engine/calls/lanes.js'
import type { Where } from '../../engine/query/query.js'
import type { ReadContext } from '../context.js'
import { readQueryPage, type QueryPosition } from '../requests/ask/query-records.js'
import { mayBeAnswered } from '../requests/ask/request-client.js'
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

/** @throws errors that trying again does not mend; UnavailableError where no node was heard of */
export async function queryWithin (
  context: ReadContext,
  where: Where,
  { limit = context.limits.maxQueryPage, ...bounds }: QueryWithinOptions
): Promise<QueryResult> {
  const { router, requests, limits, ports } = context
  const call = requests.begin(bounds)
  if (router.isUnheard) await requests.heard(router, call)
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
          ...now.shardsOf(group).filter(shard => shard >= (now.heirsOf(from)[0] as number))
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
        if (!mayBeAnswered(error)) throw error
        return miss()
      }
    }
  }
  const byHolder = groupedBy(topology.allGroups(), group => router.holders(group)[0])
  await Promise.all(
    [...byHolder.values()].map(groups => inLanes(groups, limits.maxGetsInFlight, search))
  )
  const missedShards = records.length < limit ? missed.sort((a, b) => a - b) : []
  return { records, isPartial: missedShards.length > 0, missedShards }
}
