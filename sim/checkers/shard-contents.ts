/**
 * The shards of a replica with their records, for checkers that compare contents: a cold shard is
 * read back, because one that was left out would pass for an empty one (SPEC S5).
 */
import { Shard } from '../../engine/shard.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { ColdShard } from '../../storage/residency/residency.js'
import { digest64 } from '../../engine/base/hash.js'
import { NO_FLOOR, encodeFloor, marksOf } from '../../engine/garbage/floor.js'
import { BURIAL_FORM } from '../../engine/log/premise.js'
import type { FoldedShard } from '../../engine/blocks/fold.js'
import type { Limits } from '../../engine/limits.js'
import type { SimDisk, WrittenShard } from '../world/disk.js'
import { SpillingShardSet } from '../../storage/spilling-shard-set.js'
import { decodeBlock } from '../../engine/blocks/block.js'
import { decodeSnapshot, floorWithBlocks, isPage } from '../../engine/blocks/snapshot.js'
import { sameVector } from '../../engine/base/state-vector.js'

interface WatchedDisk {
  readonly disk: SimDisk
  /** The shards that were made of it last. */
  readonly made: Map<number, { readonly found: Shard, readonly floorDigest: string }>
  /** The last fold of each shard: that of a cold one may not be on the disk yet. */
  readonly folded: Map<number, FoldedShard>
}

const disks = new WeakMap<ShardSet, WatchedDisk>()

export function noteDisk (shards: ShardSet, disk: SimDisk): void {
  if (disks.has(shards)) return
  const folded = new Map<number, FoldedShard>()
  disks.set(shards, { disk, made: new Map(), folded })
  if (!(shards instanceof SpillingShardSet)) return
  const { persister } = shards.cold.context
  const [block, snapshot] = [persister.block.bind(persister), persister.snapshot.bind(persister)]
  const given = new Map<number, Uint8Array[]>()
  persister.block = (shard, index, bytes) => {
    given.set(shard, [...given.get(shard)?.slice(0, index) ?? [], bytes])
    block(shard, index, bytes)
  }
  persister.snapshot = (shard, bytes) => {
    folded.set(shard, { snapshot: bytes, blocks: given.get(shard) ?? [] })
    snapshot(shard, bytes)
  }
}

/** For a shard whose contents may have changed behind its state vector. */
export function forgetContents (shards: ShardSet, shard: number): void {
  disks.get(shards)?.made.delete(shard)
}

/** Apart from the node: a look of a checker hydrates nothing. */
function fromDisk (shards: SpillingShardSet, { shard, floor, stateVector }: ColdShard): Shard {
  const { limits, clock, persister } = shards.cold.context
  const { disk, made, folded } = disks.get(shards) ?? {}
  if (disk === undefined) throw new Error('the disk of a node is not known')
  const last = made?.get(shard)
  const floorDigest = digest64(encodeFloor({ ...NO_FLOOR, ...marksOf(floor) }))
  if (last?.floorDigest === floorDigest && sameVector(last.found.stateVector, stateVector)) {
    return last.found
  }
  const unstored = persister.isReplacing(shard) ? folded?.get(shard) : undefined
  const blobs = unstored === undefined ? disk.written(shard) : { ...unstored, shard, deltas: [] }
  const deltas = [...blobs.deltas, ...persister.unstoredDeltas(shard)]
  const found = shardOfBlobs({ ...blobs, deltas }, limits, () => clock.now()).shard
  made?.set(shard, { found, floorDigest })
  return found
}

/** @returns the shard, and whether each blob could be merged */
export function shardOfBlobs (
  { shard: number, snapshot, blocks, deltas }: WrittenShard,
  limits: Limits,
  now = (): number => 0
): { shard: Shard, isWhole: boolean } {
  const shard = new Shard({
    limits,
    shard: number,
    incarnation: 1,
    now,
    onDelta: () => {},
    onEvent: () => {}
  })
  let isWhole = true
  const merge = (update: Uint8Array): void => {
    const { outcome } = shard.merge(update, true)
    isWhole &&= outcome !== 'gap' && outcome !== 'refused'
  }
  const head = snapshot && decodeSnapshot(snapshot, limits)
  blocks.forEach((block, index) => {
    if (head !== null && !isPage(head, index)) merge(decodeBlock(block).update)
  })
  shard.restoreFloor(head ? floorWithBlocks(head, blocks) : NO_FLOOR)
  for (const delta of deltas) {
    if (delta[0] === BURIAL_FORM) shard.repeatBurial(delta)
    else merge(delta)
  }
  return { shard, isWhole }
}

/** Every shard that something was written to. */
export function* heldShards (shards: ShardSet | undefined): Generator<Shard, void, undefined> {
  for (const number of shards?.topology.allNumbers() ?? []) {
    if (shards?.isInSplit(number) === true && !shards.lineage.isIntact(number)) continue
    const shard = shards === undefined ? undefined : heldShard(shards, number)
    if (shard !== undefined) yield shard
  }
}

/** The shard of a key, or the parent that has its record. */
export function heldShardOf (shards: ShardSet, key: string): Shard | undefined {
  const place = shards.lineage.placeOf(key)
  return shards.lineage.sourcesOf(place).length > 0 ? undefined : heldShard(shards, place)
}

/** One shard, or the first source of an unborn one; undefined when nothing was written here. */
export function heldShard (shards: ShardSet, asked: number): Shard | undefined {
  const shard = shards.lineage.sourcesOf(asked)[0]?.[0] ?? asked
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
