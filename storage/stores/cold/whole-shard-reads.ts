/** Implements ColdReads for a store that can return any shard whole, such as the memory store. */
import { packBlobs, type ColdReads, type PackedBlobs, type RowPage } from '../../cold-reads.js'
import type { StoredShard } from '../../store.js'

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
