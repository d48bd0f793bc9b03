/**
 * Answers the requests that read a shard's log: polls, seeks to a time, lag counts and digests. The
 * cursors in a request carry all of its progress, so the node keeps no read state for a consumer
 * that is waiting or gone.
 */
import { covers, decodeStateVector, EMPTY_VECTOR, encodeStateVector,
  type StateVector } from '../../engine/base/state-vector.js'
import { messageOf } from '../../engine/base/thrown.js'
import { alignWithHorizon, changesSince, isClearedAbove, pageOrCursor, pageWithoutLog,
  type ChangedRecord, type ChangePage, type LargeRecords,
  type ShardVectors } from '../../engine/changes.js'
import { decodeCursor, encodeCursor, isStart, startOf, type Cursor } from '../../engine/cursor.js'
import { EnvelopeError } from '../../engine/errors.js'
import { countLag, cursorOfSeek, passedBy, seekOn, type LagWalk,
  type Seek } from '../../engine/lag-and-seek.js'
import type { Limits } from '../../engine/limits.js'
import { isSetIn } from '../../engine/record/reading.js'
import type { Replicator } from '../../replication/replicator.js'
import type { RecordsNeeded, Residency } from '../../storage/residency.js'
import type { ShardSet } from '../../storage/shard-set.js'
import { addTraces, decodedChange, encodeChanges } from '../protocol/codecs.js'
import { checkFilter, compileFilter, type CompiledFilter } from '../protocol/filter.js'
import { capacityOfReply, type PollPage, type ReadReply,
  type RequestBody } from '../protocol/requests.js'
import type { Fence } from './group-cursors.js'
import { assertHeld, assertReadable, isInSyncHere, mayDeliverChanges } from './shard-checks.js'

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
    const isRestarted = (cursor.generation > 0 || asked.consumerGroup === undefined) &&
      isStart(cursor)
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
      pages.push({
        shard,
        behind: false,
        reset: true,
        changes: NO_CHANGES,
        cursor: null,
        more: true
      })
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
      const unseen = (key: string) =>
        replicator.traces.unseen(key, cursor, page.cursor.readDependency)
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
 * @param unproven true if the answer says nothing about what other replicas have, or this one will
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

/*
 * Seeking: finds the cursors for a consumer that starts at a time (engine/lag-and-seek.ts), a page
 * at a time.
 */

/**
 * Only an in-sync replica answers. Old records that another replica lacks would later be delivered
 * as new.
 * @throws UnavailableError, CursorError
 */
export function seekShards (
  replicator: Replicator,
  { shards: asked, since }: RequestBody<'seek'>,
  limits: Limits
): ReadReply<'seek'> | Promise<ReadReply<'seek'>> {
  const { shards } = replicator
  const reply: ReadReply<'seek'> = []
  const left = { entries: limits.maxPassedPerPoll, bytes: capacityOfReply({}, limits) }
  const seekAt = (place: number): [shard: number, from: Seek] => {
    const [shard, bytes, found] = asked[place] as typeof asked[number]
    assertReadable(replicator, shard)
    const seen = bytes === null ? EMPTY_VECTOR : decodeCursor(bytes, shard, limits).seen
    return [shard, { seen, found }]
  }
  const addToReply = (shard: number, vectors: ShardVectors | null, seek: Seek): void => {
    const cursor = encodeCursor(vectors ? cursorOfSeek(vectors, shard, seek.seen) : startOf(shard))
    const isDone = vectors === null || covers(passedBy(vectors, seek), vectors.stateVector)
    left.bytes -= cursor.length
    reply.push([shard, cursor, isDone ? null : [...seek.found]])
  }
  return shards.withEachShard({
    shards: asked.map(([shard]) => shard),
    needOf: place => needOfSeek(shards, ...seekAt(place), since, limits),
    work: (place, until) => {
      const [shard, from] = seekAt(place)
      const at = shards.at(shard)
      if (at.state === 'absent') addToReply(shard, null, from)
      else if (at.state === 'cold' && needOfSeek(shards, shard, from, since, limits) === null) {
        const { facts } = at
        addToReply(
          shard,
          facts,
          isOlder(shards, shard, since) ? { ...from, seen: facts.known } : from
        )
      } else {
        const found = at.state === 'cold' ? shards.hydrate(at.facts) : at.shard
        const seek = seekOn(found, from, since, left.entries, until)
        left.entries -= seek.entries
        addToReply(shard, found, seek)
      }
      return left.entries > 0 && left.bytes > 0
    },
    end: () => reply
  })
}

/**
 * Whether the metadata of a cold shard shows that all of it was written before the version `since`.
 */
function isOlder (shards: ShardSet, shard: number, since: number): boolean {
  return shards.isSpilled(shard) && shards.coldMetadata.get(shard).facts.newestStamp < since
}

function needOfSeek (
  shards: ShardSet,
  shard: number,
  from: Seek,
  since: number,
  { maxItemsPerRequest: most }: Limits
): RecordsNeeded | null {
  const at = shards.at(shard)
  if (at.state !== 'cold' || isOlder(shards, shard, since)) return null
  const passed = passedBy(at.facts, from)
  return covers(passed, at.facts.stateVector) ? null : { kind: 'above', since: passed, most }
}

/* Lag: counts the unread keys above cursors (engine/lag-and-seek.ts), a page at a time. */

/** @throws UnavailableError, CursorError */
export function lagOfShards (
  replicator: Replicator,
  { shards: asked }: RequestBody<'lag'>,
  limits: Limits
): ReadReply<'lag'> | Promise<ReadReply<'lag'>> {
  const { shards } = replicator
  const reply: ReadReply<'lag'> = []
  let left = limits.maxPassedPerPoll
  /** Returns null if nothing is left to count. */
  const walkAt = (place: number): LagWalk | null => {
    const [shard, bytes, passed] = asked[place] as typeof asked[number]
    assertReadable(replicator, shard)
    const at = shards.at(shard)
    if (at.state === 'absent') return null
    const vectors = at.state === 'cold' ? at.facts : at.shard
    const cursor = bytes === null ? startOf(shard) : decodeCursor(bytes, shard, limits)
    // For a cursor that would be reset, the whole shard counts as unread.
    const { seen = EMPTY_VECTOR, round } = alignWithHorizon(vectors, cursor) ?? {}
    const from = passed === null ? seen : decodeStateVector(passed, limits)
    return covers(from, vectors.stateVector) ? null : { seen, from, round }
  }
  return shards.withEachShard({
    shards: asked.map(([shard]) => shard),
    needOf: place => {
      const walk = walkAt(place)
      return walk && { kind: 'above', since: walk.from, most: limits.maxItemsPerRequest }
    },
    work: (place, until) => {
      const [[shard], walk] = [asked[place] as typeof asked[number], walkAt(place)]
      const found = walk && shards.withRecords(shard)
      if (!found) return reply.push([shard, null, 0, null, 0]) > 0
      const { keys, deletes, oldestStamp, entries, passed } = countLag(found, walk, left, until)
      const next = covers(passed, found.stateVector) ? null : encodeStateVector(passed)
      reply.push([shard, next, keys, oldestStamp === Infinity ? null : oldestStamp, deletes])
      return (left -= entries) > 0
    },
    end: () => reply
  })
}

/* Shard digests, with which a consumer finds the shards whose hints were lost. */

export function digests (
  { held, shards }: Replicator,
  { groups }: RequestBody<'digests'>
): ReadReply<'digests'> {
  return groups.filter(group => held.has(group))
    .map(group => [group, shards.digests.ofShards(group)])
}
