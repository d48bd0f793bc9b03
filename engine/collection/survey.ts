/** Finds the tombstones that a shard may drop, in steps. The shard may change between them. */
import { eachLogged } from '../log/walking.js'
import { claimsOf } from '../record/crowds.js'
import { bytesOfClaims, bytesOfOperations } from '../record/entry-size.js'
import type { Entry } from '../record/entry.js'
import type { ShardState } from '../shard-state.js'
import type { Steps } from '../steps.js'
import { idleCheck, mayBePurged, type CollectOptions } from '../garbage/garbage.js'
import { PART_HEADER_BYTES } from '../table/parts.js'

/** About what the numbers of an entry, or a claim, take in a block. */
const ITEM_BYTES = 12

export interface Survey {
  /** Each object may have become another entry since. */
  readonly found: readonly Entry[]
  /** About what the other entries would take in a snapshot. */
  readonly liveBytes: number
}

export function* survey (state: ShardState, options: CollectOptions): Steps<Survey> {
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
  const claims = claimsOf(entry)
  return entry.key.length + entry.bytes.length + bytesOfClaims(claims) + bytesOfOperations(claims) +
    (1 + claims.length) * ITEM_BYTES
}

/** Whether a logged tombstone is idle. */
export function* hasIdle (state: ShardState, before: number): Steps<boolean> {
  const isIdle = idleCheck(state.table, before, state.now())
  let isFound = false
  yield* eachLogged(state.log, state.limits, entry => {
    isFound = isIdle(entry)
    return !isFound
  }, 'objects')
  return isFound
}
