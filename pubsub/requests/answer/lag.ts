/** Answers how much waits above cursors: the count of engine/walks/lag.ts, a page at a time. */
import { EMPTY_VECTOR, covers, decodeStateVector,
  encodeStateVector } from '../../../engine/base/state-vector.js'
import { onFloor } from '../../../engine/cursor-floors.js'
import { decodeCursor, startOf } from '../../../engine/cursor.js'
import { countLag, type LagWalk } from '../../../engine/walks/lag.js'
import type { Limits } from '../../../engine/limits.js'
import type { Replicator } from '../../../replication/replicator.js'
import type { Asked, ReadReply } from '../request-protocol.js'
import { assertReadable } from './held-shards.js'

/** @throws UnavailableError, CursorError */
export function lagOfShards (
  replicator: Replicator,
  { shards: asked }: Asked<'lag'>,
  limits: Limits
): ReadReply<'lag'> | Promise<ReadReply<'lag'>> {
  const { shards } = replicator
  const reply: ReadReply<'lag'> = []
  let left = limits.maxPassedPerPoll
  /** Null where nothing is left to count. */
  const walkAt = (place: number): LagWalk | null => {
    const [shard, bytes, passed] = asked[place] as typeof asked[number]
    assertReadable(replicator, shard)
    const at = shards.at(shard)
    if (at.state === 'absent') return null
    const vectors = at.state === 'cold' ? at.facts : at.shard
    const cursor = bytes === null ? startOf(shard) : decodeCursor(bytes, shard, limits)
    // All waits for one that is reset.
    const { seen = EMPTY_VECTOR, round } = onFloor(vectors, cursor) ?? {}
    const from = passed === null ? seen : decodeStateVector(passed, limits)
    return covers(from, vectors.stateVector) ? null : { seen, from, round }
  }
  return shards.visitEach({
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
