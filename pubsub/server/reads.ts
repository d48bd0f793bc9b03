/**
 * Answers reads of current records from this node's replica: gets, scans, queries and documents.
 */
import { chunksOf, groupedBy } from '../../engine/base/collections.js'
import { EnvelopeError, KindError } from '../../engine/errors.js'
import { assertNotDeleted, bytesOfUpdate, generationOf, isDocumentState, seriesName, seriesOf,
  storedBytes } from '../../engine/fields/document.js'
import type { Limits } from '../../engine/limits.js'
import { pageOfUnordered, type KeyOrder, type KeyPage } from '../../engine/query/key-order.js'
import { parseWhere, type Condition, type Where } from '../../engine/query/query.js'
import type { Entry } from '../../engine/record/entry.js'
import { currentRow, isDeleted, kindIn } from '../../engine/record/reading.js'
import { statesOfField } from '../../engine/record/record.js'
import { NO_ROW, sizeOfRow, type Row } from '../../engine/row/row.js'
import type { Shard } from '../../engine/shard.js'
import { runInSlices, timeSlicerOf, type SlicerPorts } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { assertTombstonesReadable, lastDropped,
  NO_HORIZON } from '../../engine/tombstones/horizon.js'
import { latestFieldClear } from '../../engine/write/operations.js'
import type { Replicator } from '../../replication/replicator.js'
import { keysPerColdRead, WHOLE_SHARD, type ColdReadOptions,
  type RecordsNeeded } from '../../storage/residency.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { encodeChanges, encodeRows, type EncodedRecord } from '../protocol/codecs.js'
import { capacityOfReply, type ReadReply, type RequestBody } from '../protocol/requests.js'
import { assertReadable } from './shard-checks.js'

/*
 * Pages of the keys of a shard. The first page of a large shard waits while the keys are sorted,
 * over many time slices. If the reader has no time for that, the page is built without the sorted
 * order (SPEC B12).
 */

export interface PageContext {
  readonly ports: SlicerPorts
  readonly limits: Limits
}

/**
 * A page with less time than this does not wait for the keys to be sorted, since one turn of the
 * event loop may take as long.
 */
const MIN_ORDER_WAIT_MS = 100

/**
 * @param waitMs the longest time to wait for the sorting. Default: 0
 * @param answer may be called many time slices later, so it has to check its shard again
 */
export function onceOrdered<T> (
  context: PageContext,
  order: KeyOrder | undefined,
  { waitMs = 0 }: { readonly waitMs?: number | undefined },
  answer: () => T
): T | Promise<T> {
  if (order === undefined || order.isWhole || waitMs < MIN_ORDER_WAIT_MS) return answer()
  const { ports, ports: { clock } } = context
  const untilMs = clock.monotonicMs() + waitMs
  const isWanted = (): boolean => clock.monotonicMs() < untilMs
  return runInSlices(order.filling(), context, { isWanted, hasPriority: true })
    .then(() => timeSlicerOf(ports).run(answer))
}

/**
 * Which records of its first shard a page needs loaded. For an oversize shard, the reply may be
 * "not ready yet".
 */
export function needOfKeys (
  shards: Pick<ShardSet, 'isOversize' | 'incarnationOf'>,
  shard: number,
  asked: RequestBody<'scan'> | RequestBody<'export'> | RequestBody<'find'>,
  limits: Limits
): {
  readonly need: RecordsNeeded,
  readonly terms?: ColdReadOptions<ReadReply<'scan'> | ReadReply<'export'>>
} {
  const { after, waitMs = 0 } = asked
  if ('where' in asked || !shards.isOversize(shard)) return { need: WHOLE_SHARD }
  const incarnation = shards.incarnationOf(shard)
  const unfinished = () =>
    'limit' in asked
      ? { records: encodeChanges([]), more: true, followed: 0, next: after, isReading: true }
      : { records: [], resets: [], incarnation, hasTombstones: false, forgotten: 0, more: true }
  return {
    need: { kind: 'page', after, most: 'limit' in asked ? asked.limit : limits.maxWritesPerBatch },
    terms: {
      timeoutMs: Math.min(Math.max(waitMs, MIN_ORDER_WAIT_MS), intervals.coldWaitMs),
      unfinished
    }
  }
}

/** Like KeyOrder.page, but also works while the keys are not sorted. */
export function keysAbove (
  shard: Shard | undefined,
  after: string | null,
  most: number,
  isWanted: (key: string) => boolean = () => true
): KeyPage {
  const order = shard?.keyOrder()
  return order?.isWhole === true
    ? order.page(after, most, isWanted)
    : pageOfUnordered([...shard?.index.keys() ?? []], after, most, isWanted)
}

