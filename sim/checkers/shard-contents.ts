/**
 * The shards of a replica with their records, for checkers that compare contents: a cold shard is
 * read back, because one that was left out would pass for an empty one (SPEC S5).
 */
import { Shard } from '../../engine/shard.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { ColdShard } from '../../storage/residency/residency.js'
import { NO_FLOOR } from '../../engine/garbage/floor.js'
import type { SimDisk } from '../world/disk.js'
import { SpillingShardSet } from '../../storage/spilling/spilling-shard-set.js'
import { decodeBlock } from '../../engine/blocks/block.js'
import { decodeSnapshot, isKeyPage } from '../../engine/blocks/snapshot.js'
import { sameVector } from '../../engine/base/state-vector.js'

/** With the shards that were made of it last. */
const disks = new WeakMap<ShardSet, { readonly disk: SimDisk, readonly made: Map<number, Shard> }>()

export function noteDisk (shards: ShardSet, disk: SimDisk): void {
  if (!disks.has(shards)) disks.set(shards, { disk, made: new Map() })
}

/** Apart from the node: a look of a checker hydrates nothing. */
function fromDisk (shards: SpillingShardSet, { shard, floor, stateVector }: ColdShard): Shard {
  const { limits, clock, persister } = shards.cold.context
  const { disk, made } = disks.get(shards) ?? {}
  if (disk === undefined) throw new Error('the disk of a node is not known')
  const last = made?.get(shard)
  if (last !== undefined && floor === NO_FLOOR && sameVector(last.stateVector, stateVector)) {
    return last
  }
  const found = new Shard({
    limits,
    shard,
    incarnation: 1,
    now: () => clock.now(),
    onDelta: () => {},
    onEvent: () => {}
  })
  const { snapshot, blocks, deltas } = disk.written(shard)
  const head = snapshot && decodeSnapshot(snapshot, limits)
  blocks.forEach((block, index) => {
    if (head !== null && !isKeyPage(head, index)) found.merge(decodeBlock(block).update, true)
  })
  found.restoreFloor(floor)
  for (const delta of [...deltas, ...persister.unstoredDeltas(shard)]) found.merge(delta, true)
  made?.set(shard, found)
  return found
}

/** Every shard that something was written to. */
export function* heldShards (shards: ShardSet | undefined): Generator<Shard, void, undefined> {
  for (const number of shards?.topology.allShards() ?? []) {
    const shard = shards === undefined ? undefined : heldShard(shards, number)
    if (shard !== undefined) yield shard
  }
}

/** One shard; undefined when nothing was ever written to it here. */
export function heldShard (shards: ShardSet, shard: number): Shard | undefined {
  const residency = shards.at(shard)
  switch (residency.state) {
    case 'resident':
      return residency.shard
    case 'cold':
      return shards instanceof SpillingShardSet && shards.isSpilled(shard)
        ? fromDisk(shards, residency.facts)
        : shards.hydrate(residency.facts)
    case 'absent':
      return undefined
  }
}
