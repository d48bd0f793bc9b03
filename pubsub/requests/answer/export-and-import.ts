/** The part of a node in an export and an import (pubsub/portable/). */
import { covers, join } from '../../../engine/base/state-vector.js'
import { pageWithoutLog } from '../../../engine/changes.js'
import { isStart, mayLackDeletes, type Cursor } from '../../../engine/cursor.js'
import { EnvelopeError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import { firstKeys } from '../../../engine/query/first-keys.js'
import { encodeEntry } from '../../../engine/record/entry-bytes.js'
import type { Entry } from '../../../engine/record/entry.js'
import { entriesOf } from '../../../engine/record/record.js'
import type { Shard } from '../../../engine/shard.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { Asked, ReadReply } from '../request-protocol.js'
import { assertReadable } from './held-shards.js'

/** @throws UnavailableError when another holder has to be asked; LogError */
export function exportPage (
  replicator: Replicator,
  { shard, after, consumerGroups }: Asked<'export'>,
  limits: Limits
): ReadReply<'export'> {
  assertReadable(replicator, shard)
  const found = replicator.shards.withRecords(shard)
  found?.flush() // a buffered entry has no dot yet
  const cursors = consumerGroups.map(name => replicator.shards.cursors.standing(shard, name))
  const resets = placesOf(cursors, cursor => owesReset(found, cursor))
  const records: ReadReply<'export'>['records'] = []
  const keys = firstKeys([...found?.index.keys() ?? []], after, limits.maxWritesPerBatch + 1)
  let bytes = 0
  for (const key of keys.slice(0, limits.maxWritesPerBatch)) {
    if (bytes >= limits.maxDeltaBytes) break
    const entries = entriesOf(found?.index.get(key))
    const sent = entries.map((
      entry
    ): [number, number, Uint8Array] => [entry.incarnation, entry.clock, encodeEntry(entry)])
    for (const [, , { length }] of sent) bytes += length
    records.push([placesOf(cursors, cursor => wasGiven(cursor, entries)), sent])
  }
  return { records, resets, more: records.length < keys.length }
}

function placesOf (
  cursors: ReadonlyArray<Cursor | undefined>,
  isMeant: (cursor: Cursor) => boolean
): number[] {
  return cursors.flatMap((cursor, place) => cursor !== undefined && isMeant(cursor) ? [place] : [])
}

function wasGiven ({ seen }: Cursor, entries: readonly Entry[]): boolean {
  return entries.every(({ incarnation, clock }) => clock < (seen.get(incarnation) ?? 0))
}

/** Whether the group may have records that are gone, and no entry would tell it so. */
function owesReset (shard: Shard | undefined, cursor: Cursor): boolean {
  if (mayLackDeletes(cursor) || (cursor.generation > 0 && isStart(cursor))) return true
  if (shard === undefined) return !isStart(cursor)
  // Entries that it has seen beyond this replica may be lost: the export would not have them.
  return !covers(shard.known, join(cursor.seen, cursor.retired)) ||
    pageWithoutLog(shard, cursor)?.outcome === 'reset'
}

/** @throws as LocalWrites.takeUpdates; EnvelopeError */
export async function importUpdates (
  replicator: Replicator,
  { updates, stores, timeoutMs }: Asked<'import'>,
  { maxDeltaBytes }: Limits
): Promise<null> {
  for (const [shard, update] of updates) {
    assertReadable(replicator, shard)
    if (update.length <= maxDeltaBytes) continue
    throw new EnvelopeError('shape', `an imported update has ${update.length} bytes`)
  }
  const { held, topology, writes } = replicator
  const owners = held.owners(topology.groupOf(updates[0]?.[0] ?? 0)).length
  await writes.takeUpdates(updates, { durable: stores ?? Math.floor(owners / 2) + 1 }, timeoutMs)
  return null
}
