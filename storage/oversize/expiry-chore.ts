/** Expiry in a cold shard needs its records. So it is a chore, which begins once that is due. */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { turnsOf } from '../../engine/turns.js'
import { BlockWork } from './block-work.js'
import { expireCold } from './cold-expiry.js'
import type { ColdShards } from '../spilling/cold-shards.js'

/** Expiry is written down a millisecond later for so many stored bytes: it hydrates. */
const BYTES_PER_LATE_MS = 2048

/** @param step unsets some of what has expired, and tells whether there was any */
export function planExpiry (
  cold: ColdShards,
  shard: number,
  isWanted: () => boolean,
  step: () => boolean
): void {
  const { clock, ports, persister, table } = cold.context
  const late = persister.bytesOf(shard) / BYTES_PER_LATE_MS * VERSION_UNITS_PER_MS
  cold.chores.add(
    shard,
    () => !table.isPutOff(shard) && table.rows.nextExpiry(shard) + late <= clock.now(),
    () => BlockWork.run(cold, shard, isWanted, work => expireCold(work, step)),
    async () => {
      while (await turnsOf(ports).run(step));
    }
  )
}
