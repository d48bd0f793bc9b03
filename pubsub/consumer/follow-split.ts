/**
 * A consumer goes over to the heirs of its shards (SPEC R67). It does so between two readings, so
 * each batch has the numbers of one topology. Batches from before can still be committed.
 */
import type { LazySet } from '../../engine/lazy-collections.js'
import type { CaughtUp } from '../consumer-state/caught-up.js'
import { passToHeirs } from '../../engine/topology/heirs.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { CursorSearch } from './cursor-search.js'
import type { ShardReader } from './shard-reader.js'
import { assertNotBack, wentBack } from '../requests/across-splits.js'

/** @param untold the resets that the next batch names. @throws UnavailableError */
export function followSplit (
  { context: { router: { topology } }, positions, share }: ConsumerScope,
  reader: ShardReader,
  search: CursorSearch,
  caughtUp: CaughtUp,
  untold: LazySet<number>
): void {
  const before = positions.topology.history
  assertNotBack(topology, before)
  if (topology.history === before) throw wentBack() // it went back, and came forth again
  const parents = [...positions.topology.allShards()]
  share?.follow(topology)
  positions.follow(topology)
  // Its program would forget the sibling too, whose records have to come again then.
  const widened = [...untold].filter(parent => topology.generations.isMergedSince(parent))
  for (const parent of widened) untold.delete(parent)
  reader.follow(topology, parents, new Set(widened.flatMap(parent => topology.heirsOf(parent))))
  search.follow(topology)
  passToHeirs(topology, untold)
  for (const parent of parents) caughtUp.forget(parent) // the next poll of each heir tells
}
