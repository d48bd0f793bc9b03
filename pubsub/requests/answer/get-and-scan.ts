/**
 * Answers with records of this node: some by their keys, or all of a shard in order of the keys.
 */
import type { Limits } from '../../../engine/limits.js'
import type { Entry } from '../../../engine/record/entry.js'
import { currentRow, isDeleted } from '../../../engine/record/reading.js'
import { sizeOfRow, NO_ROW, type Row } from '../../../engine/row/row.js'
import type { Shard } from '../../../engine/shard.js'
import type { Replicator } from '../../../replication/replicator.js'
import { assertReadable } from './held-shards.js'
import { encodeRecords, encodeRows, type EncodedRecord } from '../record-bytes.js'
import { capacityOfReply, type RequestBody, type ReadReply } from '../request-protocol.js'
import { keysAbove } from './ordered-keys.js'
import { groupedBy } from '../../../engine/base/grouped.js'
import { keysPerColdRead } from '../../../storage/residency/residency.js'
import { chunksOf } from '../../../engine/base/pieces.js'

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
  assertReadable(replicator, topology.isParent(home) ? topology.childrenOf(home)[0] as number : home)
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
  const visits = [...byShard.values()].flatMap(all => chunksOf(all, keysPerColdRead(limits)))
    .map(some => ({ some, first: some[0]?.[0] as number })).sort((a, b) => b.first - a.first)
  let capacity = capacityOfReply(asked, limits)
  const worker = async (): Promise<void> => {
    for (let next; capacity > 0 && (next = visits.pop()) !== undefined;) {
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
  await Promise.all(Array.from({ length: Math.min(visits.length, limits.maxColdReads) }, worker))
  return rows.slice(0, visits.at(-1)?.first)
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
  const end = () => ({ records: encodeRecords(page.records), more: next !== null, followed, next })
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
