/**
 * A Store in memory, for caches that need no disk and for the simulation.
 *
 * The data lives in a MemoryDisk, apart from the Store that has it open, so that a node can be
 * closed or crashed and started again on the data it left behind. Bytes are copied on their way in
 * and out: as with a real disk, a caller that changes its buffers afterwards does not change the
 * stored bytes.
 */
import { LazyMap } from '../../engine/collections.js'
import { StoreError } from '../../engine/errors.js'
import { packBlobs, type ColdReads, type PackedBlobs, type RowPage, type Store, type StoreBatch,
  type StoredShard } from '../store.js'

/* Implements ColdReads for a store that can return any shard whole, such as the memory store. */

export interface WholeShards {
  readonly numbers: () => readonly number[]
  /** Returns a shard like Store.shards, but quarantines nothing. Its blocks may be unchecked. */
  readonly peek: (shard: number) => StoredShard | undefined
  /** Quarantines the damage of a shard. @returns how many blobs were damaged */
  readonly mend: (shard: number) => number
  /** Lives as long as the stored data. */
  readonly notes: { hotSet?: Uint8Array }
}

/** @param open throws if the store is closed */
export function wholeShardReads (open: () => WholeShards): ColdReads {
  const suspects = new Set<number>()
  const peek = (shards: readonly number[]): StoredShard[] | undefined => {
    const found = shards.flatMap(shard => open().peek(shard) ?? [])
    for (const { shard, damaged } of found) if (damaged > 0) suspects.add(shard)
    return found.some(({ damaged }) => damaged > 0) ? undefined : found
  }
  return {
    bytes: async () =>
      open().numbers().flatMap(shard => open().peek(shard) ?? [])
        .flatMap(({ blocks, deltas }) => [...blocks, ...deltas]).reduce(
          (sum, { length }) => sum + length,
          0
        ),
    rows: async page => pageOf(peek(open().numbers()), page),
    tail: async shard => {
      const found = peek([shard])
      return found && { snapshot: found[0]?.snapshot ?? null, deltas: deltasOf(found) }
    },
    cursors: async shards => {
      const cursors = peek(shards)?.flatMap(stored =>
        stored.cursors.map(row => ({ shard: stored.shard, ...row }))
      )
      return cursors && { cursors, damaged: [], shards: shards.length }
    },
    mend: async suspect => {
      const { mend, numbers } = open()
      for (const shard of suspect === 'all' ? numbers() : [suspect ?? []].flat()) {
        suspects.add(shard)
      }
      const damage = Array.from(suspects, shard => ({ shard, blobs: mend(shard) }))
      suspects.clear()
      return damage.filter(({ blobs }) => blobs > 0)
    },
    hotSet: async () => open().notes.hotSet?.slice(),
    saveHotSet: async bytes => {
      open().notes.hotSet = new Uint8Array(bytes)
    }
  }
}

function deltasOf (shards: readonly StoredShard[]): PackedBlobs {
  return packBlobs(
    shards.flatMap(({ shard, deltas }) => deltas.map(delta => [shard, delta] as const))
  )
}

function pageOf (all: readonly StoredShard[] | undefined, page: number): RowPage | null {
  if (all === undefined) return { kind: 'damaged' }
  if (page === 0) {
    const snapshots = all.flatMap(({ shard, snapshot }) =>
      snapshot ? [[shard, snapshot] as const] : []
    )
    return { kind: 'snapshots', blobs: packBlobs(snapshots) }
  }
  if (page === 1) return { kind: 'deltas', blobs: deltasOf(all) }
  const shards = all.filter(({ cursors }) => cursors.length > 0).map(({ shard }) => shard)
  return page === 2 ? { kind: 'cursors', shards } : null
}

/**
 * A short delta is kept as a string, one character per byte. With thousands of shards most deltas
 * have one record, and a typed array has 200 bytes of overhead.
 */
type KeptDelta = Uint8Array | string
const MOST_BYTES_AS_TEXT = 1024

interface ShardBlobs {
  snapshot: Uint8Array | null
  blocks: readonly Uint8Array[]
  /** Pending blocks for the next snapshot. */
  readonly given: Uint8Array[]
  deltas: KeptDelta[]
  readonly cursors: LazyMap<string, Uint8Array>
}

/**
 * In-memory data that outlives the Store that opens it. Only one store can have it open at a time.
 */
export class MemoryDisk {
  readonly #meta = new Map<string, string>()
  readonly #shards = new Map<number, ShardBlobs>()
  readonly #notes: WholeShards['notes'] = {}
  #owner: MemoryStore | undefined

