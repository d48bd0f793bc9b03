/**
 * Seeking: finds the cursors for a consumer that starts at a time (engine/walks/seek.ts), a page at
 * a time.
 */
import { EMPTY_VECTOR, covers } from '../../../engine/base/state-vector.js'
import type { ShardVectors } from '../../../engine/changes.js'
import { decodeCursor, encodeCursor, startOf } from '../../../engine/cursor.js'
import type { Limits } from '../../../engine/limits.js'
import { cursorOfSeek, passedBy, seekOn, type Seek } from '../../../engine/walks/seek.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { RecordsNeeded } from '../../../storage/residency/residency.js'
import type { ShardSet } from '../../../storage/shard-set.js'
import { capacityOfReply, type RequestBody, type ReadReply } from '../request-protocol.js'
import { assertReadable } from './held-shards.js'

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
        addToReply(shard, facts, isOlder(shards, shard, since) ? { ...from, seen: facts.known } : from)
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
  return shards.isSpilled(shard) && shards.rows.get(shard).facts.newestStamp < since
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
