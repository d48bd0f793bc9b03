/**
 * Answers consumers with the changes since their cursors. All that a poll needs is in its cursor,
 * so nothing stays here for a consumer that has gone or waits.
 */
import { changesSince, isClearedAbove, pageWithoutLog, pageOrCursor, type ChangedRecord,
  type ChangePage, type LargeRecords } from '../../../engine/changes.js'
import { decodeCursor, encodeCursor, isStart, startOf,
  type Cursor } from '../../../engine/cursor.js'
import type { Limits } from '../../../engine/limits.js'
import type { ShardSet } from '../../../storage/shard-set.js'
import { isSetIn } from '../../../engine/record/reading.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { Fence } from './fencing.js'
import { assertHeld, assertReadable, isInSyncHere, mayDeliverChanges } from './held-shards.js'
import { decodedChange, encodeChanges } from '../change-bytes.js'
import { addTraces } from '../change-traces.js'
import { checkFilter, compileFilter, type CompiledFilter } from '../filter.js'
import { messageOf } from '../../../engine/base/thrown.js'
import { EnvelopeError } from '../../../engine/errors.js'
import { capacityOfReply, type RequestBody, type PollPage } from '../request-protocol.js'
import { type RecordsNeeded, type Residency } from '../../../storage/residency/residency.js'
import type { StateVector } from '../../../engine/base/state-vector.js'

const NO_CHANGES = encodeChanges([])
const BEHIND = { outcome: 'behind' } as const

/**
 * Reads the shards in order until the reply is full. The remaining shards are left out.
 *
 * A node that is not in sync returns changes, but never a reset, nor the first page of a shard that
 * is being read again. Records that it lacks would look deleted, and those that it has may be older
 * than what the reader saw. A shard for which the node cannot answer does not block the others. If
 * it can answer for none, it throws the reason.
 * @param isLocal whether the consumer is in this process. If so, the changes are not encoded
 */
export function poll (
  replicator: Replicator,
  { shards, limit, filter, ...asked }: RequestBody<'poll'>,
  limits: Limits,
  isLocal = false
): PollPage[] | Promise<PollPage[]> {
  if (!shards.some(([shard]) => mayDeliverChanges(replicator, shard))) {
    for (const [shard] of shards) assertReadable(replicator, shard)
  }
  const wanted = filter === undefined ? undefined : filterOf(filter, limits)
  const pages: PollPage[] = []
  const homesOfChanges: number[] = []
  let left = limit
  let bytesLeft = capacityOfReply(asked, limits)
  const mayPass = Math.ceil(limits.maxPassedPerPoll / shards.length)
  const cursorAt = (place: number): Cursor => {
    const [shard, bytes] = shards[place] as typeof shards[number]
    assertHeld(replicator, shard)
    return bytes === null ? startOf(shard) : decodeCursor(bytes, shard, limits)
  }
  // A child shard that is not materialized yet is read in its parent. Otherwise one consumer would
  // force all shards to split at once.
  const homes = shards.map(([shard]) => replicator.shards.lineage.homeOf(shard))
  const work = (place: number, until?: StateVector): boolean => {
    const cursor = cursorAt(place)
    const { shard } = cursor
    // A new group has already waited for an in-sync replica to get its cursors. A watch has not.
    const isRestarted = (cursor.generation > 0 || asked.consumerGroup === undefined) && isStart(cursor)
    const notInSync = !isInSyncHere(replicator, shard)
    const home = homes[place] as number
    if (replicator.shards.isSplit(home)) return pages.push(behindPage(shard, true)) > 0
    const isMerging = replicator.shards.longMerges.has(home)
    const large = { bytes: limits.largeRecordBytes, isBehindOthers: left < limit }
    const page = (notInSync && (isRestarted || isMerging)) || !mayDeliverChanges(replicator, shard)
      ? BEHIND
      : changesOf(replicator.shards, home, cursor, left, bytesLeft, mayPass, large, until)
    if (page.outcome === 'behind' || (page.outcome === 'reset' && notInSync)) {
      pages.push(behindPage(shard, notInSync))
      return true
    }
    if (page.outcome === 'reset') {
      pages.push({ shard, behind: false, reset: true, changes: NO_CHANGES, cursor: null, more: true })
      return true
    }
    // A shard without a page comes first in the next poll.
    if (page.large === 'next' && page.changes.length === 0) return false
    left -= page.changes.length
    if (page.changes.length > 0) homesOfChanges.push(home)
    const isCleared = (key: string): boolean =>
      isClearedAbove(replicator.shards.headOf(home, key), cursor.seen)
    const own = home === shard
      ? page.changes
      : page.changes.filter(({ key }) => replicator.topology.shardOf(key) === shard)
    const isSet = (key: string, field: string): boolean =>
      isSetIn(replicator.shards.headOf(home, key), field)
    const shown = wanted?.(own, isCleared, isSet) ?? own
    const changes = isLocal ? NO_CHANGES : encodeChanges(shown)
    const next = encodeCursor(page.cursor)
    bytesLeft -= next.length + (isLocal ? bytesOf(shown) : changes.length)
    const { more } = page
    const result: PollPage = { shard, behind: false, reset: false, changes, cursor: next, more }
    if (notInSync) result.unproven = true
    if (wanted !== undefined) result.passed = own.length - shown.length
    if (isLocal) result.decoded = shown.map(change => decodedChange(change, shard))
    if (asked.traces === true) {
      const unseen = (key: string) => replicator.traces.unseen(key, cursor, page.cursor.readDependency)
      bytesLeft -= addTraces(result, shown, unseen)
    }
    pages.push(result)
    return page.large !== 'given' && left > 0 && bytesLeft > 0
  }
  const read = replicator.shards.withEachShard({
    shards: homes,
    needOf: place =>
      needOfPage(replicator.shards.at(homes[place] as number), cursorAt(place), left),
    work,
    unread: place => pages.push(behindPage(cursorAt(place).shard, true)),
    end: () => pages
  })
  if (asked.consumerGroup === undefined) return read
  // Wait for the store. If a crash lost a change that a group had received, its copy would have to
  // be rebuilt.
  const onceStored = (): PollPage[] | Promise<PollPage[]> =>
    replicator.writes.shardsStored(homesOfChanges)?.then(() => pages) ?? pages
  return read instanceof Promise ? read.then(onceStored) : onceStored()
}

