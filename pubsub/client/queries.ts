/**
 * Queries and scans over all shards of a cache, from a node or a client. They go through one
 * placement group after the other, and one replica answers each page. If a query has few matches,
 * it reads many placement groups at once.
 *
 * Within a shard, records come in key order. A position is therefore a shard and a key, and means
 * the same on every replica, so a reader can continue at any replica, later or from another
 * process. Nodes keep no state between pages. A query page has at most limits.maxQueryPage records,
 * and about limits.maxPollReplyBytes.
 */
import { interruptible, onAbort, untilAborted, type Call,
  type CallOptions } from '../../engine/async/call.js'
import { forEachConcurrently } from '../../engine/async/concurrency.js'
import { chunksOf, groupedBy } from '../../engine/base/collections.js'
import { assertInteger } from '../../engine/checks/options.js'
import { EnvelopeError, LimitError, UnavailableError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import { parseWhere, type Where } from '../../engine/query/query.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import type { Topology } from '../../engine/topology/topology.js'
import type { ReadContext } from '../context.js'
import { decodeRecords, type FoundRecord } from '../protocol/codecs.js'
import type { ReadReply, RequestBody } from '../protocol/requests.js'
import { positionNow, positionOf, unlessSplit, wasReturned,
  type WalkPosition } from '../protocol/splits.js'
import { isRetryable, WITH_FALLBACK } from './request-client.js'

/*
 * Yields the records of a scan or query one by one. A page has up to 10,000, and the caller's loop
 * over them never waits for I/O. So a large page is cut into chunks, between which the event loop
 * can run (SPEC B6).
 */

type RecordPages = AsyncIterable<readonly FoundRecord[]>

/**
 * @param pagesUntil gets a signal that is aborted by the caller's signal, and by `return()`
 * @throws AbortedError; the errors of the pages
 */
function eachRecord (
  { ports, limits }: Pick<ReadContext, 'ports' | 'limits'>,
  pagesUntil: (signal: AbortSignal) => RecordPages,
  signal: AbortSignal | undefined
): AsyncGenerator<FoundRecord, void, undefined> {
  return interruptible(async function* (returned) {
    const slicer = timeSlicerOf(ports)
    const ending = new AbortController()
    const stops = [returned, signal].map(each =>
      each && onAbort(each, () => ending.abort(each.reason))
    )
    if (signal?.aborted === true) ending.abort(signal.reason)
    try {
      for await (const page of pagesUntil(ending.signal)) {
        const chunks = chunksOf(page, limits.maxRecordsPerPiece)
        for (const chunk of chunks) {
          if (chunks.length > 1 && slicer.isOver()) await slicer.next()
          yield* untilAborted(chunk, signal)
        }
      }
    } catch (error) {
      if (!returned.aborted) throw error
    } finally {
      for (const stop of stops) stop?.()
      await slicer.giveWay(0) // as TimeSlicer.atEnd does for a promise
    }
  })
}

/*
 * The replica that a scan or query reads at a named node. The node is asked for its placement
 * groups, because its last heartbeat may be stale. It is asked only once, and the read fails if the
 * node gives up a group or goes away. Asking again would return fewer groups, and make a partial
 * read look complete.
 */

class NamedReplica {
  readonly node: string
  readonly #context: ReadContext
  #groups: ReadonlySet<number> | undefined

  constructor (context: ReadContext, node: string) {
    this.#context = context
    this.node = node
  }

  /**
   * The placement groups that the node held at the first call.
   * @throws UnavailableError if the node is not known to run the cache; the errors of
   *   RequestClient.ask
   */
  async groups (call: Call): Promise<ReadonlySet<number>> {
    const { node } = this
    const { router, requests } = this.#context
    const { cache, topology: { shape } } = router
    if (!router.knows(node)) {
      throw new UnavailableError(
        `no node named ${node} is known to run cache ${cache}. Check the name with millpond ` +
          'status'
      )
    }
    this.#groups ??= new Set(await requests.ask(node, 'held', { cache, shape }, call))
    return this.#groups
  }
}

/*
 * Prefetches the remaining placement groups of a query page, with one parallel request to each
 * node. A query with few matches would otherwise take a round trip for every placement group.
 *
 * This is only an optimization. A placement group without a complete answer is requested
 * separately, with the usual retries and errors.
 */

/** All matches in one placement group, and their share of the reply's size. */
export interface GroupMatches {
  readonly records: readonly FoundRecord[]
  readonly bytes: number
}

class QueryPrefetch {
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

/**
 * Where a query continues: in this shard, after this key. It is plain data that is valid on every
 * node and never expires.
 */
export interface QueryPosition {
  readonly shard: number
  readonly after: string | null
  /** The position in a shard that has since been split or merged. */
  readonly parent?: QueryPosition
}

export interface FindPageOptions extends CallOptions {
  /** Most records of the page. Default and maximum: limits.maxQueryPage. */
  readonly limit?: number
  /** The `next` of the previous page. */
  readonly after?: QueryPosition | null
  /** Must be the same for all pages of a query. Default: any replica of each shard is read. */
  readonly replica?: NamedReplica
  /** Limits the page to this placement group, and uses the deadline of this call. */
  readonly part?: { readonly group: number, readonly call: Call }
}

export interface QueryRecordsOptions extends CallOptions {
  /** Most records of all pages. Default: all. */
  readonly limit?: number
  /** Read this node's replica, and only the shards it holds; default: any replica of each shard. */
  readonly node?: string
}

export interface FoundRecords {
  readonly records: readonly FoundRecord[]
  /**
   * Where the next page begins; null at the end. A page may be short, or empty, and not the last.
   */
  readonly next: QueryPosition | null
}

/**
 * Reads one page of the records that meet all conditions. Concurrent writes may or may not be
 * included.
 * @throws TypeError, QueryError or LimitError for wrong arguments; NotIndexedError (or a
 *   RemoteError with its code); UnavailableError or TimeoutError if no replica answers
 */
export async function readQueryPage (
  { router, requests, ports, limits }: ReadContext,
  where: Where,
  { limit = limits.maxQueryPage, after = null, replica, part, ...bounds }: FindPageOptions = {}
): Promise<FoundRecords> {
  parseWhere(where, limits)
  checkPageLimit(limit, limits)
  const call = part?.call ?? requests.begin(bounds)
  if (router.isUndiscovered) await requests.untilDiscovered(router, call)
  checkPosition(after, router.topology)
  const held = replica === undefined ? undefined : await replica.groups(call)
  const records: FoundRecord[] = []
  let bytes = 0
  let looked = 0
  const start = after ?? { shard: router.topology.shardAt(0), after: null }
  let position: QueryPosition | null = start
  const ahead = part === undefined && replica === undefined
    ? new QueryPrefetch({ router, requests, ports, limits }, where, call)
    : undefined
  const firstGroup = router.topology.groupOf(positionNow(start, router.topology).shard)
  while (position !== null && records.length < limit && bytes < limits.maxPollReplyBytes) {
    const { topology } = router
    const now: QueryPosition = positionNow(position, topology)
    const { shard: from, after: above } = now
    const group = topology.groupOf(from)
    if (held?.has(group) === false) {
      position = startOfGroup(group + 1, topology)
      continue
    }
    // The placement groups that the page has completed give an estimate of how many matches remain.
    if (ahead !== undefined && group > firstGroup && isStartOf(group, now, topology)) {
      const capacity = limit - records.length
      const expected = records.length / (group - firstGroup) * (topology.shape.groups - group)
      if (ahead.matchesOf(group) === undefined && expected <= capacity) {
        await ahead.readFrom(group, capacity)
      }
      const matches = ahead.matchesOf(group)
      if (matches !== undefined && matches.records.length <= capacity) {
        records.push(...matches.records)
        bytes += matches.bytes
        position = startOfGroup(group + 1, topology)
        continue
      }
    }
    const left = topology.shardsOf(group).filter(shard => shard >= from)
    const shards = left.slice(0, now.parent === undefined ? limits.maxItemsPerRequest : 1)
    const request = {
      cache: router.cache,
      shape: topology.shape,
      where,
      shards,
      after: above,
      limit: limit - records.length
    }
    const asking: Promise<ReadReply<'find'>> = replica === undefined
      ? requests.askReplica(router, group, 'find', request, call)
      : requests.ask(replica.node, 'find', request, call)
    const reply: ReadReply<'find'> | undefined = await unlessSplit(router, topology, asking)
    if (reply === undefined) continue
    looked += reply.looked
    // A node that asks itself waits for no message, so without yielding nothing else would run
    // until the page is full. Decoding the records costs as much as finding them.
    if (looked >= limits.maxQueryRecordsPerTurn) {
      looked = 0
      await timeSlicerOf(ports).next()
    }
    const found = decodeRecords(reply.records, limit - records.length, limits)
    records.push(...found.filter(({ key }) => !wasReturned(key, now, topology)))
    bytes += reply.records.length
    position = reply.next === null
      ? nextPosition(left[shards.length], now, topology)
      : { ...now, ...checkProgress(reply.next, shards, above) }
    if (part && position && topology.groupOf(position.shard) !== part.group) position = null
    // A sparse query over a large cache ends its page before the timeout, and the next page
    // continues.
    if (ports.clock.monotonicMs() >= call.deadlineMs - call.timeoutMs / 2) break
  }
  return { records, next: position }
}

/**
 * All records that meet all conditions, or the first `limit` of them, a page at a time.
 * @throws what readQueryPage throws
 */
export function queryRecords (
  context: ReadContext,
  where: Where,
  options: QueryRecordsOptions = {}
): AsyncGenerator<FoundRecord, void, undefined> {
  return eachRecord(
    context,
    signal => queryPages(context, where, { ...options, signal }),
    options.signal
  )
}

async function* queryPages (
  context: ReadContext,
  where: Where,
  { limit, node, ...bounds }: QueryRecordsOptions
): RecordPages {
  if (limit !== undefined) checkLimit(limit)
  const named = node === undefined ? {} : { replica: new NamedReplica(context, node) }
  let left = limit ?? Infinity
  let after: QueryPosition | null = null
  do {
    const { records, next }: FoundRecords = await readQueryPage(context, where, {
      limit: Math.min(left, context.limits.maxQueryPage),
      after,
      ...named,
      ...bounds
    })
    yield records
    left -= records.length
    after = next
  } while (after !== null && left > 0)
}

/**
 * The start of the next shard of the placement group, or of the next group after its last shard.
 */
function nextPosition (
  next: number | undefined,
  from: QueryPosition,
  topology: Topology
): QueryPosition | null {
  return next === undefined
    ? startOfGroup(topology.groupOf(from.shard) + 1, topology)
    : positionOf(next, from, topology)
}

/** The start of a placement group, or null after the last one. */
function startOfGroup (group: number, topology: Topology): QueryPosition | null {
  const [shard] = topology.shardsOf(group)
  return shard === undefined ? null : { shard, after: null }
}

function isStartOf (group: number, position: QueryPosition, topology: Topology): boolean {
  const { shard, after, parent } = position
  return shard === topology.shardsOf(group)[0] && after === null && parent === undefined
}

/** Rejects a position that has not advanced, which would make the query loop forever. */
function checkProgress (
  next: QueryPosition,
  shards: readonly number[],
  above: string | null
): QueryPosition {
  const at = shards.indexOf(next.shard)
  const ahead = at > 0 ||
    (at === 0 && next.after !== null && (above === null || next.after > above))
  if (!ahead) {
    throw new EnvelopeError('shape', 'the reply to a query has a position before the requested one')
  }
  return next
}

/** @throws TypeError */
export function checkLimit (limit: number): void {
  assertInteger('limit', limit, 1, Infinity, TypeError)
}

/** @throws TypeError, LimitError */
export function checkPageLimit (limit: number, limits: Limits): void {
  checkLimit(limit)
  if (limit > limits.maxQueryPage) {
    throw new LimitError(
      `limit ${limit} is more than the ${limits.maxQueryPage} records a page may have; read ` +
        'several pages'
    )
  }
}

function checkPosition (after: unknown, topology: Topology): void {
  if (after === null) return
  const { shard, after: key } = after as Partial<QueryPosition>
  if (
    typeof shard !== 'number' || !topology.knows(shard) ||
    (key !== null && typeof key !== 'string')
  ) throw new TypeError('after must be the `next` of an earlier page of this cache')
}

/*
 * A query that asks all replicas at once, and returns what has arrived by the deadline (SPEC C33).
 *
 * - A silent replica delays only its own placement groups.
 * - Unless the limit is reached, each shard is either searched to its end or listed as missed.
 */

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
  if (router.isUndiscovered) await requests.untilDiscovered(router, call)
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
    [...byReplica.values()].map(groups =>
      forEachConcurrently(groups, limits.maxGetsInFlight, search)
    )
  )
  const missedShards = records.length < limit ? missed.sort((a, b) => a - b) : []
  return { records, isPartial: missedShards.length > 0, missedShards }
}

