/** The node's side of an export and an import. The client's side is in pubsub/admin/. */
import { isEmpty } from '../../engine/tombstones/archive.js'
import { IMPORTED_TOMBSTONES_FORM, UPDATE_FORM } from '../../engine/log/update.js'
import { pageWithoutLog } from '../../engine/changes.js'
import { decodeCursor, isStart, mayLackDeletes, type Cursor } from '../../engine/cursor.js'
import { EnvelopeError } from '../../engine/errors.js'
import { horizonOf, lastPurged, lastForgotten, NO_HORIZON,
  type Horizon } from '../../engine/tombstones/horizon.js'
import { isTombstone } from '../../engine/tombstones/purge-rules.js'
import type { Limits } from '../../engine/limits.js'
import { encodeEntry } from '../../engine/record/entry-codec.js'
import type { Entry } from '../../engine/record/entry.js'
import { entriesOf } from '../../engine/record/record.js'
import type { Shard } from '../../engine/shard.js'
import { runInSlices } from '../../engine/time-slices.js'
import { DEFAULT_CONCERN } from '../../replication/deltas/write-concern.js'
import { tombstoneChunk } from '../../replication/peers/peer-protocol.js'
import type { Replicator } from '../../replication/replicator.js'
import { capacityOfReply, type RequestBody, type ReadReply } from '../protocol/requests.js'
import { assertReadable } from './shard-checks.js'
import { keysAbove } from './reads.js'
import { WHOLE_SHARD } from '../../storage/residency.js'

type Pace = Parameters<typeof runInSlices>[1]

/**
 * @param behindPartialShard for a partial shard, where the loaded part ends (see Selection.next)
 * @throws UnavailableError if the client must ask another replica
 */
export function exportPage (
  replicator: Replicator,
  asked: RequestBody<'export'>,
  limits: Limits,
  behindPartialShard: string | null = null
): ReadReply<'export'> | Promise<ReadReply<'export'>> {
  return replicator.shards.withShard(asked.shard, WHOLE_SHARD, () => {
    const page = pageOf(replicator, asked, limits)
    return { ...page, more: page.more || behindPartialShard !== null }
  })
}

function pageOf (
  replicator: Replicator,
  { shard, after, consumerGroups, ...asked }: RequestBody<'export'>,
  limits: Limits
): ReadReply<'export'> {
  assertReadable(replicator, shard)
  const found = replicator.shards.withRecords(shard)
  found?.flush() // a buffered entry has no dot yet
  const cursors = consumerGroups.map(name => replicator.shards.cursors.standing(shard, name))
  const resets = indexesOf(cursors, cursor => owesReset(found, cursor))
  const records: ReadReply<'export'>['records'] = []
  const { keys, next } = keysAbove(found, after, limits.maxWritesPerBatch)
  let bytes = 0
  for (const key of keys) {
    if (bytes >= Math.min(limits.maxDeltaBytes, capacityOfReply(asked, limits))) break
    const entries = entriesOf(found?.index.get(key))
    const sent = entries.map(withDot)
    for (const [, , { length }] of sent) bytes += length
    records.push([indexesOf(cursors, cursor => wasDelivered(cursor, entries)), sent])
  }
  const more = next !== null || records.length < keys.length
  const { archive, forgotten } = found?.horizon ?? NO_HORIZON
  const incarnation = replicator.shards.incarnationOf(shard)
  return { records, resets, incarnation, hasTombstones: !isEmpty(archive), forgotten, more }
}

/** @throws the errors of exportPage; StoreError */
export async function exportTombstones (
  replicator: Replicator,
  asked: RequestBody<'tombstones'>,
  pace: Pace
): Promise<ReadReply<'tombstones'>> {
  assertReadable(replicator, asked.shard)
  // In this order, a tombstone that is purged meanwhile is found at least once.
  const unpurged = asked.withUnpurged ? await unpurgedOf(replicator, asked.shard, pace) : NO_HORIZON
  const chunk = await tombstoneChunk(replicator.shards, asked, pace.limits, unpurged)
  assertReadable(replicator, asked.shard)
  return chunk
}

