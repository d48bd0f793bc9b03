/**
 * How a shard takes a write of a caller: it goes into the write buffer. Sequenced values that a
 * reset has ended, though they are dated later, are then taken again (recent-operations.ts).
 */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EventTooOldError, MillpondError } from '../errors.js'
import { isAggregate, spanAround } from '../fields/aggregate-claims.js'
import { lastDropped } from '../garbage/floor.js'
import { claimsOf, entriesTouchedBy } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { assertRegisters } from './buffered-fields.js'
import { pastForgotten } from './forgotten-deletes.js'
import { comesLate } from './late-writes.js'
import { endsOperation, latestReset } from './operations.js'
import type { Reset, TakenOnField } from './recent-operations.js'
import { assertRecordHasRoom } from './record-size.js'
import { bufferPacked, bufferWrite } from './write-buffer.js'
import { hasNoEventTime, isClearing, type Write } from './write.js'

/** @returns as bufferWrite. @throws as bufferWrite; EventTooOldError (nothing changed) */
export function take (state: ShardState, write: Write, keepLoser: boolean): boolean {
  if (bufferPacked(state, write)) return true
  assertRecordHasRoom(state, write)
  if (write.operations !== undefined) return bufferWrite(state, write, keepLoser)
  if (!hasNoEventTime(write)) assertOutsideSpans(state, write)
  const unsets = pastForgotten(state, write)
  if (unsets.length === 0) return takeFields(state, write, keepLoser)
  if (!isClearing(write)) assertRegisters(state, write.key, write.row.shape)
  return [...unsets, write].map(part => takeFields(state, part, keepLoser)).includes(true)
}

function takeFields (state: ShardState, write: Write, keepLoser: boolean): boolean {
  const { key, version, stamp, row } = write
  // Where it is refused, no part of it may have been taken.
  if (comesLate(state, write) && !isClearing(write)) assertRegisters(state, key, row.shape)
  const changed = bufferWrite(state, write, keepLoser)
  if (state.recent.has(key)) {
    takeAgainAfter(state, { key, version, stamp, clears: isClearing(write), shape: row.shape })
  }
  return changed
}

/** @throws EventTooOldError if the write could end only a part of compacted operations */
function assertOutsideSpans ({ index }: ShardState, write: Write): void {
  const { key, version, row: { shape } } = write
  const head = index.get(key)
  if (head === undefined || head.isPlain || write.takesForgotten === true) return
  const clears = isClearing(write)
  for (const entry of entriesTouchedBy(head, shape, clears)) {
    for (const claim of claimsOf(entry)) {
      const isEnded = clears || (shape.has(claim.field) && !shape.sets(claim.field))
      const span = isEnded && isAggregate(claim) ? spanAround(claim, version) : undefined
      if (span === undefined) continue
      throw new EventTooOldError(key, claim.field, version / VERSION_UNITS_PER_MS, {
        fromMs: span.first / VERSION_UNITS_PER_MS,
        toMs: span.last / VERSION_UNITS_PER_MS
      })
    }
  }
}

/** @param reset that has its place already */
export function takeAgainAfter (state: ShardState, reset: Reset): void {
  for (const taken of state.recent.endedBy(reset, state.now())) takeAgain(state, taken)
}

/**
 * Takes the operations on a field again: all at once, so that a hammered field is one write here,
 * too. Where the field is of another kind by now, the reset has the last word.
 */
export function takeAgain (state: ShardState, { key, field, taken }: TakenOnField): void {
  const head = state.index.get(key)
  const reset = latestReset(head, field, lastDropped(state.floor, key, field)).writtenAt
  const again = taken.filter(({ write }) => !endsOperation(reset, write.version))
  const last = again.at(-1)
  if (last === undefined) return
  try {
    bufferWrite(state, { ...last.write, operations: again.flatMap(it => it.operations), again })
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
  }
}
