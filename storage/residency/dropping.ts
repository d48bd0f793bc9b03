/** Forgets the shards of a placement group that was given up, and their parents (SPEC R7). */
import type { Topology } from '../../engine/topology/topology.js'

interface Dropping {
  drop(shard: number): void
}

export interface DroppingParts {
  readonly topology: Topology
  readonly cursors: Dropping
  readonly context: { readonly persister: Dropping }
  readonly births: { forget(parent: number): void }
}

/** @param forget takes all of a shard out of memory */
export function dropShards (
  { topology, cursors, births, context: { persister } }: DroppingParts,
  group: number,
  forget: (shard: number) => void
): void {
  for (const shard of [...topology.parentsOf(group), ...topology.shardsOf(group)]) {
    cursors.drop(shard)
    births.forget(shard)
    // Also where nothing is in memory: the disk may have cursors of an empty shard, or rows that
    // could not be read.
    persister.drop(shard)
    forget(shard)
  }
}
