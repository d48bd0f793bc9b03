/**
 * The part of the Store port that lets shards be cold: a store that has it is read while its node
 * runs. The contract suite is testing/cold-contract.ts.
 *
 * A read sees every commit that has resolved. No call hands out a blob that is damaged, and only
 * `mend` and `cursors` set any aside. Each fails with a StoreError.
 */

/** Blobs that lie behind each other: tens of thousands of objects would take longer than a read. */
export interface PackedBlobs {
  readonly bytes: Uint8Array
  /** The shard and the length of each. */
  readonly places: Uint32Array
}

export type RowPage =
  /** All snapshots come before all deltas. The deltas of a tail may come in any order. */
  | { readonly kind: 'snapshots' | 'deltas', readonly blobs: PackedBlobs }
  /** Shards that have committed cursors. */
  | { readonly kind: 'cursors', readonly shards: readonly number[] }
  /** The last page, and the others do not count: read them again after `mend`. */
  | { readonly kind: 'damaged' }

export interface StoredTail {
  readonly snapshot: Uint8Array | null
  /** The block of a snapshot that has only one. It may be left out. */
  readonly onlyBlock?: Uint8Array | undefined
  /** In the order in which they were committed. */
  readonly deltas: PackedBlobs
}

export interface ShardDamage {
  readonly shard: number
  /** As StoredShard.damaged. */
  readonly blobs: number
}

export interface StoredCursors {
  readonly cursors: ReadonlyArray<{ shard: number, consumerGroup: string, cursor: Uint8Array }>
  readonly damaged: readonly ShardDamage[]
  /** Of how many of the shards, from the first on, these are all: one at least. */
  readonly shards: number
}

export interface ColdReads {
  /** The size of the whole store. */
  bytes(): Promise<number>
  /**
   * For a start: all of the store but its blocks and cursors. Nothing is committed meanwhile.
   * @param page 0 to begin, then 1, 2, ...
   * @returns null behind the last page
   */
  rows(page: number): Promise<RowPage | null>
  /** @returns undefined where the snapshot or a delta is damaged or missing */
  tail(shard: number): Promise<StoredTail | undefined>
  /** @returns undefined where they cannot be read before a `mend` */
  cursors(shards: readonly number[]): Promise<StoredCursors | undefined>
  /**
   * Sets damage aside as `Store.shards` does: of one shard or of all, and any that a call has met.
   * @returns the shards that may have lost something
   */
  mend(shard?: number | 'all'): Promise<readonly ShardDamage[]>
  /** The last bytes that were saved; undefined for none, or damaged ones. */
  hotSet(): Promise<Uint8Array | undefined>
  /** They need not be durable: a node without them is only slower after its start. */
  saveHotSet(bytes: Uint8Array): Promise<void>
}

/** For adapters that pass every call on. No method has more than one argument. */
export function coldReadsBy (
  call: (method: keyof ColdReads, argument: unknown) => Promise<unknown>
): ColdReads {
  const by = <T>(method: keyof ColdReads) => (argument?: unknown) =>
    call(method, argument) as Promise<T>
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

/** Each is a view. */
export function* blobsIn (
  { bytes, places }: PackedBlobs
): Generator<{ readonly shard: number, readonly blob: Uint8Array }, void, undefined> {
  for (let i = 0, at = 0; i < places.length; i += 2) {
    yield { shard: places[i] as number, blob: bytes.subarray(at, at += places[i + 1] as number) }
  }
}
