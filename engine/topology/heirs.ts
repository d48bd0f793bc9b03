/** Carrying per-shard state over to the child shards after a split or merge. */
import type { Topology } from './topology.js'

interface ShardNumberSet extends Iterable<number> {
  add(shard: number): unknown
  delete(shard: number): unknown
}

export function passToChildren (topology: Topology, ...sets: readonly ShardNumberSet[]): void {
  for (const shards of sets) {
    for (const shard of [...shards]) {
      if (!topology.isParent(shard)) continue
      shards.delete(shard)
      for (const child of topology.childrenOf(shard)) shards.add(child)
    }
  }
}

/**
 * Like passToChildren, for a map. The child shards share their parent's value.
 * @param join combines the values of two merged siblings
 */
export function copyToChildren<T> (
  topology: Topology,
  byShard: Map<number, T>,
  join: (a: T, b: T) => T
): void {
  for (const [parent, value] of [...byShard].filter(([shard]) => topology.isParent(shard))) {
    byShard.delete(parent)
    for (const child of topology.childrenOf(parent)) {
      const other = byShard.get(child)
      byShard.set(child, other === undefined || other === value ? value : join(other, value))
    }
  }
}
