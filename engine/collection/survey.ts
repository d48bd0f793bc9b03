import { eachLogged } from '../log/walking.js'
import { fieldStatesOf } from '../record/crowds.js'
import { bytesOfFieldStates, bytesOfOperations } from '../record/entry-size.js'
import type { Entry } from '../record/entry.js'
import type { ShardState } from '../shard-state.js'
import type { Steps } from '../steps.js'
import { idleCheck, mayBePurged, type CollectOptions } from '../garbage/garbage.js'
import { PART_HEADER_BYTES } from '../table/parts.js'

/** The approximate bytes that the numbers of an entry or a field state take in a block. */
const ITEM_BYTES = 12

export interface PurgeCandidates {
  /**
   * The tombstones that may be purged. Each object may since have been reused for another entry.
   */
  readonly found: readonly Entry[]
  /** The approximate size of the other entries in a snapshot. */
  readonly liveBytes: number
}

export function* findPurgeable (state: ShardState, options: CollectOptions): Steps<PurgeCandidates> {
  const { log, table, limits } = state
  const now = state.now()
  const isIdle = idleCheck(table, options.before, now)
  const found: Entry[] = []
  const packedEntries = state.liveEntries - state.pending.size - log.objects
  let liveBytes = table.packedBytes - packedEntries * (PART_HEADER_BYTES - ITEM_BYTES)
  yield* eachLogged(log, limits, entry => {
    if (isIdle(entry) && mayBePurged(entry, options, now)) found.push(entry)
    else liveBytes += storedBytesOf(entry)
    return true
  }, 'objects')
  return { found, liveBytes }
}

function storedBytesOf (entry: Entry): number {
  const fieldStates = fieldStatesOf(entry)
  return entry.key.length + entry.bytes.length + bytesOfFieldStates(fieldStates) + bytesOfOperations(fieldStates) +
    (1 + fieldStates.length) * ITEM_BYTES
}

/** Whether the log has a tombstone that is old enough to be purged. */
export function* hasPurgeable (state: ShardState, before: number): Steps<boolean> {
  const isIdle = idleCheck(state.table, before, state.now())
  let isFound = false
  yield* eachLogged(state.log, state.limits, entry => {
    isFound = isIdle(entry)
    return !isFound
  }, 'objects')
  return isFound
}
