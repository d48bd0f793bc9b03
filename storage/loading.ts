/**
 * Reads a cache back from its store, shard by shard: the blocks of its snapshot, then the deltas
 * behind it, then the committed cursors.
 *
 * A damaged shard comes back as far as it is whole. The missing rest is fetched from peers like
 * anything else that is missing. Intact bytes that this node cannot read end the start: a newer
 * release wrote them, or a node with larger bounds. The next snapshot would take their place on
 * disk.
 */
import { NewerReleaseError, StoreError } from '../engine/errors.js'
import { checksum32 } from '../engine/base/hash.js'
import { decodeBlock } from '../engine/blocks/block.js'
import type { FoldedShard } from '../engine/blocks/fold.js'
import { decodeSnapshot, floorWithBlocks, isPage } from '../engine/blocks/snapshot.js'
import { JOURNAL_FORM, BURIAL_FORM } from '../engine/log/premise.js'
import type { MergeResult, Shard } from '../engine/shard.js'
import type { ShardSetContext } from './shard-set-context.js'
import type { Store, StoredShard } from './store.js'

/** About 300 records. The first of them meet code that is not compiled yet, and take 10 ms. */
const BYTES_PER_STEP = 32 * 1024
/**
 * A delta counts for this at least: each is a merge of its own, however small. A key that changes
 * all the time leaves hundreds in the bytes of a step, and they took 90 ms.
 */
const LEAST_DELTA_BYTES = 1024

/** Where the stored shards go. */
export interface LoadTarget {
  /** The shard, which is made where there is none. */
  readonly open: (shard: number) => Pick<Shard, 'restoreFloor' | 'repeatBurial' | 'readsPages'>
  /** Merges an update that this node has stored before. */
  readonly merge: (shard: number, update: Uint8Array) => MergeResult
  readonly restoreJournal: (shard: number, delta: Uint8Array) => void
  readonly restoreCursor: (shard: number, consumerGroup: string, cursor: Uint8Array) => void
}

/**
 * Each shard that the store has something of, once it was read; null between, as Store.shards.
 * @throws StoreError
 */
export function* loadShards (
  store: Pick<Store, 'shards'>,
  context: ShardSetContext,
  target: LoadTarget
): Generator<number | null, void, undefined> {
  const { topology, persister, onEvent } = context
  let setAside = 0
  let isFirst = true
  for (const stored of store.shards()) {
    if (stored === null) {
      yield null
      continue
    }
    const { shard, damaged } = stored
    setAside += damaged
    if (damaged > 0) onEvent({ type: 'shard-damaged', shard, blobs: damaged })
    if (!topology.knows(shard)) {
      // Its number may be what is damaged.
      if (damaged > 0 && isEmpty(stored)) continue
      throw unreadableShard(shard, 'it is not one of the shards of this cache', setAside)
    }
    persister.restored(stored)
    if (isFirst && (stored.snapshot !== null || stored.deltas.length > 0)) {
      // With code that has not run yet, to read, to make and to merge a shard take 50 ms together.
      isFirst = false
      yield null
      target.open(shard)
      yield null
    }
    try {
      yield* loadShard(stored, context, target)
    } catch (error) {
      throw error instanceof Unreadable ? unreadableShard(shard, error.message, setAside) : error
    }
    yield shard
  }
}

function isEmpty ({ snapshot, deltas, cursors }: StoredShard): boolean {
  return snapshot === null && deltas.length + cursors.length === 0
}

function* loadShard (
  { shard, snapshot, blocks, deltas, cursors }: StoredShard,
  context: ShardSetContext,
  target: LoadTarget
): Generator<null, void, undefined> {
  if (snapshot !== null) yield* loadSnapshot(shard, { snapshot, blocks }, context, target)
  let bytes = blocks.at(-1)?.length ?? 0
  for (const delta of deltas) {
    if (bytes >= BYTES_PER_STEP) {
      yield null
      bytes = 0
    }
    if (delta[0] === JOURNAL_FORM) target.restoreJournal(shard, delta)
    else if (delta[0] !== BURIAL_FORM) merge(shard, delta, target)
    else repeatBurial(shard, delta, target)
    bytes += Math.max(delta.length, LEAST_DELTA_BYTES)
  }
  for (const { consumerGroup, cursor } of cursors) {
    target.restoreCursor(shard, consumerGroup, cursor)
  }
}

function* loadSnapshot (
  shard: number,
  { snapshot: bytes, blocks }: FoldedShard,
  { limits }: ShardSetContext,
  target: LoadTarget
): Generator<null, void, undefined> {
  const snapshot = decodeSnapshot(bytes, limits)
  if (snapshot === null) {
    throw new Unreadable('its snapshot has a format that this release cannot read')
  }
  for (const [index, checksum] of snapshot.checksums.entries()) {
    if (isPage(snapshot, index)) continue
    if (index > 0) yield null
    const block = blocks[index]
    const isMerged = block !== undefined && checksum32(block) === checksum &&
      merge(shard, decodeBlock(block).update, target) !== 'gap'
    if (!isMerged) throw new Unreadable(`the store did not return block ${index} of its snapshot`)
  }
  const found = target.open(shard)
  found.restoreFloor(found.readsPages ? snapshot.floor : floorWithBlocks(snapshot, blocks))
}

/** @throws Unreadable */
function repeatBurial (shard: number, burial: Uint8Array, target: LoadTarget): void {
  try {
    target.open(shard).repeatBurial(burial)
  } catch (error) {
    throw error instanceof RangeError ? new Unreadable(error.message) : error
  }
}

/** @throws Unreadable when the update is refused */
function merge (
  shard: number,
  update: Uint8Array,
  target: LoadTarget
): MergeResult['outcome'] {
  const result = target.merge(shard, update)
  if (result.outcome !== 'refused') return result.outcome
  throw new Unreadable(whyRefused(result))
}

export function whyRefused ({ newer, reason }: MergeResult & { outcome: 'refused' }): string {
  return newer === undefined ? reason : new NewerReleaseError(newer).message
}

/** Why intact bytes cannot be read back; loadShards makes it the error of the start. */
class Unreadable extends Error {}

export function unreadableShard (shard: number, why: string, setAside: number): StoreError {
  const changed = setAside === 0
    ? 'nothing was changed'
    : `nothing was changed, except that damaged data was quarantined (blobs: ${setAside})`
  return new StoreError(
    `shard ${shard} cannot be loaded: ${why}; ${changed}. Start the node with the release ` +
      'and the limits that wrote it, or give the node an empty data directory',
    undefined,
    { changed: 'no', retryable: false }
  )
}
