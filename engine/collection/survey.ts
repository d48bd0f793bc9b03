/** Finds the tombstones that a shard may drop, in steps. The shard may change between them. */
import { eachLogged } from '../log/walking.js'
import { claimsOf } from '../record/crowds.js'
import { bytesOfClaims } from '../record/entry-size.js'
import type { Entry } from '../record/entry.js'
import { isDeleted } from '../record/reading.js'
import type { ShardState } from '../shard-state.js'
import { eachInSteps, type Steps } from '../steps.js'
import { idleCheck, isMute, isStable, removesSequenced, writtenAt, type Ages,
  type CollectOptions } from '../garbage/garbage.js'
import { amongLeast } from '../garbage/least.js'
import { PART_HEADER_BYTES } from '../table/parts.js'

/** About what the numbers of an entry, or a claim, take in a block. */
const ITEM_BYTES = 12

export interface Survey {
  /** Each object may have become another entry since. */
  readonly found: readonly Entry[]
  /** A version-time. Those among them that are not stable were written before it. */
  readonly forcedBefore: number
  /** About what the other entries would take in a snapshot. */
  readonly liveBytes: number
}

export function* survey (state: ShardState, options: CollectOptions): Steps<Survey> {
  const { log, table, limits } = state
  const { mayWait = Infinity, mayWaitPerRecord = 0 } = options
  const now = state.now()
  const isIdle = idleCheck(table, options, now)
  const [found, waiting, times]: [Entry[], Entry[], number[]] = [[], [], []]
  const packedEntries = state.liveEntries - state.pending.size - log.objects
  const packedBytes = table.packedBytes - packedEntries * (PART_HEADER_BYTES - ITEM_BYTES)
  let [records, liveBytes, { forcedBefore }] = [table.size, packedBytes, options]
  yield* eachLogged(log, limits, entry => {
    if (isMute(entry) && table.get(entry.key) === entry && isDeleted(entry, now)) records--
    const mustWait = (): boolean => removesSequenced(entry) && !isStable(entry, options)
    if (!isIdle(entry) || mustWait()) liveBytes += storedBytesOf(entry)
    else if (isStable(entry, options) || writtenAt(entry, now) < forcedBefore) found.push(entry)
    else {
      waiting.push(entry)
      times.push(writtenAt(entry, now))
    }
    return true
  }, 'objects')
  const tooMany = waiting.length - Math.max(mayWait, records * mayWaitPerRecord)
  const goes = tooMany > 0 ? amongLeast(times, tooMany) : () => false
  yield* eachInSteps(waiting.entries(), limits, ([place, entry]) => {
    const time = times[place] as number
    if (goes(time)) {
      found.push(entry)
      forcedBefore = Math.max(forcedBefore, time + 1)
    } else liveBytes += storedBytesOf(entry)
  })
  return { found, forcedBefore, liveBytes }
}

function storedBytesOf (entry: Entry): number {
  const claims = claimsOf(entry)
  return entry.key.length + entry.bytes.length + bytesOfClaims(claims) +
    (1 + claims.length) * ITEM_BYTES
}

/** Whether a logged tombstone is idle. */
export function* hasIdle (state: ShardState, ages: Ages): Steps<boolean> {
  const isIdle = idleCheck(state.table, ages, state.now())
  let isFound = false
  yield* eachLogged(state.log, state.limits, entry => {
    isFound = isIdle(entry)
    return !isFound
  }, 'objects')
  return isFound
}
