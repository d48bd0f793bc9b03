import type { Topology } from '../../engine/topology/topology.js'

interface Dropping {
  drop(shard: number): void
}

export interface DroppingParts {
  readonly topology: Topology
  readonly cursors: Dropping
  readonly context: { readonly persister: Dropping }
  readonly materializer: { forget(parent: number): void }
}

/**
 * Drops the shards of a placement group that was handed over, and their parents (SPEC R7).
 * @param forget removes a shard from memory
 */
export function dropShards (
  { topology, cursors, materializer, context: { persister } }: DroppingParts,
  group: number,
  forget: (shard: number) => void
): void {
  for (const shard of [...topology.parentsOf(group), ...topology.shardsOf(group)]) {
    cursors.drop(shard)
    materializer.forget(shard)
    // This is needed even if nothing is in memory: the disk may have cursors of an empty shard, or
    // rows that could not be read.
    persister.drop(shard)
    forget(shard)
  }
}
