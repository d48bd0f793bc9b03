/** Lag: counts the unread keys above cursors (engine/walks/lag.ts), a page at a time. */
import { EMPTY_VECTOR, covers, decodeStateVector,
  encodeStateVector } from '../../../engine/base/state-vector.js'
import { alignWithHorizon } from '../../../engine/cursor-floors.js'
import { decodeCursor, startOf } from '../../../engine/cursor.js'
import { countLag, type LagWalk } from '../../../engine/walks/lag.js'
import type { Limits } from '../../../engine/limits.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { RequestBody, ReadReply } from '../request-protocol.js'
import { assertReadable } from './held-shards.js'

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
