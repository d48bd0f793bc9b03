/**
 * ColdReads is the optional part of the port that lets shards be cold: a store that has it is read
 * while its node runs. The contract suite is testing/cold-contract.ts.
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