  /** @throws StoreError if it is already open */
  open (): Store {
    if (this.#owner !== undefined) {
      throw new StoreError(
        'this memory disk is already open. Close the store that uses it first',
        undefined,
        { changed: 'no' }
      )
    }
    this.#owner = new MemoryStore(this.#meta, this.#shards, this.#notes, () => {
      this.#owner = undefined
    })
    return this.#owner
  }

  /**
   * Simulates a killed process. The store that has the disk open fails from now on, and the next
   * store finds every commit.
   */
  crash (): void {
    this.#owner?.release()
  }
}

/** Opens a store in memory. Its data is gone when it is closed. */
export function openMemoryStore (): Store {
  return new MemoryDisk().open()
}

class MemoryStore implements Store {
  readonly cold = wholeShardReads(() => {
    this.#assertOpen()
    const { byShard, notes } = this
    return {
      numbers: () => [...byShard.keys()],
      peek: shard => this.#copy(shard),
      mend: () => 0,
      notes
    }
  })
  #onRelease: (() => void) | undefined

  constructor (
    private readonly meta: Map<string, string>,
    private readonly byShard: Map<number, ShardBlobs>,
    private readonly notes: WholeShards['notes'],
    onRelease: () => void
  ) {
    this.#onRelease = onRelease
  }

  getMeta (name: string): string | undefined {
    this.#assertOpen()
    return this.meta.get(name)
  }

  setMeta (name: string, value: string): void {
    this.#assertOpen()
    this.meta.set(name, value)
  }

  *shards (): Iterable<StoredShard> {
    this.#assertOpen()
    for (const shard of [...this.byShard.keys()].sort((a, b) => a - b)) {
      this.#assertOpen()
      const stored = this.#copy(shard)
      if (stored !== undefined) yield stored
    }
  }

  #copy (shard: number): StoredShard | undefined {
    const stored = this.byShard.get(shard)
    return stored && {
      shard,
      snapshot: stored.snapshot === null ? null : stored.snapshot.slice(),
      blocks: stored.blocks.map(block => block.slice()),
      deltas: stored.deltas.map(bytesOfKept),
      cursors: [...stored.cursors].map(([consumerGroup, cursor]) => ({
        consumerGroup,
        cursor: cursor.slice()
      })),
      damaged: 0
    }
  }

  async readBlock (shard: number, index: number): Promise<Uint8Array | undefined> {
    return this.readBlockSync(shard, index)
  }

  readonly readBlockSync = (shard: number, index: number): Uint8Array | undefined => {
    this.#assertOpen()
    return this.byShard.get(shard)?.blocks[index]?.slice()
  }

  // Nothing here awaits, so a batch is applied atomically. It is async so that an error rejects.
  async commit (batch: StoreBatch): Promise<void> {
    this.#assertOpen()
    for (const shard of batch.drops) this.byShard.delete(shard)
    for (const { shard, delta } of batch.deltas) this.#shard(shard).deltas.push(keptOf(delta))
    for (const { shard, index, block } of batch.blocks) {
      this.#shard(shard).given.splice(index, Infinity, copyOf(block))
    }
    for (const { shard, snapshot } of batch.snapshots) {
      const stored = this.#shard(shard)
      stored.snapshot = copyOf(snapshot)
      stored.blocks = [...stored.given]
      stored.deltas = []
    }
    for (const { shard, consumerGroup, cursor } of batch.cursors) {
      const { cursors } = this.#shard(shard)
      if (cursor === null) cursors.delete(consumerGroup)
      else cursors.set(consumerGroup, copyOf(cursor))
    }
  }

  async close (): Promise<void> {
    this.release()
  }

  release (): void {
    this.#onRelease?.()
    this.#onRelease = undefined
  }

  #shard (shard: number): ShardBlobs {
    let stored = this.byShard.get(shard)
    if (stored === undefined) {
      this.byShard.set(
        shard,
        stored = { snapshot: null, blocks: [], given: [], deltas: [], cursors: new LazyMap() }
      )
    }
    return stored
  }

  #assertOpen (): void {
    if (this.#onRelease === undefined) {
      throw new StoreError(
        'this memory store is closed, so nothing was read or stored',
        undefined,
        { changed: 'no', retryable: false }
      )
    }
  }
}

/** Always returns a plain Uint8Array. `slice` of a Buffer would share the caller's memory. */
function copyOf (bytes: Uint8Array): Uint8Array {
  return new Uint8Array(bytes)
}

function keptOf (delta: Uint8Array): KeptDelta {
  return delta.length > MOST_BYTES_AS_TEXT
    ? copyOf(delta)
    : Reflect.apply(String.fromCharCode, null, delta) as string
}

function bytesOfKept (kept: KeptDelta): Uint8Array {
  return copyOf(typeof kept === 'string' ? Buffer.from(kept, 'latin1') : kept)
}
