/**
 * Checksums of the blobs on a disk, and which blobs can still be used when some fail. Pure: rows
 * in, verdict out.
 *
 * A checksum covers the bytes and where they belong (shard, number in the tail, consumer group), so
 * a row whose key rotted, or whose bytes were swapped with another row's, fails like one whose
 * bytes changed.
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
  /** The number of the snapshot, or of the drop of the shard. Default: 0. */
  readonly folded?: number
  readonly snapshot: BlobRow | undefined
  /** Of the snapshot; undefined for one that is missing or damaged. */
  readonly blocks: ReadonlyArray<Uint8Array | undefined>
  /** In ascending order of `seq`. */
  readonly deltas: readonly DeltaRow[]
  readonly cursors: ReadonlyArray<BlobRow & { readonly consumerGroup: string }>
}

export interface Inspection {
  readonly stored: StoredShard
  /** The snapshot or one of its blocks is damaged; all deltas are lost with it. */
  readonly snapshotLost: boolean
  /** Deltas that are intact and have nothing missing before them; those behind are lost. */
  readonly deltasKept: number
  /** Consumer groups whose cursors are damaged. */
  readonly consumerGroupsLost: readonly string[]
}

const utf8 = new TextEncoder()

/** `seq` is the number of a delta. */
export function blobChecksum (bytes: Uint8Array, shard: number, seq: number): number {
  return (checksum32(bytes) ^ Math.imul(shard + 1, 0x9e3779b1) ^ Math.imul(seq, 0x85ebca6b)) >>> 0
}

/** @param folded its number */
export function snapshotChecksum (bytes: Uint8Array, shard: number, folded: number): number {
  return blobChecksum(bytes, shard, -2 - folded)
}

/** @param id of its row */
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
 * Covers the row of a snapshot without its data: which deltas of which shard nobody needs any more
 * is decided before a snapshot is read.
 * @param checksum that of the snapshot
 */
export function placeChecksum (shard: number, folded: number, checksum: number): number {
  return checksumOf(shard, folded, checksum)
}

function checksumOf (...values: readonly unknown[]): number {
  return checksum32(utf8.encode(JSON.stringify(values)))
}

/**
 * The blobs of a shard's rows that may be handed out: a prefix of snapshot and deltas, and every
 * intact cursor.
 */
export function inspectShard (
  { shard, folded = 0, snapshot, blocks, deltas, cursors }: ShardRows
): Inspection {
  const intactBlocks = blocks.filter(block => block !== undefined)
  const isRotten = snapshot !== undefined &&
    snapshot.checksum !== snapshotChecksum(snapshot.data, shard, folded)
  let damaged = (isRotten ? 1 : 0) + blocks.length - intactBlocks.length
  const snapshotLost = damaged > 0

  const intact: Uint8Array[] = []
  let whole = !snapshotLost
  for (const { seq, data, checksum } of deltas) {
    const matches = checksum === blobChecksum(data, shard, seq)
    // A missing number counts as one damaged blob; behind a hole there is nothing more to be said
    // about the numbers.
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

/** The driver returns Buffers, whose `slice` shares memory where that of a Uint8Array copies. */
export function plainBytes (data: Uint8Array): Uint8Array {
  return new Uint8Array(data.buffer, data.byteOffset, data.byteLength)
}