/** The GC horizon that would result from purging the live tombstones of a shard. */
function unpurgedOf ({ shards }: Replicator, shard: number, pace: Pace): Promise<Horizon> {
  if (shards.isKnownToLackTombstones(shard)) return Promise.resolve(NO_HORIZON)
  return shards.during(shard, async () => {
    const [found, tombstones] = [shards.withRecords(shard), [] as Entry[]]
    found?.flush()
    const walk = found?.walking(entry => {
      if (isTombstone(entry)) tombstones.push(entry)
      return true
    }, 'objects')
    if (walk !== undefined) await runInSlices(walk, pace)
    return horizonOf(tombstones)
  })
}

function indexesOf (
  cursors: ReadonlyArray<Cursor | undefined>,
  isMeant: (cursor: Cursor) => boolean
): number[] {
  return cursors.flatMap((cursor, place) => cursor !== undefined && isMeant(cursor) ? [place] : [])
}

function wasDelivered ({ seen }: Cursor, entries: readonly Entry[]): boolean {
  return entries.every(({ incarnation, clock }) => clock < (seen.get(incarnation) ?? 0))
}

/** Whether the group may hold records that are gone, with no entry left to report their delete. */
function owesReset (shard: Shard | undefined, cursor: Cursor): boolean {
  if (mayLackDeletes(cursor) || (cursor.generation > 0 && isStart(cursor))) return true
  if (shard === undefined) return !isStart(cursor)
  // `behind` means that the group has skipped entries because of newer ones that the export would
  // lack.
  const outcome = pageWithoutLog(shard, cursor)?.outcome
  return outcome === 'reset' || outcome === 'behind'
}

function withDot (entry: Entry): [incarnation: number, clock: number, bytes: Uint8Array] {
  return [entry.incarnation, entry.clock, encodeEntry(entry)]
}

/**
 * Returns the entries of the keys in order, until the reply is full.
 * @throws the errors of exportPage
 */
export function existingRecords (
  replicator: Replicator,
  { keys }: RequestBody<'standing'>,
  { maxDeltaBytes }: Limits
): ReadReply<'standing'> | Promise<ReadReply<'standing'>> {
  const records: ReadReply<'standing'> = []
  let bytes = 0
  const shards = keys.map(key => replicator.topology.shardOf(key))
  const work = (place: number): boolean => {
    const [key, shard] = [keys[place] as string, shards[place] as number]
    assertReadable(replicator, shard)
    const found = replicator.shards.withRecords(shard)
    found?.flush()
    const { horizon = NO_HORIZON } = found ?? {}
    const sent = entriesOf(found?.index.get(key)).map(withDot)
    for (const [, , { length }] of sent) bytes += length
    records.push({
      entries: sent,
      buried: lastPurged(horizon, key),
      forgotten: Math.max(0, lastForgotten(horizon, key))
    })
    return bytes < maxDeltaBytes
  }
  // Whole shards are loaded, because an import asks for all keys of a shard and then writes them.
  return replicator.shards.withEachShard({ shards, work, end: () => records })
}

/**
 * @throws the errors of LocalWrites.takeUpdate, commitCursor and take; EnvelopeError, CursorError
 */
export async function importUpdates (
  replicator: Replicator,
  { updates, cursors, stores, timeoutMs }: RequestBody<'import'>,
  limits: Limits
): Promise<null> {
  const { writes } = replicator
  const concern = stores === null ? DEFAULT_CONCERN : { durable: stores }
  writes.assertReachable(concern)
  const shards = [...updates, ...cursors].map(([shard]) => shard)
  for (const shard of shards) assertReadable(replicator, shard)
  const isUsable = ({ length, 0: form }: Uint8Array): boolean =>
    length <= limits.maxDeltaBytes && (form === UPDATE_FORM || form === IMPORTED_TOMBSTONES_FORM)
  if (!updates.every(([, update]) => isUsable(update))) {
    throw new EnvelopeError(
      'shape',
      'an imported update is too large, or has an unknown format'
    )
  }
  for (const [shard, update] of updates) {
    const taking = replicator.shards.withShard(shard, WHOLE_SHARD, () => {
      assertReadable(replicator, shard)
      writes.takeUpdate(shard, update)
    })
    if (taking !== undefined) await taking
  }
  for (const [shard, consumerGroup, cursor] of cursors) {
    assertReadable(replicator, shard)
    writes.commitCursor(shard, consumerGroup, decodeCursor(cursor, shard, limits))
  }
  await Promise.all(shards.map(shard => writes.stored(shard, concern, timeoutMs)))
  return null
}
