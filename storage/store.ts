/**
 * The Store port: where one node keeps one cache. The memory and SQLite adapters pass the same
 * contract suite (verification/testing/store-contract.ts).
 *
 * A shard is stored as a snapshot followed by a log of the later deltas, so that a flush appends a
 * few bytes instead of rewriting the shard. A snapshot is small: the records are in its blocks,
 * which may arrive in many commits before it. The store treats all of these as opaque bytes.
 *
 * Invariants:
 * - commit(batch) is atomic. After a crash, a batch is there completely or not at all, and no batch
 *   is there that came after a missing one.
 * - shards() never returns a damaged blob. A persistent store detects damage by a checksum of each
 *   blob. A store in memory needs none.
 */

/** The name of the setting that lists the stores which have each placement group. */
export const ROSTER = 'roster'
/** The name of the setting that lists the nodes from which shards were recently copied. */
export const COPIED = 'copied'
/** The name of the setting with the last change of the number of replicas. */
export const REPLICAS = 'replicas'

/**
 * The name of the setting in which a SQLite store lists the shards that have lost records, as
 * comma-separated numbers or ANY_SHARD. It is written in the transaction that quarantines the
 * damage, because the file looks intact afterwards. The node clears it once its roster records the
 * damage.
 */
export const DAMAGED = 'damaged'
/** Records were lost, and it is not known of which shards. */
export const ANY_SHARD = 'any'