/*
 * A scan reads all records of a cache, one placement group after the other, shard by shard and in
 * key order. One replica answers each page, which may span several small shards. Nodes keep no
 * state between pages.
 */

export interface ScanRecordsOptions extends CallOptions {
  /** Read this node's replica, and only the shards it holds; default: any replica of each shard. */
  readonly node?: string
}

/** @throws UnavailableError or TimeoutError if no replica answers; AbortedError */
export function scanRecords (
  context: ReadContext,
  options: ScanRecordsOptions
): AsyncGenerator<FoundRecord, void, undefined> {
  return eachRecord(context, signal => scanPages(context, { ...options, signal }), options.signal)
}

/**
 * @param start where to continue an earlier scan
 * @param most the most records of a page
 */
export async function* scanPages (
  context: ReadContext,
  { node, ...bounds }: ScanRecordsOptions,
  start?: WalkPosition,
  most = context.limits.maxScanPage
): RecordPages {
  const { router, requests, limits, ports } = context
  const slicer = timeSlicerOf(ports)
  // One timeout covers the first page and everything that it needs.
  let first: Call | undefined = requests.begin(bounds)
  if (router.isUndiscovered) await requests.untilDiscovered(router, first)
  const { cache } = router
  const held = node === undefined ? undefined : await new NamedReplica(context, node).groups(first)
  const mostShards = Math.min(limits.maxShardsPerPoll, limits.maxItemsPerRequest)
  // The first page is small, because the code may not be warmed up yet.
  let limit = Math.min(limits.maxRecordsPerPiece, most)
  const firstGroup = start ? router.topology.groupOf(positionNow(start, router.topology).shard) : 0
  for (const group of router.topology.allGroups()) {
    if (group < firstGroup || held?.has(group) === false) continue
    let position: WalkPosition = start !== undefined && group === firstGroup ? start : {
      shard: router.topology.shardsOf(group)[0] as number,
      after: null
    }
    for (;;) {
      const { topology, topology: { shape } } = router
      const { shard, after, parent } = position = positionNow(position, topology)
      const [shards, at] = [topology.shardsOf(group), topology.placeInGroup(shard)]
      const following = shards.slice(at + 1, parent === undefined ? at + mostShards : 0)
      const request: RequestBody<'scan'> = { cache, shape, shard, after, limit, following }
      const call = first ?? requests.begin(bounds)
      first = undefined
      const reply: ReadReply<'scan'> | undefined = await unlessSplit(
        router,
        topology,
        node === undefined
          ? requests.askReplica(router, group, 'scan', request, call)
          : requests.ask(node, 'scan', request, call)
      )
      if (slicer.isOver()) await slicer.next() // the local node may have used up the time slice
      slicer.isOver() // starts a new time slice here, not at the next request
      if (reply === undefined || reply.isReading === true) continue
      const records = decodeRecords(reply.records, limit, limits)
      const { followed, more, next } = reply
      const isAhead = next !== null && (followed > 0 || after === null || next > after)
      if (followed > following.length || (more && !isAhead)) {
        throw new EnvelopeError('shape', 'the reply to a scan has no position to continue from')
      }
      if (records.length > 0) limit = most
      const from = position
      yield parent === undefined
        ? records
        : records.filter(it => !wasReturned(it.key, from, topology))
      const later = shards[at + followed + (more ? 0 : 1)]
      if (later === undefined) break
      position = more
        ? { ...position, shard: later, after: next }
        : positionOf(later, position, topology)
    }
  }
}
