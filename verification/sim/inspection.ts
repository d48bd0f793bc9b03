/**
 * Reads the contents of replicas and their disks for checkers. A cold shard is read back from the
 * disk, because skipping it would make it look empty (SPEC S5).
 */
import { digest64 } from '../../engine/base/hash.js'
import { sameVector } from '../../engine/base/state-vector.js'
import type { Fields } from '../../engine/base/values.js'
import type { CompactedShard } from '../../engine/blocks/compaction.js'
import { decodeBlock, decodeSnapshot, horizonWithBlocks,
  isPage } from '../../engine/blocks/snapshot.js'
import type { Limits } from '../../engine/limits.js'
import { PURGE_FORM } from '../../engine/log/update.js'
import { entriesOf } from '../../engine/record/record.js'
import { Shard } from '../../engine/shard.js'
import { encodeHorizon, horizonBoundsOf, NO_HORIZON } from '../../engine/tombstones/horizon.js'
import type { Inside } from '../../node/wiring.js'
import { isInSync } from '../../replication/membership/phases.js'
import type { ColdShard } from '../../storage/residency.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { SimDisk, WrittenShard } from './world-disk.js'

interface WatchedDisk {
  readonly disk: SimDisk
  /** The shards that were last rebuilt from this disk. */
  readonly made: Map<number, { readonly found: Shard, readonly horizonDigest: string }>
  /** The last compaction of each shard. That of a cold shard may not be on the disk yet. */
  readonly compacted: Map<number, CompactedShard>
}

const disks = new WeakMap<ShardSet, WatchedDisk>()

export function noteDisk (shards: ShardSet, disk: SimDisk): void {
  if (disks.has(shards)) return
  const compacted = new Map<number, CompactedShard>()
  disks.set(shards, { disk, made: new Map(), compacted })
  if (shards.cold === undefined) return
  const { persister } = shards.context
  const [block, snapshot] = [persister.block.bind(persister), persister.snapshot.bind(persister)]
  const given = new Map<number, Uint8Array[]>()
  persister.block = (shard, index, bytes) => {
    given.set(shard, [...given.get(shard)?.slice(0, index) ?? [], bytes])
    block(shard, index, bytes)
  }
  persister.snapshot = (shard, bytes) => {
    compacted.set(shard, { snapshot: bytes, blocks: given.get(shard) ?? [] })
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
function fromDisk (shards: ShardSet, { shard, horizon, stateVector }: ColdShard): Shard {
  const { limits, clock, persister } = shards.context
  const { disk, made, compacted } = disks.get(shards) ?? {}
  if (disk === undefined) throw new Error('the disk of a node is not known')
  const last = made?.get(shard)
  const horizonDigest = digest64(encodeHorizon({ ...NO_HORIZON, ...horizonBoundsOf(horizon) }))
  if (last?.horizonDigest === horizonDigest && sameVector(last.found.stateVector, stateVector)) {
    return last.found
  }
  const unstored = persister.isReplacing(shard) ? compacted?.get(shard) : undefined
  const blobs = unstored === undefined ? disk.written(shard) : { ...unstored, shard, deltas: [] }
  const deltas = [...blobs.deltas, ...persister.unstoredDeltas(shard)]
  const found = shardOfBlobs({ ...blobs, deltas }, limits, () => clock.now()).shard
  made?.set(shard, { found, horizonDigest })
  return found
}

/** @returns the shard, and whether each blob could be merged */
function shardOfBlobs (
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
      return shards.isSpilled(shard)
        ? fromDisk(shards, residency.facts)
        : shards.hydrate(residency.facts)
    case 'absent':
      return undefined
  }
}

/*
 * The current replicas of a record, and which of them would answer reads of it (SPEC R18).
 *
 * If every replica has a write, apart from those that are still fetching, no later reader may miss
 * it: a fetching replica gets it before it answers (SPEC R20). It is not enough that the replicas
 * which would answer now have the write, because a replica that was cut off may continue without
 * what the others accept meanwhile (SPEC R19).
 */

export interface HeldRecord {
  /** Undefined if the replica has no such record. */
  readonly fields: Fields | undefined
  /** Whether the replica has the record or its tombstone. */
  readonly isKnown: boolean
  /** Whether the replica has a tombstone for the record. */
  readonly isDeleted: boolean
  /** Whether the replica answers reads of the record, including with "not found". */
  readonly answers: boolean
  /**
   * Whether the replica accepts operations. It does not while it hands the placement group over
   * (SPEC R7).
   */
  readonly operates: boolean
  /** Whether the replica is still in its initial sync. */
  readonly isFetching: boolean
}

/** Whether `isSo` holds for every replica that is past its first fetch; false for none. */
export function isEverywhere (
  replicas: readonly HeldRecord[],
  predicate: (replica: HeldRecord) => boolean
): boolean {
  const whole = replicas.filter(({ isFetching }) => !isFetching)
  return whole.length > 0 && whole.every(predicate)
}

/** The record on each host that holds its placement group. */
export function replicasOf (
  hosts: Iterable<{ readonly inside: Inside | undefined }>,
  cache: string,
  key: string
): HeldRecord[] {
  return [...hosts].flatMap(({ inside }) => {
    const replicator = inside?.replicas.get(cache)?.replicator
    if (replicator === undefined) return []
    const shard = replicator.topology.shardOf(key)
    const group = replicator.topology.groupOf(shard)
    const phase = replicator.held.phase(group)
    if (phase === undefined) return []
    const found = heldShardOf(replicator.shards, key)
    const fields = found?.get(key)
    const isKnown = found?.index.has(key) === true
    return [{
      fields,
      isKnown,
      isDeleted: isKnown && fields === undefined,
      answers: isInSync(phase),
      operates: isInSync(phase) && !replicator.held.isAboutToDrop(group),
      isFetching: phase === 'syncing'
    }]
  })
}

/*
 * Finds the records of which a disk has the only stored copy at the moment when it is destroyed.
 * Only writes to these records may be lost with it (SPEC K13). The disks themselves are read, so
 * the result does not depend on what any node believes about its replicas.
 */

/**
 * @param others the disks that survive
 * @returns the keys with an entry that no other disk has seen. Undefined if the disk cannot be read
 *   completely, as in the middle of a split, in which case any record may be lost
 */
export function soleKeys (
  disk: SimDisk,
  others: readonly SimDisk[],
  limits: Limits
): Set<string> | undefined {
  const keys = new Set<string>()
  for (const blobs of disk.everWritten()) {
    const { shard, isWhole } = shardOfBlobs(blobs, limits)
    if (!isWhole) return undefined
    const vectors = others.map(other =>
      shardOfBlobs(other.written(blobs.shard), limits).shard.stateVector
    )
    for (const [key, head] of shard.index) {
      const isSole = entriesOf(head).some(({ incarnation, clock }) =>
        vectors.every(vector => (vector.get(incarnation) ?? 0) <= clock)
      )
      if (isSole) keys.add(key)
    }
  }
  return keys
}
