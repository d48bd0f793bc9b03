/** Expiry in a cold shard needs its records, so it runs as a background task once it is due. */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { timeSlicerOf } from '../../engine/turns.js'
import { BlockWork } from './block-work.js'
import { expireCold } from './cold-expiry.js'
import type { ColdShards } from '../spilling/cold-shards.js'

/** Expiry hydrates the shard, so it is delayed by one millisecond for this many stored bytes. */
const BYTES_PER_LATE_MS = 2048

/** @param step unsets some expired fields, and returns whether there were any */
export function scheduleExpiry (
  cold: ColdShards,
  shard: number,
  isWanted: () => boolean,
  step: () => boolean
): void {
  const { clock, ports, persister, table } = cold.context
  const late = persister.bytesOf(shard) / BYTES_PER_LATE_MS * VERSION_UNITS_PER_MS
  cold.tasks.add(
    shard,
    () => !table.isDeferred(shard) && table.rows.nextExpiry(shard) + late <= clock.now(),
    () => BlockWork.run(cold, shard, isWanted, work => expireCold(work, step)),
    async () => {
      while (await timeSlicerOf(ports).run(step));
    }
  )
}
