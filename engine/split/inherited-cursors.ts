/**
 * Inheriting cursors (SPEC R64). Each child of a split gets the cursor of its parent. A merged
 * shard combines the cursors of both siblings, and if one is missing, the keys of that sibling
 * count as unread. An inherited cursor never promises more than those of its parents did.
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EMPTY_VECTOR, join, type StateVector } from '../base/state-vector.js'
import { type Cursor, decodeCursor, encodeCursor, forgottenAt, inGeneration, isStart,
  startOf } from '../cursor.js'
import type { Limits } from '../limits.js'
import type { Topology } from '../topology/topology.js'
import { shiftedVector } from './shifting.js'

type Side = readonly [cursor: Cursor, shift: number]
type Encoded = readonly [shard: number, cursor: Uint8Array]

/**
 * Converts the cursors of parent shards to those of their current descendants.
 * @param cursors the cursors of one reader, at most one for each shard or parent
 * @param pick chooses if a shard already has its own cursor. Default: that one, which is further on
 * @returns cursors of current shards only
 */
export function inheritCursors (
  cursors: readonly Cursor[],
  { generations }: Topology,
  pick = (own: Cursor, _inherited: Cursor): Cursor => own
): Cursor[] {
  const byShard = new Map(cursors.map(cursor => [cursor.shard, cursor]))
  for (let age = 0; age < generations.history.length; age++) {
    const sides = new Map<number, Side[]>()
    for (const [parent, cursor] of [...byShard].filter(([it]) => generations.ageOf(it) === age)) {
      byShard.delete(parent)
      for (const [child, shift] of generations.childrenOf(parent)) {
        sides.set(child, [...sides.get(child) ?? [], [cursor, shift]])
      }
    }
    for (const [shard, its] of sides) {
      const inherited = generations.parentsOf(shard).length === 1
        ? { ...(its[0] as Side)[0], shard }
        : mergedCursor(shard, its)
      const own = byShard.get(shard)
      byShard.set(shard, own === undefined ? inherited : pick(own, inherited))
    }
  }
  return [...byShard.values()]
}

/**
 * The same for encoded cursors. Those of current shards stay unchanged.
 * @throws CursorError
 */
export function inheritEncodedCursors (
  cursors: readonly Encoded[],
  topology: Topology,
  limits: Limits
): Array<[shard: number, cursor: Uint8Array]> {
  const parents = cursors.filter(([shard]) => topology.isParent(shard))
    .map(([shard, bytes]) => decodeCursor(bytes, shard, limits))
  return [
    ...new Map([
      ...inheritCursors(parents, topology).map((it): Encoded => [it.shard, encodeCursor(it)]),
      ...cursors.filter(([shard]) => !topology.isParent(shard))
    ])
  ]
}

function mergedCursor (shard: number, sides: readonly Side[]): Cursor {
  const cursors = sides.map(([cursor]) => cursor)
  const [later = 0, earlier = 0] = cursors.map(it => it.generation).sort((a, b) => b - a)
  // A restart on either side must give a greater sum. If a generation is a timestamp, only the
  // restarts since then are added.
  const generation = later + earlier % VERSION_UNITS_PER_MS
  const [usedAt = 0, switchedAt = 0, term = 0, latestTerm = 0] =
    (['usedAt', 'switchedAt', 'term', 'latestTerm'] as const)
      .map(name => Math.max(...cursors.map(it => it[name] ?? 0)))
  const fence = latestTerm > 0 && { latestTerm }
  if (cursors.every(it => it.isForgotten === true)) {
    const isExpired = cursors.some(it => it.isExpired === true)
    return { ...forgottenAt(shard, generation), ...fence, ...isExpired && { isExpired } }
  }
  const timestamps = {
    ...usedAt > 0 && { usedAt },
    ...switchedAt > generation && { switchedAt },
    ...fence
  }
  // The program still has to be notified of a reset, and only a start cursor does that.
  const starts = cursors.filter(it => it.generation > 0 && isStart(it))
  if (starts.length > 0) {
    const isReplay = starts.every(it => it.isReplay === true)
    return { ...startOf(shard, generation), ...timestamps, ...isReplay && { isReplay } }
  }
  const both = (of: (cursor: Cursor) => StateVector | undefined): StateVector =>
    sides.map(([it, shift]) => shiftedVector(of(it) ?? EMPTY_VECTOR, shift)).reduce(join)
  const skipped = both(it => it.origin?.skipped)
  // If one side has no round, it is unknown where its round would end, so no round can cover both.
  const hasRound = cursors.length > 1 && cursors.every(it => it.round !== undefined)
  const round = hasRound && {
    since: both(it => it.round?.since),
    until: both(it => it.round?.until),
    rotation: EMPTY_VECTOR
  }
  return inGeneration({
    shard,
    generation,
    seen: both(it => it.seen),
    readDependency: both(it => it.readDependency),
    horizon: both(it => it.horizon),
    retired: both(it => it.retired),
    ...round && { round },
    ...skipped.size > 0 && { origin: { began: both(it => it.origin?.began ?? it.horizon), skipped } },
    ...term > 0 && { term },
    ...timestamps
  }, generation)
}
