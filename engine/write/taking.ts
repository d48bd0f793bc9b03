/** How a shard takes a write of a caller: it is checked, and goes into the write buffer. */
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EventTooOldError } from '../errors.js'
import { isAggregate, spanAround } from '../fields/aggregate-claims.js'
import { claimsOf, entriesTouchedBy } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { assertRegisters } from './buffered-fields.js'
import { assertNotForgotten } from './forgotten-deletes.js'
import { comesLate } from './late-writes.js'
import { assertRecordHasRoom } from './record-size.js'
import { bufferPacked, bufferWrite } from './write-buffer.js'
import { hasNoEventTime, isClearing, type Write } from './write.js'

/** @returns as bufferWrite. @throws as bufferWrite; EventTooOldError (nothing changed) */
export function take (state: ShardState, write: Write, keepLoser: boolean): boolean {
  if (bufferPacked(state, write)) return true
  assertRecordHasRoom(state, write)
  if (write.operations !== undefined) return bufferWrite(state, write, keepLoser)
  if (!hasNoEventTime(write)) assertOutsideSpans(state, write)
  assertNotForgotten(state, write)
  // If it is refused, no part of it may have been taken.
  if (comesLate(state, write) && !isClearing(write)) {
    assertRegisters(state, write.key, write.row.shape)
  }
  return bufferWrite(state, write, keepLoser)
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
