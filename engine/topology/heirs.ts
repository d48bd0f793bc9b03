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
 * @param isGrave whether a value takes the place of one that the heir has. Default: none does
 */
export function copyToHeirs<T> (
  topology: Topology,
  byShard: Map<number, T>,
  isGrave = (_value: T): boolean => false
): void {
  for (const [parent, value] of [...byShard].filter(([shard]) => topology.isParent(shard))) {
    byShard.delete(parent)
    for (const heir of topology.heirsOf(parent)) {
      if (!byShard.has(heir) || isGrave(value)) byShard.set(heir, value)
    }
  }
}