/** Reads and writes one setting of a store. */
export interface StoredSetting {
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

/**
 * The name of the setting with the history of splits and merges. It is absent if there were none.
 */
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

/** The changes of one commit. The caller may reuse every blob once `commit` has returned. */
export interface StoreBatch {
  /** Deltas to append after the shard's stored deltas, in this order. */
  readonly deltas: ReadonlyArray<{ readonly shard: number, readonly delta: Uint8Array }>
  /**
   * Blocks for the next snapshot of a shard, applied before the snapshots of this batch. The store
   * keeps a list of pending blocks for each shard. A block truncates that list to `index` blocks
   * and is then appended. After a drop, and after the store was opened, the first index is 0. The
   * stored snapshot keeps its own blocks. Pending blocks need not be durable, and a store that is
   * nearly full should keep them in memory.
   */
  readonly blocks: ReadonlyArray<
    { readonly shard: number, readonly index: number, readonly block: Uint8Array }
  >
  /**
   * Snapshots that replace a shard's snapshot and all its deltas, including those of this batch.
   * Each gets a copy of the shard's list of pending blocks. That list stays unchanged.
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
   * Shards to delete, with their snapshot, blocks, deltas and cursors. Applied before the rest of
   * the batch.
   */
  readonly drops: readonly number[]
}

/** Everything a store has of one shard. Blobs are plain Uint8Arrays that share no memory. */
export interface StoredShard {
  /**
   * The number of a current or former shard of the cache. Any other number makes `openNode` fail.
   */
  readonly shard: number
  readonly snapshot: Uint8Array | null
  /** The blocks of the snapshot, by index. Empty if there is no snapshot. */
  readonly blocks: readonly Uint8Array[]
  /** The deltas since the snapshot, in the order in which they were committed. */
  readonly deltas: readonly Uint8Array[]
  readonly cursors: ReadonlyArray<{ readonly consumerGroup: string, readonly cursor: Uint8Array }>
  /**
   * The number of blobs that failed their checksum and were left out. Everything after a damaged
   * snapshot or delta is left out too, so the returned blobs are always a prefix of the stored
   * ones. A damaged block counts as a damaged snapshot.
   */
  readonly damaged: number
}

/** A blob that was left out only because another one of its shard was damaged. */
export interface IntactBlob {
  readonly shard: number
  readonly kind: 'block' | 'delta'
  readonly bytes: Uint8Array
}

/** A quarantined snapshot is listed without its bytes, before its blocks and deltas. */
export type QuarantinedBlob = IntactBlob | { readonly shard: number, readonly kind: 'snapshot' }

export interface QuarantinePage {
  readonly blobs: readonly QuarantinedBlob[]
  /** The `after` of the next page; null at the end. */
  readonly next: number | null
}

/**
 * An open store, which holds one cache of one node. Its data can be open only once at a time:
 * opening it again throws a StoreError whose message contains "open". After `close`, every other
 * call fails with a StoreError whose message contains "closed", including an iteration of `shards`
 * that is in progress. The contract suite checks for these two words.
 *
 * A node wraps any error without a `code` in a StoreError, and rejects an invalid return value with
 * a TypeError.
 */
export interface Store {
  /**
   * Returns a metadata value, or undefined if it is not set. The names include:
   *
   * - `cluster`, `cache`, `shards`, `groups` and `store` (the store's id): short, and written once.
   * - `opened`: when the store was last opened. It is rewritten at every start.
   * - `roster`: the stores that have each placement group. In the largest cluster it has hundreds
   *   of kilobytes, and is rewritten up to ten times a second while nodes join and leave. A store
   *   that knows it lost the last roster returns ''. The node then waits for stores it cannot name.
   * - `copied`: a few node names, rewritten a few times a day.
   * - `place`: short, and set once an operator has changed the node's placement settings.
   */
  getMeta(name: string): string | undefined
  /**
   * Sets a metadata value synchronously, blocking the event loop. It must be durable on return,
   * which on a disk includes surviving a power cut. A store on disk should reserve space so that it
   * can write `roster` when the disk is full.
   */
  setMeta(name: string, value: string): void
  /**
   * Yields every stored shard in ascending order. Yield null during a long read, so that the caller
   * can let the event loop run. The caller may stop early, and must not commit during the
   * iteration.
   * @throws StoreError if the store cannot be read
   */
  shards(): Iterable<StoredShard | null>
  /**
   * Reads one block of a shard's snapshot. Undefined if there is no block with that index, or it is
   * damaged.
   * @throws StoreError if the store cannot be read
   */
  readBlock(shard: number, index: number): Promise<Uint8Array | undefined>
  /**
   * The same, blocking the event loop. A node uses it to look up deletes that are only on disk.
   * Without it, the node keeps 33 bytes in memory for each delete.
   * @throws StoreError if the store cannot be read
   */
  readonly readBlockSync?: ((shard: number, index: number) => Uint8Array | undefined) | undefined
  /**
   * Lists the blobs that `shards` left out, oldest first, for `MillpondNode.salvage`. A node calls
   * this only on the stores in its `dataDir`, so a custom store does not need it.
   * @param after 0 for the first page
   * @throws StoreError if the store cannot be read
   */
  quarantined?(after: number): Promise<QuarantinePage>
  /**
   * Reads for shards that are not in memory. Without it, every shard stays in memory and all are
   * loaded at startup.
   */
  readonly cold?: ColdReads | undefined
  /**
   * Makes a batch durable; resolves when it is. Batches become durable in the order of the calls.
   * @throws StoreError when nothing of the batch was stored (a full disk, a closed store)
   */
  commit(batch: StoreBatch): Promise<void>
  /**
   * Removes all traces of blobs that were replaced, dropped or quarantined, for `purge`. It may
   * take long. Without it, `purge` ends once the store was given snapshots without the deleted
   * data.
   * @throws StoreError
   */
  readonly erase?: (() => Promise<void>) | undefined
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

/*
 * ColdReads is the optional part of the port that lets shards be cold: a store that has it is read
 * while its node runs. The contract suite is verification/testing/store-contract.ts.
 *
 * A read sees every commit that has resolved. No call returns a damaged blob, and only `mend` and
 * `cursors` quarantine any. Every call fails with a StoreError.
 */

/**
 * Many blobs concatenated in one buffer. Creating tens of thousands of objects would take longer
 * than reading them.
 */
export interface PackedBlobs {
  readonly bytes: Uint8Array
  /** Two numbers for each blob: its shard and its length. */
  readonly places: Uint32Array
}

export type RowPage =
  /** All snapshots come before all deltas. The deltas of a shard may come in any order. */
  | { readonly kind: 'snapshots' | 'deltas', readonly blobs: PackedBlobs }
  /** Shards that have committed cursors. */
  | { readonly kind: 'cursors', readonly shards: readonly number[] }
  /** Damage was found. This is the last page, and all pages must be read again after `mend`. */
  | { readonly kind: 'damaged' }

export interface StoredTail {
  readonly snapshot: Uint8Array | null
  /** The block of a snapshot that has exactly one. A store may leave it out. */
  readonly onlyBlock?: Uint8Array | undefined
  /** In the order in which they were committed. */
  readonly deltas: PackedBlobs
}

/** The part of a delta log that a read of single records needs. A store may return more. */
export interface DeltaLogFilter {
  /** Deltas that have none of these keys may be left out. */
  readonly keys: readonly string[]
  /** If false, the store may return null for the snapshot. */
  readonly needsSnapshot: boolean
}

export interface ShardDamage {
  readonly shard: number
  /** The number of damaged blobs, as in `StoredShard.damaged`. */
  readonly blobs: number
}

export interface StoredCursors {
  readonly cursors: ReadonlyArray<{ shard: number, consumerGroup: string, cursor: Uint8Array }>
  readonly damaged: readonly ShardDamage[]
  /** How many of the requested shards this result covers, counted from the first. At least 1. */
  readonly shards: number
}

export interface ColdReads {
  /** The size of the whole store in bytes. */
  bytes(): Promise<number>
  /**
   * Reads everything except blocks and cursors, page by page, at startup. No commit happens
   * meanwhile.
   * @param page 0 for the first page, then 1, 2, ...
   * @returns null after the last page
   */
  rows(page: number): Promise<RowPage | null>
  /**
   * Reads a shard's snapshot and the deltas after it.
   * @param filter a store that ignores it is correct, but its gets from large cold shards are slow
   * @returns undefined if the snapshot or a delta is damaged or missing
   */
  tail(shard: number, filter?: DeltaLogFilter): Promise<StoredTail | undefined>
  /**
   * Reads the committed cursors of the given shards.
   * @returns undefined if they cannot be read until `mend` has run
   */
  cursors(shards: readonly number[]): Promise<StoredCursors | undefined>
  /**
   * Quarantines damaged blobs, as `Store.shards` does: those of one shard or of all shards, and any
   * that an earlier call found.
   * @returns the shards that may have lost data
   */
  mend(shard?: number | 'all'): Promise<readonly ShardDamage[]>
  /** The bytes last passed to `saveHotSet`. Undefined if there are none, or they are damaged. */
  hotSet(): Promise<Uint8Array | undefined>
  /**
   * Saves the list of shards to load after a restart. It need not be durable: without it a node is
   * only slower after it starts.
   */
  saveHotSet(bytes: Uint8Array): Promise<void>
}

/** For adapters that forward every call. Only the read of a delta log has a second argument. */
export function coldReadsBy (
  call: (method: keyof ColdReads, argument: unknown, filter?: DeltaLogFilter) => Promise<unknown>
): ColdReads {
  const by = <T>(method: keyof ColdReads) => (argument?: unknown, filter?: DeltaLogFilter) =>
    call(method, argument, filter) as Promise<T>
  return {
    bytes: by('bytes'),
    rows: by('rows'),
    tail: by('tail'),
    cursors: by('cursors'),
    mend: by('mend'),
    hotSet: by('hotSet'),
    saveHotSet: by('saveHotSet')
  }
}

export function packBlobs (
  blobs: ReadonlyArray<readonly [shard: number, Uint8Array]>
): PackedBlobs {
  const bytes = new Uint8Array(blobs.reduce((sum, blob) => sum + blob[1].length, 0))
  const places = new Uint32Array(blobs.length * 2)
  let at = 0
  blobs.forEach((blob, i) => {
    bytes.set(blob[1], at)
    places[i * 2] = blob[0]
    at += places[i * 2 + 1] = blob[1].length
  })
  return { bytes, places }
}

/** Iterates over packed blobs. Each is a view, not a copy. */
export function* blobsIn (
  { bytes, places }: PackedBlobs
): Generator<{ readonly shard: number, readonly blob: Uint8Array }, void, undefined> {
  for (let i = 0, at = 0; i < places.length; i += 2) {
    yield { shard: places[i] as number, blob: bytes.subarray(at, at += places[i + 1] as number) }
  }
}