/** Reads the keys in order until the reply is full. The remaining keys are left out. */
export function getRecords (
  replicator: Replicator,
  asked: RequestBody<'get'>,
  limits: Limits
): ReadReply<'get'> | Promise<ReadReply<'get'>> {
  const { keys } = asked
  const shards = keys.map(key => replicator.shards.homeOf(key))
  for (const shard of new Set(shards)) assertHomeReadable(replicator, shard)
  if (shards.some(shard => replicator.shards.mustWait(shard))) {
    return coldRows(replicator, asked, shards, limits).then(rows =>
      rowsThatFit(
        replicator,
        { ...asked, keys: keys.slice(0, rows.length) },
        limits,
        i => rows[i] as Row
      )
    )
  }
  // Lookups are bound by memory latency. In a tight loop the CPU overlaps several of them.
  const heads = keys.map((key, i) => replicator.shards.headOf(shards[i] as number, key))
  return rowsThatFit(
    replicator,
    asked,
    limits,
    i => replicator.shards.rowAt(shards[i] as number, heads[i], asked.part)
  )
}

/** @param home a shard, or the parent that still holds its records */
function assertHomeReadable (replicator: Replicator, home: number): void {
  const { topology } = replicator
  assertReadable(
    replicator,
    topology.isParent(home) ? topology.childrenOf(home)[0] as number : home
  )
}

/**
 * Reads several cold shards in parallel, and starts no further one once the reply is full.
 * @param shards the shard of each key
 * @returns the encoded values of the first keys
 */
async function coldRows (
  replicator: Replicator,
  asked: RequestBody<'get'>,
  shards: readonly number[],
  limits: Limits
): Promise<Row[]> {
  const { keys, part } = asked
  const table = replicator.shards
  const rows = keys.map(() => NO_ROW)
  const byShard = groupedBy(keys.entries(), ([place]) => shards[place] as number)
  const coldReads = [...byShard.values()].flatMap(all => chunksOf(all, keysPerColdRead(limits)))
    .map(some => ({ some, first: some[0]?.[0] as number })).sort((a, b) => b.first - a.first)
  let capacity = capacityOfReply(asked, limits)
  const worker = async (): Promise<void> => {
    for (let next; capacity > 0 && (next = coldReads.pop()) !== undefined;) {
      const { some, first } = next
      const shard = shards[first] as number
      await table.withShard(shard, { kind: 'keys', keys: some.map(([, key]) => key) }, () => {
        assertHomeReadable(replicator, shard)
        for (const [place, key] of some) {
          capacity -= sizeOfRow(rows[place] = table.rowAt(shard, table.headOf(shard, key), part))
        }
      })
    }
  }
  await Promise.all(Array.from({ length: Math.min(coldReads.length, limits.maxColdReads) }, worker))
  return rows.slice(0, coldReads.at(-1)?.first)
}

function rowsThatFit (
  replicator: Replicator,
  asked: RequestBody<'get'>,
  limits: Limits,
  rowAt: (place: number) => Row
): ReadReply<'get'> {
  const rows: Row[] = []
  let capacity = capacityOfReply(asked, limits)
  while (rows.length < asked.keys.length) {
    const row = rowAt(rows.length)
    capacity -= sizeOfRow(row)
    if (rows.length > 0 && capacity < 0) break
    rows.push(row)
  }
  replicator.keysRead += rows.length
  return encodeRows(rows)
}

/** A reply to a scan while it is being filled. */
interface ScanPage {
  readonly records: EncodedRecord[]
  readonly most: number
  capacityBytes: number
}

/**
 * A further shard is started only while the reply has capacity, and a large shard only as the first
 * of a reply.
 * @param behindPartialShard if the first shard is partial, where the loaded part ends (see
 *   Selection.next)
 */
export function scanShard (
  replicator: Replicator,
  asked: RequestBody<'scan'>,
  limits: Limits,
  behindPartialShard: string | null = null
): ReadReply<'scan'> | Promise<ReadReply<'scan'>> {
  const most = Math.min(asked.limit, limits.maxQueryCandidates)
  const page: ScanPage = { records: [], most, capacityBytes: capacityOfReply(asked, limits) }
  let [followed, examined] = [-1, 0]
  let next: string | null = null
  const { following = [] } = asked
  const oversize = following.findIndex(shard => replicator.shards.isOversize(shard))
  const shards = [asked.shard, ...following.slice(0, oversize === -1 ? undefined : oversize)]
  const work = (place: number): boolean => {
    const shard = shards[place] as number
    assertReadable(replicator, shard)
    const found = replicator.shards.withRecords(shard)
    if (followed >= 0 && (found?.index.size ?? 0) > limits.maxKeysPerPage) return false
    followed++
    if (found === undefined) return true
    next = addAbove(page, found, followed === 0 ? asked.after : null)
    if (followed === 0) next ??= behindPartialShard
    examined += found.index.size
    const isFull = next !== null || page.records.length >= most || page.capacityBytes <= 0
    return !isFull && examined < limits.maxQueryRecordsPerTurn
  }
  const end = () => ({ records: encodeChanges(page.records), more: next !== null, followed, next })
  return replicator.shards.withEachShard({ shards, work, end })
}

