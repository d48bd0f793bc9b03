/**
 * The Store port: where one node keeps one cache. Two adapters pass one contract suite
 * (testing/store-contract.ts): memory and SQLite.
 *
 * A shard is stored as a snapshot followed by the deltas that came after it, in order, so that a
 * flush appends a few bytes instead of rewriting the shard. A snapshot is small: the records are in
 * its blocks, which may come in many commits before it. The store looks inside none of these.
 *
 *   commit(batch) is atomic: after a crash all of a batch is there or none, and no batch that came
 *   after a missing one.
 *   shards() never hands out a blob that was damaged. A store whose bytes outlive the process tells
 *   by a checksum of each blob; one in memory has none.
 */
import type { ColdReads } from './cold-reads.js'

/** The name of the setting that lists the stores which have each placement group. */
export const ROSTER = 'roster'
/** The name of the setting that lists the nodes from which shards were copied lately. */
export const COPIED = 'copied'
/** The name of the setting with the last change of the number of replicas. */
export const REPLICAS = 'replicas'

/**
 * The name of the setting in which a SQLite store lists the shards that have lost records: their
 * numbers with commas between, or ANY_SHARD. It is written in the transaction that sets the damage
 * aside, after which the file looks whole. The node empties it once its roster has the damage.
 */
export const DAMAGED = 'damaged'
/** Records were lost, and it is not known of which shards. */
export const ANY_SHARD = 'any'

/** A setting of a store. */
export interface KeptText {
  /** @throws StoreError */
  readonly read: () => string | undefined
  /** @throws StoreError */
  readonly write: (text: string) => void
}

/**
 * The name of the setting that marks a store as a backup. The node that starts with it resets the
 * consumer groups, and then empties the setting.
 */
export const BACKUP = 'backup'

/** The name of the setting that has the history of splits and merges. Absent for none. */
export const SPLITS = 'splits'

/** The name of the setting, a MigratedStore as JSON, that the migration from schema 1 writes. */
export const MIGRATED = 'migrated'

/** What a store of schema 1 held. It does not know whether other stores held more. */
export interface MigratedStore {
  /** The placement groups of which it has data. */
  readonly groups: readonly number[]
  /** The whole cache has data in at least this many placement groups. */
  readonly leastGroups: number
}

/** The changes of one commit. Every blob is the caller's again once commit has returned. */
export interface StoreBatch {
  /** Deltas to append behind the shard's stored ones, in this order. */
  readonly deltas: ReadonlyArray<{ readonly shard: number, readonly delta: Uint8Array }>
  /**
   * Blocks for the next snapshot of a shard, before the snapshots of this batch. Each shard has a
   * list of given blocks: a block cuts that list to `index` blocks, and is appended. After a drop,
   * and after the store was opened, the first index is 0. The stored snapshot keeps its own blocks.
   * Others need not be durable: a store that is nearly full had better keep them in memory.
   */
  readonly blocks: ReadonlyArray<
    { readonly shard: number, readonly index: number, readonly block: Uint8Array }
  >
  /**
   * Snapshots that replace a shard's snapshot and all deltas it has, including those of this batch.
   * The blocks of each are a copy of the shard's list of given blocks, which stays as it is.
   */
  readonly snapshots: ReadonlyArray<{ readonly shard: number, readonly snapshot: Uint8Array }>
  /**
   * Committed cursors, one per shard and consumer group; the new one replaces the old one, and null
   * deletes it.
   */
  readonly cursors: ReadonlyArray<
    { readonly shard: number, readonly consumerGroup: string, readonly cursor: Uint8Array | null }
  >
  /**
   * Shards to forget: snapshot, blocks, deltas and cursors. Applied before all else in the batch.
   */
  readonly drops: readonly number[]
}

