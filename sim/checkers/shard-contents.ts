/**
 * Gives checkers the shards of a replica with their records. A cold shard is read back from the
 * disk, because skipping it would make it look empty (SPEC S5).
 */
import { Shard } from '../../engine/shard.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { ColdShard } from '../../storage/residency/residency.js'
import { digest64 } from '../../engine/base/hash.js'
import { NO_HORIZON, encodeHorizon, horizonBoundsOf } from '../../engine/garbage/floor.js'
import { PURGE_FORM } from '../../engine/log/premise.js'
import type { CompactedShard } from '../../engine/blocks/fold.js'
import type { Limits } from '../../engine/limits.js'
import type { SimDisk, WrittenShard } from '../world/disk.js'
import { SpillingShardSet } from '../../storage/spilling-shard-set.js'
import { decodeBlock } from '../../engine/blocks/block.js'
import { decodeSnapshot, horizonWithBlocks, isPage } from '../../engine/blocks/snapshot.js'
import { sameVector } from '../../engine/base/state-vector.js'

interface WatchedDisk {
  readonly disk: SimDisk
  /** The shards that were last rebuilt from this disk. */
  readonly made: Map<number, { readonly found: Shard, readonly horizonDigest: string }>
  /** The last compaction of each shard. That of a cold shard may not be on the disk yet. */
  readonly folded: Map<number, CompactedShard>
}

const disks = new WeakMap<ShardSet, WatchedDisk>()

export function noteDisk (shards: ShardSet, disk: SimDisk): void {
  if (disks.has(shards)) return
  const folded = new Map<number, CompactedShard>()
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

/**
 * Drops the cached copy of a shard whose contents may have changed although its state vector has
 * not.
 */
export function forgetContents (shards: ShardSet, shard: number): void {
  disks.get(shards)?.made.delete(shard)
}

/** Rebuilds a cold shard outside the node, because a checker must not hydrate anything. */
function fromDisk (shards: SpillingShardSet, { shard, horizon, stateVector }: ColdShard): Shard {
  const { limits, clock, persister } = shards.cold.context
  const { disk, made, folded } = disks.get(shards) ?? {}
  if (disk === undefined) throw new Error('the disk of a node is not known')
  const last = made?.get(shard)
  const horizonDigest = digest64(encodeHorizon({ ...NO_HORIZON, ...horizonBoundsOf(horizon) }))
  if (last?.horizonDigest === horizonDigest && sameVector(last.found.stateVector, stateVector)) {
    return last.found
  }
  const unstored = persister.isReplacing(shard) ? folded?.get(shard) : undefined
  const blobs = unstored === undefined ? disk.written(shard) : { ...unstored, shard, deltas: [] }
  const deltas = [...blobs.deltas, ...persister.unstoredDeltas(shard)]
  const found = shardOfBlobs({ ...blobs, deltas }, limits, () => clock.now()).shard
  made?.set(shard, { found, horizonDigest })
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
  shard.restoreHorizon(head ? horizonWithBlocks(head, blocks) : NO_HORIZON)
  for (const delta of deltas) {
    if (delta[0] === PURGE_FORM) shard.repeatPurge(delta)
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

/**
 * Returns a shard or, if it is not materialized yet, its first source. Returns undefined if nothing
 * was written here.
 */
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
