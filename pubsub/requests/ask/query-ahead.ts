/**
 * Prefetches the remaining placement groups of a query page, with one parallel request to each
 * node. A query with few matches would otherwise take a round trip for every placement group.
 *
 * This is only an optimization. A placement group without a complete answer is requested
 * separately, with the usual retries and errors.
 */
import { groupedBy } from '../../../engine/base/grouped.js'
import type { Call } from '../../../engine/calls/call.js'
import type { Where } from '../../../engine/query/query.js'
import type { Topology } from '../../../engine/topology/topology.js'
import type { ReadContext } from '../../context.js'
import { decodeRecords, type FoundRecord } from '../record-bytes.js'
import { WITH_FALLBACK, isRetryable } from './request-client.js'

/** All matches in one placement group, and their share of the reply's size. */
export interface GroupMatches {
  readonly records: readonly FoundRecord[]
  readonly bytes: number
}

export class QueryPrefetch {
  readonly #topology: Topology
  readonly #matches = new Map<number, GroupMatches>()
  /** Nodes that failed, or that completed no placement group. */
  readonly #skipped = new Set<string>()

  constructor (
    private readonly context: ReadContext,
    private readonly where: Where,
    private readonly call: Call
  ) {
    this.#topology = context.router.topology
  }

  /** Undefined if the placement group was not read, or its shards were split since. */
  matchesOf (group: number): GroupMatches | undefined {
    return this.context.router.topology === this.#topology ? this.#matches.get(group) : undefined
  }

  /** @param limit the most records to fetch from each node */
  async readFrom (first: number, limit: number): Promise<void> {
    const { router, requests } = this.context
    const isWanted = (group: number): boolean => group >= first && !this.#matches.has(group)
    const byNode = groupedBy(
      [...this.#topology.allGroups()].filter(isWanted),
      group => router.replicas(group).find(node => router.isInSyncAt(node, group))
    )
    const avoided = new Set([...this.#skipped, ...requests.silentIn(this.call)])
    await Promise.all(
      [...byNode].map(async ([node, groups]) => {
        if (node === undefined || avoided.has(node) || router.topology !== this.#topology) return
        if (!await this.#ask(node, groups, limit)) this.#skipped.add(node)
      })
    )
  }

  /** @returns whether a placement group was completed */
  async #ask (node: string, wanted: readonly number[], limit: number): Promise<boolean> {
    const { context: { router: { cache }, requests, limits }, where, call } = this
    const topology = this.#topology
    const all = wanted.flatMap(group => topology.shardsOf(group))
    const shards = all.slice(0, limits.maxItemsPerRequest)
    const request = { cache, shape: topology.shape, where, shards, after: null, limit }
    const reply = await requests.ask(node, 'find', request, call, WITH_FALLBACK).catch(
      (error: unknown) => {
        if (!isRetryable(error)) throw error
      }
    )
    if (reply === undefined) return false
    const unread = reply.next?.shard ?? all[shards.length]
    const complete = wanted.filter(group =>
      unread === undefined || group < topology.groupOf(unread)
    )
    const found = decodeRecords(reply.records, limit, limits)
    const byGroup = groupedBy(found, ({ key }) => topology.groupOf(topology.shardOf(key)))
    for (const group of complete) {
      const records = byGroup.get(group) ?? []
      const bytes = reply.records.length * records.length / Math.max(1, found.length)
      this.#matches.set(group, { records, bytes })
    }
    return complete.length > 0
  }
}
