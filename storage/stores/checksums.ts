/**
 * The checksums of stored blobs, and which blobs of a shard can still be used if some are damaged.
 * All functions are pure.
 *
 * A checksum covers the bytes and their position (shard, sequence number, consumer group). So a row
 * whose key is corrupt, or whose bytes were swapped with another row's, fails like one whose bytes
 * have changed.
 */
import { checksum32 } from '../../engine/base/hash.js'
import type { StoredShard } from '../store.js'

export interface BlobRow {
  readonly data: Uint8Array
  readonly checksum: number
}

export interface DeltaRow extends BlobRow {
  readonly seq: number
}

export interface ShardRows {
  readonly shard: number
  /** The sequence number of the shard's snapshot or drop. Default: 0. */
  readonly folded?: number
  readonly snapshot: BlobRow | undefined
  /** The blocks of the snapshot. A missing or damaged one is undefined. */
  readonly blocks: ReadonlyArray<Uint8Array | undefined>
  /** In ascending order of `seq`. */
  readonly deltas: readonly DeltaRow[]
  readonly cursors: ReadonlyArray<BlobRow & { readonly consumerGroup: string }>
}

export interface Inspection {
  readonly stored: StoredShard
  /** The snapshot or one of its blocks is damaged; all deltas are lost with it. */
  readonly snapshotLost: boolean
  /** How many deltas are intact and have no gap before them. The later ones are lost. */
  readonly deltasKept: number
  /** Consumer groups whose cursors are damaged. */
  readonly consumerGroupsLost: readonly string[]
}

const utf8 = new TextEncoder()

/** @param seq the sequence number of a delta */
export function blobChecksum (bytes: Uint8Array, shard: number, seq: number): number {
  return (checksum32(bytes) ^ Math.imul(shard + 1, 0x9e3779b1) ^ Math.imul(seq, 0x85ebca6b)) >>> 0
}

/** @param folded the sequence number of the snapshot */
export function snapshotChecksum (bytes: Uint8Array, shard: number, folded: number): number {
  return blobChecksum(bytes, shard, -2 - folded)
}

/** @param id the id of the block's row */
export function blockChecksum (bytes: Uint8Array, shard: number, id: number): number {
  return blobChecksum(bytes, -2 - shard, id)
}

export function cursorChecksum (bytes: Uint8Array, shard: number, consumerGroup: string): number {
  return (blobChecksum(bytes, shard, -1) ^ checksum32(utf8.encode(consumerGroup))) >>> 0
}

export function settingChecksum (name: string, value: string): number {
  return checksumOf(name, value)
}

/**
 * Covers the row of a snapshot without its data, because the store decides which deltas are dead
 * before it reads any snapshot.
 * @param checksum the checksum of the snapshot
 */
export function snapshotRowChecksum (shard: number, folded: number, checksum: number): number {
  return checksumOf(shard, folded, checksum)
}

function checksumOf (...values: readonly unknown[]): number {
  return checksum32(utf8.encode(JSON.stringify(values)))
}

/**
 * Selects the usable blobs of a shard: the intact prefix of snapshot and deltas, and every intact
 * cursor.
 */
export function inspectShard (
  { shard, folded = 0, snapshot, blocks, deltas, cursors }: ShardRows
): Inspection {
  const intactBlocks = blocks.filter(block => block !== undefined)
  const isCorrupt = snapshot !== undefined &&
    snapshot.checksum !== snapshotChecksum(snapshot.data, shard, folded)
  let damaged = (isCorrupt ? 1 : 0) + blocks.length - intactBlocks.length
  const snapshotLost = damaged > 0

  const intact: Uint8Array[] = []
  let whole = !snapshotLost
  for (const { seq, data, checksum } of deltas) {
    const matches = checksum === blobChecksum(data, shard, seq)
    // A missing sequence number counts as one damaged blob. After the first gap, the numbers are no
    // longer checked.
    if (!matches || (whole && seq !== folded + intact.length + 1)) {
      damaged++
      whole = false
    }
    if (whole) intact.push(plainBytes(data))
  }

  const lostCursors = cursors.filter(({ consumerGroup, data, checksum }) =>
    checksum !== cursorChecksum(data, shard, consumerGroup)
  )
  damaged += lostCursors.length
  return {
    stored: {
      shard,
      snapshot: snapshot === undefined || snapshotLost ? null : plainBytes(snapshot.data),
      blocks: snapshotLost ? [] : intactBlocks,
      deltas: intact,
      cursors: cursors
        .filter(row => !lostCursors.includes(row))
        .map(({ consumerGroup, data }) => ({ consumerGroup, cursor: plainBytes(data) })),
      damaged
    },
    snapshotLost,
    deltasKept: intact.length,
    consumerGroupsLost: lostCursors.map(({ consumerGroup }) => consumerGroup)
  }
}

/** The driver returns Buffers, whose `slice` shares memory, while that of a Uint8Array copies. */
export function plainBytes (data: Uint8Array): Uint8Array {
  return new Uint8Array(data.buffer, data.byteOffset, data.byteLength)
}
