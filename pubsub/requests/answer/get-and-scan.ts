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
import { encodeRecords, encodeRows, type LyingRecord } from '../record-bytes.js'
import { roomOfReply, type Asked, type ReadReply } from '../request-protocol.js'
import { keysAbove } from './ordered-keys.js'
import { groupedBy } from '../../../engine/base/grouped.js'
import { keysPerVisit } from '../../../storage/residency/residency.js'
import { piecesOf } from '../../../engine/base/pieces.js'

/**
 * Takes the keys in turn until the reply is full. The reply leaves out the keys behind that point.
 */
export function getRecords (
  replicator: Replicator,
  asked: Asked<'get'>,
  limits: Limits
): ReadReply<'get'> | Promise<ReadReply<'get'>> {
  const { keys } = asked
  const shards = keys.map(key => replicator.shards.homeOf(key))
  for (const shard of new Set(shards)) assertHomeReadable(replicator, shard)
  if (shards.some(shard => replicator.shards.mustWait(shard))) {
    return coldRows(replicator, asked, shards, limits).then(rows =>
      asManyRows(
        replicator,
        { ...asked, keys: keys.slice(0, rows.length) },
        limits,
        i => rows[i] as Row
      )
    )
  }
  // A lookup waits for memory. In a short loop the processor waits for several at once.
  const heads = keys.map((key, i) => replicator.shards.headOf(shards[i] as number, key))
  return asManyRows(
    replicator,
    asked,
    limits,
    i => replicator.shards.rowAt(shards[i] as number, heads[i], asked.part)
  )
}

/** @param home a shard, or a parent that has its records */
function assertHomeReadable (replicator: Replicator, home: number): void {
  const { topology } = replicator
  assertReadable(replicator, topology.isParent(home) ? topology.heirsOf(home)[0] as number : home)
}

/**
 * Some shards are read side by side, and no further one once the reply is full.
 * @param shards of each key
 * @returns the rows of the first keys
 */
async function coldRows (
  replicator: Replicator,
  asked: Asked<'get'>,
  shards: readonly number[],
  limits: Limits
): Promise<Row[]> {
  const { keys, part } = asked
  const table = replicator.shards
  const rows = keys.map(() => NO_ROW)
  const byShard = groupedBy(keys.entries(), ([place]) => shards[place] as number)
  const visits = [...byShard.values()].flatMap(all => piecesOf(all, keysPerVisit(limits)))
    .map(some => ({ some, first: some[0]?.[0] as number })).sort((a, b) => b.first - a.first)
  let room = roomOfReply(asked, limits)
  const lane = async (): Promise<void> => {
    for (let next; room > 0 && (next = visits.pop()) !== undefined;) {
      const { some, first } = next
      const shard = shards[first] as number
      await table.visit(shard, { kind: 'keys', keys: some.map(([, key]) => key) }, () => {
        assertHomeReadable(replicator, shard)
        for (const [place, key] of some) {
          room -= sizeOfRow(rows[place] = table.rowAt(shard, table.headOf(shard, key), part))
        }
      })
    }
  }
  await Promise.all(Array.from({ length: Math.min(visits.length, limits.maxColdReads) }, lane))
  return rows.slice(0, visits.at(-1)?.first)
}

function asManyRows (
  replicator: Replicator,
  asked: Asked<'get'>,
  limits: Limits,
  rowAt: (place: number) => Row
): ReadReply<'get'> {
  const rows: Row[] = []
  let room = roomOfReply(asked, limits)
  while (rows.length < asked.keys.length) {
    const row = rowAt(rows.length)
    room -= sizeOfRow(row)
    if (rows.length > 0 && room < 0) break
    rows.push(row)
  }
  replicator.keysRead += rows.length
  return encodeRows(rows)
}

/** A reply to a scan, while it is filled. */
interface ScanPage {
  readonly records: LyingRecord[]
  readonly most: number
  roomBytes: number
}

/**
 * A shard is begun only while there is room, and a large one only at the start of a reply.
 * @param behindExcerpt as Selection.next, where the first shard is an excerpt
 */
export function scanShard (
  replicator: Replicator,
  asked: Asked<'scan'>,
  limits: Limits,
  behindExcerpt: string | null = null
): ReadReply<'scan'> | Promise<ReadReply<'scan'>> {
  const most = Math.min(asked.limit, limits.maxQueryCandidates)
  const page: ScanPage = { records: [], most, roomBytes: roomOfReply(asked, limits) }
  let [followed, looked] = [-1, 0]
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
    if (followed === 0) next ??= behindExcerpt
    looked += found.index.size
    const isFull = next !== null || page.records.length >= most || page.roomBytes <= 0
    return !isFull && looked < limits.maxQueryRecordsPerTurn
  }
  const end = () => ({ records: encodeRecords(page.records), more: next !== null, followed, next })
  return replicator.shards.visitEach({ shards, work, end })
}

/** @returns the key above which the shard goes on; null at its end */
function addAbove (page: ScanPage, found: Shard, after: string | null): string | null {
  const { index, now } = found
  const { records, most } = page
  const { keys, next } = keysAbove(found, after, most - records.length, key => {
    const head = index.get(key)
    return head !== undefined && !isDeleted(head, now)
  })
  for (const key of keys) {
    if (page.roomBytes <= 0) return (records.at(-1) as LyingRecord).key
    const head = index.get(key) as Entry
    const row = currentRow(head, now)
    page.roomBytes -= key.length + sizeOfRow(row)
    records.push({ key, row, version: found.versionOf(head) })
  }
  return next
}
