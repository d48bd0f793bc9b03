/**
 * Loads a cache from its store, shard by shard: the blocks of the snapshot, then the delta log,
 * then the committed cursors.
 *
 * Of a damaged shard, the intact prefix is loaded. The rest is fetched from peers like any other
 * missing data. Intact bytes that this node cannot read make the start fail: they were written by a
 * newer release or with larger limits, and the next snapshot would overwrite them.
 */
import { NewerReleaseError, StoreError } from '../engine/errors.js'
import { checksum32 } from '../engine/base/hash.js'
import { decodeBlock, decodeSnapshot, horizonWithBlocks,
  isPage } from '../engine/blocks/snapshot.js'
import type { CompactedShard } from '../engine/blocks/compaction.js'
import { JOURNAL_FORM, PURGE_FORM } from '../engine/log/update.js'
import type { MergeResult, Shard } from '../engine/shard.js'
import type { ShardSetContext } from './shard-set-context.js'
import type { Store, StoredShard } from './store.js'

/** About 300 records. The first step runs code that is not compiled yet, and takes 10 ms. */
const BYTES_PER_STEP = 32 * 1024
/**
 * A delta counts as at least this many bytes, because each is a separate merge. Otherwise a
 * frequently changed key puts hundreds of deltas into one step, which takes 90 ms.
 */
const LEAST_DELTA_BYTES = 1024

/** Receives the stored shards. */
export interface LoadTarget {
  /** Returns the shard, and creates it if it does not exist. */
  readonly open: (shard: number) => Pick<Shard, 'restoreHorizon' | 'repeatPurge' | 'readsPages'>
  /** Merges an update that this node has stored before. */
  readonly merge: (shard: number, update: Uint8Array) => MergeResult
  readonly restoreJournal: (shard: number, delta: Uint8Array) => void
  readonly restoreCursor: (shard: number, consumerGroup: string, cursor: Uint8Array) => void
}

/**
 * Yields the number of each stored shard once it is loaded, and null between steps, like
 * Store.shards.
 * @throws StoreError
 */
export function* loadShards (
  store: Pick<Store, 'shards'>,
  context: ShardSetContext,
  target: LoadTarget
): Generator<number | null, void, undefined> {
  const { topology, persister, onEvent } = context
  let quarantined = 0
  let isFirst = true
  for (const stored of store.shards()) {
    if (stored === null) {
      yield null
      continue
    }
    const { shard, damaged } = stored
    quarantined += damaged
    if (damaged > 0) onEvent({ type: 'shard-damaged', shard, blobs: damaged })
    if (!topology.knows(shard)) {
      // The shard number itself may be what is damaged.
      if (damaged > 0 && isEmpty(stored)) continue
      throw unreadableShard(shard, 'it is not one of the shards of this cache', quarantined)
    }
    persister.restored(stored)
    if (isFirst && (stored.snapshot !== null || stored.deltas.length > 0)) {
      // Before the code is compiled, reading, creating and merging a shard take 50 ms together.
      isFirst = false
      yield null
      target.open(shard)
      yield null
    }
    try {
      yield* loadShard(stored, context, target)
    } catch (error) {
      throw error instanceof Unreadable ? unreadableShard(shard, error.message, quarantined) : error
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
    else if (delta[0] !== PURGE_FORM) merge(shard, delta, target)
    else repeatPurge(shard, delta, target)
    bytes += Math.max(delta.length, LEAST_DELTA_BYTES)
  }
  for (const { consumerGroup, cursor } of cursors) {
    target.restoreCursor(shard, consumerGroup, cursor)
  }
}

function* loadSnapshot (
  shard: number,
  { snapshot: bytes, blocks }: CompactedShard,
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
  found.restoreHorizon(found.readsPages ? snapshot.horizon : horizonWithBlocks(snapshot, blocks))
}

/** @throws Unreadable */
function repeatPurge (shard: number, purge: Uint8Array, target: LoadTarget): void {
  try {
    target.open(shard).repeatPurge(purge)
  } catch (error) {
    throw error instanceof RangeError ? new Unreadable(error.message) : error
  }
}

/** @throws Unreadable if the update is refused */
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

/**
 * Says why intact bytes cannot be read. loadShards turns it into the error that fails the start.
 */
class Unreadable extends Error {}

export function unreadableShard (shard: number, why: string, quarantined: number): StoreError {
  const changed = quarantined === 0
    ? 'nothing was changed'
    : `nothing was changed, except that damaged data was quarantined (blobs: ${quarantined})`
  return new StoreError(
    `shard ${shard} cannot be loaded: ${why}; ${changed}. Start the node with the release ` +
      'and the limits that wrote it, or give the node an empty data directory',
    undefined,
    { changed: 'no', retryable: false }
  )
}
