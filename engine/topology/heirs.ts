/** Notes about a shard hold for its heirs after a split or a merge. */
import type { Topology } from './topology.js'

interface ShardNotes extends Iterable<number> {
  add(shard: number): unknown
  delete(shard: number): unknown
}

export function passToHeirs (topology: Topology, ...sets: readonly ShardNotes[]): void {
  for (const shards of sets) {
    for (const shard of [...shards]) {
      if (!topology.isParent(shard)) continue
      shards.delete(shard)
      for (const heir of topology.heirsOf(shard)) shards.add(heir)
    }
  }
}

/**
 * The same for notes with a value, which the heirs share.
 * @param join makes one note of two, as of merged siblings
 */
export function copyToHeirs<T> (
  topology: Topology,
  byShard: Map<number, T>,
  join: (a: T, b: T) => T
): void {
  for (const [parent, value] of [...byShard].filter(([shard]) => topology.isParent(shard))) {
    byShard.delete(parent)
    for (const heir of topology.heirsOf(parent)) {
      const other = byShard.get(heir)
      byShard.set(heir, other === undefined || other === value ? value : join(other, value))
    }
  }
}
