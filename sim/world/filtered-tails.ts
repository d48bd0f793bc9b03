/**
 * Makes a store omit everything that a DeltaLogFilter allows it to, so that a node cannot rely on
 * getting more.
 */
import { hashOfKey, keyHashesOfDelta } from '../../engine/cold/key-hashes.js'
import { limits } from '../../engine/limits.js'
import { blobsIn, packBlobs, type ColdReads } from '../../storage/cold-reads.js'

export function withFilteredDeltaLogs (inner: ColdReads): ColdReads {
  return {
    ...inner,
    async tail (shard, filter) {
      const whole = await inner.tail(shard)
      if (whole === undefined || filter === undefined) return whole
      const wanted = new Set(filter.keys.map(hashOfKey))
      const deltas = [...blobsIn(whole.deltas)].filter(({ blob }) =>
        keyHashesOfDelta(blob, limits)?.some(hash => wanted.has(hash)) ?? true
      )
      return {
        snapshot: filter.needsSnapshot ? whole.snapshot : null,
        deltas: packBlobs(deltas.map(({ blob }) => [shard, blob]))
      }
    }
  }
}