/** Everything a store has of one shard. Blobs are plain Uint8Arrays with memory of their own. */
export interface StoredShard {
  /** Its number, which a shard of the cache has or had: another one fails openNode. */
  readonly shard: number
  readonly snapshot: Uint8Array | null
  /** Of the snapshot, by their index; none without a snapshot. */
  readonly blocks: readonly Uint8Array[]
  /** The deltas since the snapshot, in the order in which they were committed. */
  readonly deltas: readonly Uint8Array[]
  readonly cursors: ReadonlyArray<{ readonly consumerGroup: string, readonly cursor: Uint8Array }>
  /**
   * Blobs that failed their checksum and were left out. A damaged snapshot leaves out the deltas
   * behind it as well, a damaged delta those after it: the blobs handed out are always a prefix of
   * the blobs stored. A damaged block counts as a damaged snapshot.
   */
  readonly damaged: number
}

/** A blob that was left out only because another one of its shard was damaged. */
export interface IntactBlob {
  readonly shard: number
  readonly kind: 'block' | 'delta'
  readonly bytes: Uint8Array
}

/** A snapshot that was left out comes without its bytes, before its blocks and deltas. */
export type QuarantinedBlob = IntactBlob | { readonly shard: number, readonly kind: 'snapshot' }

export interface QuarantinePage {
  readonly blobs: readonly QuarantinedBlob[]
  /** The `after` of the next page; null at the end. */
  readonly next: number | null
}

/**
 * An open store. Its place can be open once at a time: opening it again is a StoreError whose
 * message says "open". Once closed, every call but close fails with a StoreError whose message says
 * "closed", also a `shards` that is being read. The contract suite matches these two words. A node
 * makes any error without a code the cause of a StoreError, and refuses what no call may give with
 * a TypeError.
 */
export interface Store {
  /**
   * A setting kept beside the data, or undefined. Five are short and written once: cluster, cache,
   * shards, groups, and the store's own id (`store`). `opened` says when the store was last opened,
   * and is rewritten at every start. `roster` lists the stores that have each placement group:
   * hundreds of kilobytes in the largest cluster, and rewritten while nodes come and go, up to ten
   * times a second. A store that knows that the last roster was not kept gives '' for it: then the
   * node waits for stores that it has no name for. `copied` is a few names of nodes, and is
   * rewritten a few times a day. `place` is short, and is there once an operator has changed it.
   */
  getMeta(name: string): string | undefined
  /**
   * Keeps a setting; durable when it returns, on a disk against a power cut too. The event loop
   * waits meanwhile. A store on disk had better have some room for `roster` when that is full.
   */
  setMeta(name: string, value: string): void
  /**
   * Every stored shard, in ascending order, one at a time; null where reading takes longer than a
   * turn of the event loop should, so that the caller can end its own. A caller may stop early, and
   * must not commit in between.
   * @throws StoreError when the store cannot be read
   */
  shards(): Iterable<StoredShard | null>
  /**
   * One block of a shard's snapshot; undefined when there is none of that index, or it is damaged.
   * @throws StoreError when the store cannot be read
   */
  readBlock(shard: number, index: number): Promise<Uint8Array | undefined>
  /**
   * Blobs that `shards` has left out, the oldest first, for MillpondNode.salvage. A node asks only
   * the files of its `dataDir`, so a store of a program's own needs no such method.
   * @param after 0 for the first page
   * @throws StoreError when the store cannot be read
   */
  quarantined?(after: number): Promise<QuarantinePage>
  /** Without it every shard stays in memory, and a start reads all of them. */
  readonly cold?: ColdReads | undefined
  /**
   * Makes a batch durable; resolves when it is. Batches become durable in the order of the calls.
   * @throws StoreError when nothing of the batch was stored (a full disk, a closed store)
   */
  commit(batch: StoreBatch): Promise<void>
  /** Makes every commit durable and releases the files. Calling it again does nothing. */
  close(): Promise<void>
}

export function bytesInBatch ({ deltas, blocks, snapshots, cursors }: StoreBatch): number {
  let bytes = 0
  for (const { delta } of deltas) bytes += delta.length
  for (const { block } of blocks) bytes += block.length
  for (const { snapshot } of snapshots) bytes += snapshot.length
  for (const { cursor } of cursors) bytes += cursor?.length ?? 0
  return bytes
}
