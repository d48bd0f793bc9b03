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
import { assertHeld, assertReadable, isProvenHere, isTimelyHere } from './held-shards.js'
import { decodedChange, encodeChanges } from '../change-bytes.js'
import { addTraces } from '../change-traces.js'
import { checkFilter, filtering, type Filtering } from '../filter.js'
import { messageOf } from '../../../engine/base/thrown.js'
import { EnvelopeError } from '../../../engine/errors.js'
import { roomOfReply, type Asked, type PollPage } from '../request-protocol.js'
import { type Need, type Residency } from '../../../storage/residency/residency.js'
import type { StateVector } from '../../../engine/base/state-vector.js'

const NOTHING = encodeChanges([])
const BEHIND = { outcome: 'behind' } as const

/**
 * Takes the shards in turn until the reply is full. The reply leaves out the shards behind that
 * point.
 *
 * A node that may lack something tells changes, and never that a reader has to start over, nor the
 * beginning of a shard that is read anew: what it lacks would pass for gone, and what it has may be
 * older than what the reader saw. A shard of which it may tell nothing holds up no others; where it
 * may tell nothing of any, it says why.
 * @param isLocal whether the consumer is in this process: then its changes are not encoded
 */
export function poll (
  replicator: Replicator,
  { shards, limit, filter, ...asked }: Asked<'poll'>,
  limits: Limits,
  isLocal = false
): PollPage[] | Promise<PollPage[]> {
  if (!shards.some(([shard]) => isTimelyHere(replicator, shard))) {
    for (const [shard] of shards) assertReadable(replicator, shard)
  }
  const wanted = filter === undefined ? undefined : filterOf(filter, limits)
  const pages: PollPage[] = []
  const homesOfChanges: number[] = []
  let left = limit
  let bytesLeft = roomOfReply(asked, limits)
  const mayPass = Math.ceil(limits.maxPassedPerPoll / shards.length)
  const cursorAt = (place: number): Cursor => {
    const [shard, bytes] = shards[place] as typeof shards[number]
    assertHeld(replicator, shard)
    return bytes === null ? startOf(shard) : decodeCursor(bytes, shard, limits)
  }
  // An unborn shard is read in its parent: else a consumer would have all split at once.
  const homes = shards.map(([shard]) => replicator.shards.lineage.homeOf(shard))
  const work = (place: number, until?: StateVector): boolean => {
    const cursor = cursorAt(place)
    const { shard } = cursor
    // A group has waited for a proven holder to tell its cursors. A watch has none to wait for.
    const isAnew = (cursor.generation > 0 || asked.consumerGroup === undefined) && isStart(cursor)
    const unproven = !isProvenHere(replicator, shard)
    const home = homes[place] as number
    if (replicator.shards.isSplit(home)) return pages.push(behindPage(shard, true)) > 0
    const isMerging = replicator.shards.longMerges.has(home)
    const large = { bytes: limits.largeRecordBytes, isBehindOthers: left < limit }
    const page = (unproven && (isAnew || isMerging)) || !isTimelyHere(replicator, shard)
      ? BEHIND
      : changesOf(replicator.shards, home, cursor, left, bytesLeft, mayPass, large, until)
    if (page.outcome === 'behind' || (page.outcome === 'reset' && unproven)) {
      pages.push(behindPage(shard, unproven))
      return true
    }
    if (page.outcome === 'reset') {
      pages.push({ shard, behind: false, reset: true, changes: NOTHING, cursor: null, more: true })
      return true
    }
    // A shard without a page is the first of the next poll.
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
    const changes = isLocal ? NOTHING : encodeChanges(shown)
    const next = encodeCursor(page.cursor)
    bytesLeft -= next.length + (isLocal ? bytesOf(shown) : changes.length)
    const { more } = page
    const told: PollPage = { shard, behind: false, reset: false, changes, cursor: next, more }
    if (unproven) told.unproven = true
    if (wanted !== undefined) told.passed = own.length - shown.length
    if (isLocal) told.decoded = shown.map(change => decodedChange(change, shard))
    if (asked.traces === true) {
      const unseen = (key: string) => replicator.traces.unseen(key, cursor, page.cursor.witness)
      bytesLeft -= addTraces(told, shown, unseen)
    }
    pages.push(told)
    return page.large !== 'given' && left > 0 && bytesLeft > 0
  }
  const read = replicator.shards.visitEach({
    shards: homes,
    needOf: place =>
      needOfPage(replicator.shards.at(homes[place] as number), cursorAt(place), left),
    work,
    unread: place => pages.push(behindPage(cursorAt(place).shard, true)),
    end: () => pages
  })
  if (asked.consumerGroup === undefined) return read
  // If a kill took back a change that a group was given, its copy would have to be rebuilt.
  const onceStored = (): PollPage[] | Promise<PollPage[]> =>
    replicator.writes.shardsStored(homesOfChanges)?.then(() => pages) ?? pages
  return read instanceof Promise ? read.then(onceStored) : onceStored()
}

/** A program's mistake is refused where it was made, so one here stood in a broken message. */
function filterOf (filter: unknown, limits: Limits): Filtering {
  try {
    return filtering(checkFilter(filter, limits), limits)
  } catch (error) {
    throw new EnvelopeError('shape', messageOf(error))
  }
}

/** The reply to a member that has lost some of the shards; undefined where it has them all. */
export function fencedPages (
  { shards }: Asked<'poll'>,
  { laterTerm }: Fence
): PollPage[] | undefined {
  const pages = shards.flatMap(([shard]) => {
    const fencedBy = laterTerm(shard)
    return fencedBy === undefined ? [] : [{ ...behindPage(shard, true), fencedBy }]
  })
  return pages.length > 0 ? pages : undefined
}

/** @param unproven whether that tells nothing of what other holders have, or this one later */
function behindPage (shard: number, unproven: boolean): PollPage {
  return {
    shard,
    behind: true,
    unproven,
    reset: false,
    changes: NOTHING,
    cursor: null,
    more: false
  }
}

function needOfPage (residency: Residency, cursor: Cursor, most: number): Need | null {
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

/** The page of a shard that nothing was ever written to here: it is not created by being read. */
function emptyPage (cursor: Cursor): ChangePage {
  return cursor.witness.size > 0
    ? BEHIND
    : { outcome: 'changes', changes: [], cursor, more: false }
}