/** The client has already checked the filter, so an invalid one here means a malformed message. */
function filterOf (filter: unknown, limits: Limits): CompiledFilter {
  try {
    return compileFilter(checkFilter(filter, limits), limits)
  } catch (error) {
    throw new EnvelopeError('shape', messageOf(error))
  }
}

/** The reply to a member that has lost some of the shards, or undefined if it holds them all. */
export function fencedPages (
  { shards }: RequestBody<'poll'>,
  { laterTerm }: Fence
): PollPage[] | undefined {
  const pages = shards.flatMap(([shard]) => {
    const fencedBy = laterTerm(shard)
    return fencedBy === undefined ? [] : [{ ...behindPage(shard, true), fencedBy }]
  })
  return pages.length > 0 ? pages : undefined
}

/**
 * @param notInSync true if the answer says nothing about what other replicas have, or this one will
 *   have later
 */
function behindPage (shard: number, unproven: boolean): PollPage {
  return {
    shard,
    behind: true,
    unproven,
    reset: false,
    changes: NO_CHANGES,
    cursor: null,
    more: false
  }
}

function needOfPage (residency: Residency, cursor: Cursor, most: number): RecordsNeeded | null {
  const found = residency.state === 'cold' ? pageOrCursor(residency.facts, cursor) : BEHIND
  return 'outcome' in found ? null : { kind: 'above', since: found.seen, most }
}

function bytesOf (changes: readonly ChangedRecord[]): number {
  return changes.reduce((sum, { key, row }) => sum + key.length + row.bytes.length, 0)
}

/** A cold shard is read only when its log has something for this reader. */
function changesOf (
  shards: ShardSet,
  home: number,
  cursor: Cursor,
  ...bounds: [
    limit: number,
    maxBytes: number,
    maxPassed: number,
    large: LargeRecords,
    until: StateVector | undefined
  ]
): ChangePage {
  const residency = shards.at(home)
  switch (residency.state) {
    case 'resident':
      return changesSince(residency.shard, cursor, ...bounds)
    case 'cold': {
      const page = pageWithoutLog(residency.facts, cursor)
      return page ?? changesSince(shards.hydrate(residency.facts), cursor, ...bounds)
    }
    case 'absent':
      return emptyPage(cursor)
  }
}

/** The page of a shard that was never written on this node. Reading a shard does not create it. */
function emptyPage (cursor: Cursor): ChangePage {
  return cursor.readDependency.size > 0
    ? BEHIND
    : { outcome: 'changes', changes: [], cursor, more: false }
}
