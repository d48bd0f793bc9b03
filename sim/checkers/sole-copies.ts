/**
 * Finds the records of which a disk has the only stored copy at the moment when it is destroyed.
 * Only writes to these records may be lost with it (SPEC K13). The disks themselves are read, so
 * the result does not depend on what any node believes about its replicas.
 */
import type { Limits } from '../../engine/limits.js'
import { entriesOf } from '../../engine/record/record.js'
import type { SimDisk } from '../world/disk.js'
import { shardOfBlobs } from './shard-contents.js'

/**
 * @param others the disks that survive
 * @returns the keys with an entry that no other disk has seen. Undefined if the disk cannot be read
 *   completely, as in the middle of a split, in which case any record may be lost
 */
export function soleKeys (
  disk: SimDisk,
  others: readonly SimDisk[],
  limits: Limits
): Set<string> | undefined {
  const keys = new Set<string>()
  for (const blobs of disk.everWritten()) {
    const { shard, isWhole } = shardOfBlobs(blobs, limits)
    if (!isWhole) return undefined
    const vectors = others.map(other =>
      shardOfBlobs(other.written(blobs.shard), limits).shard.stateVector
    )
    for (const [key, head] of shard.index) {
      const isSole = entriesOf(head).some(({ incarnation, clock }) =>
        vectors.every(vector => (vector.get(incarnation) ?? 0) <= clock)
      )
      if (isSole) keys.add(key)
    }
  }
  return keys
}