/** @returns the key after which the scan of the shard continues, or null at its end */
function addAbove (page: ScanPage, found: Shard, after: string | null): string | null {
  const { index, now } = found
  const { records, most } = page
  const { keys, next } = keysAbove(found, after, most - records.length, key => {
    const head = index.get(key)
    return head !== undefined && !isDeleted(head, now)
  })
  for (const key of keys) {
    if (page.capacityBytes <= 0) return (records.at(-1) as EncodedRecord).key
    const head = index.get(key) as Entry
    const row = currentRow(head, now)
    page.capacityBytes -= key.length + sizeOfRow(row)
    records.push({ key, row, version: found.versionOf(head) })
  }
  return next
}

/* Queries, which are answered from the secondary indexes of this node, a page at a time. */

/**
 * Goes through the shards until the page is full, or has cost so much that other readers should
 * run.
 */
export function queryPage (
  replicator: Replicator,
  { where, shards, after, limit, ...asked }: RequestBody<'find'>,
  limits: Limits
): ReadReply<'find'> | Promise<ReadReply<'find'>> {
  const conditions = conditionsOf(where, limits)
  const capacity = capacityOfReply(asked, limits)
  const records: EncodedRecord[] = []
  /** Where to continue, if the page ended within a shard. */
  let next: ReadReply<'find'>['next'] = null
  let bytes = 0
  let looked = 0
  let above = after
  const work = (place: number): boolean => {
    const shard = shards[place] as number
    assertReadable(replicator, shard)
    const order = shard === shards[0]
      ? null
      : replicator.shards.indexes.of(shard)?.orderFor(conditions)
    if (order?.isWhole === false) {
      next = { shard, after: null } // the next page waits for the sorting
      return false
    }
    const page = replicator.shards.indexes.query(shard, conditions, {
      limit: limit - records.length,
      after: above,
      maxBytes: capacity - bytes
    })
    for (const { key, row } of page.records) {
      const version = replicator.shards.versionOf(shard, key)
      if (version !== undefined) records.push({ key, row, version })
    }
    bytes += page.bytes
    looked += page.looked
    above = null
    if (page.next !== null) next = { shard, after: page.next }
    return next === null && records.length < limit && bytes < capacity &&
      looked < limits.maxQueryRecordsPerTurn
  }
  const end = (visited: number): ReadReply<'find'> => {
    const shard = shards[visited]
    if (shard !== undefined) next ??= { shard, after: null }
    return { records: encodeChanges(records), next, looked }
  }
  return replicator.shards.withEachShard({ shards, work, end })
}

/** The client has already checked `where`, so an invalid one here means a malformed message. */
export function conditionsOf (where: Where, limits: Limits): Condition[] {
  try {
    return parseWhere(where, limits)
  } catch (error) {
    throw error instanceof TypeError ? new EnvelopeError('shape', error.message) : error
  }
}

/* Documents: the updates that the reader lacks. This does not need Yjs. */

type Reply = ReadReply<'document'>

/** @throws UnavailableError, KindError, DocumentDeletedError, StoreError */
export function documentUpdates (
  replicator: Replicator,
  asked: RequestBody<'document'>
): Reply | Promise<Reply> {
  const { shards, topology } = replicator
  const { key, field } = asked
  const shard = shards.homeOf(key)
  assertReadable(replicator, topology.shardOf(key))
  return shards.withShard(shard, { kind: 'keys', keys: [key] }, (): Reply => {
    assertReadable(replicator, topology.shardOf(key))
    const { horizon = NO_HORIZON, now = 0 } = shards.withRecords(shard) ?? {}
    const head = shards.headOf(shard, key)
    const kind = head && kindIn(head, field, now)
    if (kind !== undefined && kind !== 'document') {
      throw new KindError(`field ${field} is a ${kind}, and not a document`)
    }
    assertTombstonesReadable(horizon, key, [field], false)
    const deletedAt = latestFieldClear(head, field, lastDropped(horizon, key, field))
    const fieldStates = statesOfField(head, field).filter(isDocumentState)
    const generation = generationOf(fieldStates)
    if (asked.generation !== null) assertNotDeleted(field, asked.generation, generation, deletedAt)
    const known = new Map(
      asked.known.map(([epoch, origin, last]) => [seriesName({ epoch, origin }), last])
    )
    const all = seriesOf(fieldStates)
    const updates = all.flatMap(series =>
      series.updates.filter(([{ last }]) => last > (known.get(seriesName(series)) ?? 0))
    )
    return {
      generation: kind === undefined ? null : generation,
      deletedAt,
      // Snapshots go first, because the other updates depend on them.
      updates: updates.sort(([a], [b]) => b.round - a.round).map(bytesOfUpdate),
      bytes: storedBytes(fieldStates),
      known: all.map(({ epoch, origin, complete }) => [epoch, origin, complete])
    }
  })
}
