/**
 * After a split or merge, a consumer moves to the child shards (SPEC R67). It does so between two
 * polls, so each batch uses the shard numbers of one topology. Earlier batches can still be
 * committed.
 */
import type { LazySet } from '../../engine/lazy-collections.js'
import type { CaughtUp } from '../consumer-state/caught-up.js'
import { passToChildren } from '../../engine/topology/heirs.js'
import type { ConsumerScope } from '../consumer-state/scope.js'
import type { CursorSearch } from './cursor-search.js'
import type { ShardReader } from './shard-reader.js'
import { assertNotReverted, topologyReverted } from '../requests/across-splits.js'

/**
 * @param pendingResets the resets that the next batch lists
 * @throws UnavailableError
 */
export function followSplit (
  { context: { router: { topology } }, positions, share }: ConsumerScope,
  reader: ShardReader,
  search: CursorSearch,
  caughtUp: CaughtUp,
  pendingResets: LazySet<number>
): void {
  const before = positions.topology.history
  assertNotReverted(topology, before)
  // the topology was reverted, then changed again
  if (topology.history === before) throw topologyReverted()
  const parents = [...positions.topology.allShards()]
  share?.follow(topology)
  positions.follow(topology)
  // A reset of a merged shard makes the program drop the sibling's records too, so those must be
  // delivered again.
  const widened = [...pendingResets].filter(parent => topology.generations.isMergedSince(parent))
  for (const parent of widened) pendingResets.delete(parent)
  reader.follow(topology, parents, new Set(widened.flatMap(parent => topology.childrenOf(parent))))
  search.follow(topology)
  passToChildren(topology, pendingResets)
  for (const parent of parents) caughtUp.forget(parent) // the next poll of each child shard decides
}
