/**
 * Detects whether a store of schema 1 held only a part of its cache.
 *
 * That release did not record the other nodes of a cluster, nor which placement groups a node held.
 * The first node to start would take the groups that it lacks for new ones, and serve them as
 * empty. But keys are spread by a hash, so a store with far more empty groups than is statistically
 * likely cannot be the whole cache. With few records per group, the two cases cannot be told apart.
 */
import { Topology } from '../../../engine/topology/topology.js'
import type { MigratedStore } from '../../store.js'

/** The probability that a whole store is taken for a partial one is below this. */
const FALSE_ALARM = 1e-6

/** @param keys the number of keys in each shard that has anything stored */
export function migratedStore (
  shape: { readonly shards: number, readonly groups: number },
  keys: ReadonlyMap<number, number>
): MigratedStore {
  const topology = new Topology(shape)
  const keysPerShard = [...keys.values()].reduce((sum, count) => sum + count, 0) / shape.shards
  const expectedEmpty = [...topology.allGroups()]
    .reduce((sum, group) => sum + Math.exp(-keysPerShard * topology.shardsOf(group).length), 0)
  let mostEmpty = Math.floor(expectedEmpty)
  while (chernoffBound(expectedEmpty, mostEmpty + 1) >= FALSE_ALARM) mostEmpty++
  const groups = [...new Set([...keys.keys()].map(shard => topology.groupOf(shard)))]
  return { groups, leastGroups: shape.groups - mostEmpty }
}

/** The Chernoff bound on the probability of a count of at least `count`, which is above `mean`. */
function chernoffBound (mean: number, count: number): number {
  return Math.exp(count - mean + count * Math.log(mean / count))
}
