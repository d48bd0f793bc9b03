/** The rows on a simulated disk, and how a batch changes them. */
import { blobChecksum, blockChecksum, cursorChecksum, snapshotChecksum,
  type BlobRow } from '../../storage/stores/stored-blobs.js'
import type { StoreBatch } from '../../storage/store.js'

export interface DiskRows {
  snapshot: BlobRow | undefined
  blocks: BlobRow[]
  /** The blocks that wait for the next snapshot. */
  given: BlobRow[]
  deltas: Array<BlobRow & { seq: number }>
  cursors: Map<string, BlobRow>
}

export type DiskImage = Map<number, DiskRows>

export function applyBatch (image: DiskImage, batch: StoreBatch): void {
  for (const shard of batch.drops) image.delete(shard)
  const rowsOf = (shard: number): DiskRows => {
    let rows = image.get(shard)
    if (rows === undefined) {
      image.set(
        shard,
        rows = { snapshot: undefined, blocks: [], given: [], deltas: [], cursors: new Map() }
      )
    }
    return rows
  }
  for (const { shard, delta } of batch.deltas) {
    const { deltas } = rowsOf(shard)
    const seq = (deltas[deltas.length - 1]?.seq ?? 0) + 1
    deltas.push({ seq, data: delta, checksum: blobChecksum(delta, shard, seq) })
  }
  for (const { shard, index, block: data } of batch.blocks) {
    const checksum = blockChecksum(data, shard, index)
    rowsOf(shard).given.splice(index, Infinity, { data, checksum })
  }
  for (const { shard, snapshot } of batch.snapshots) {
    const rows = rowsOf(shard)
    rows.snapshot = { data: snapshot, checksum: snapshotChecksum(snapshot, shard, 0) }
    rows.blocks = [...rows.given]
    rows.deltas = []
  }
  for (const { shard, consumerGroup, cursor } of batch.cursors) {
    const { cursors } = rowsOf(shard)
    if (cursor === null) cursors.delete(consumerGroup)
    else {
      const checksum = cursorChecksum(cursor, shard, consumerGroup)
      cursors.set(consumerGroup, { data: cursor, checksum })
    }
  }
}

/** A disk shares no memory with the process that writes to it. */
export function copyOfBatch (
  { deltas, blocks, snapshots, cursors, drops }: StoreBatch
): StoreBatch {
  return {
    deltas: deltas.map(({ shard, delta }) => ({ shard, delta: new Uint8Array(delta) })),
    blocks: blocks.map(given => ({ ...given, block: new Uint8Array(given.block) })),
    snapshots: snapshots.map(({ shard, snapshot }) => ({
      shard,
      snapshot: new Uint8Array(snapshot)
    })),
    cursors: cursors.map(({ shard, consumerGroup, cursor }) => ({
      shard,
      consumerGroup,
      cursor: cursor === null ? null : new Uint8Array(cursor)
    })),
    drops: [...drops]
  }
}

/** @param instead replacement bytes for some blobs */
export function copyImage (
  image: DiskImage,
  instead?: ReadonlyMap<Uint8Array, Uint8Array>
): DiskImage {
  const row = ({ data, checksum }: BlobRow): BlobRow => ({
    data: new Uint8Array(instead?.get(data) ?? data),
    checksum
  })
  return new Map([...image].map(([shard, { snapshot, blocks, deltas, cursors }]) => [shard, {
    snapshot: snapshot === undefined ? undefined : row(snapshot),
    blocks: blocks.map(row),
    given: [],
    deltas: deltas.map(delta => ({ seq: delta.seq, ...row(delta) })),
    cursors: new Map([...cursors].map(([group, cursor]) => [group, row(cursor)]))
  }]))
}
