import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EventTooOldError } from '../errors.js'
import { isAggregate, spanAround } from '../fields/aggregate-claims.js'
import { fieldStatesOf, entriesTouchedBy } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { assertRegisters } from './buffered-fields.js'
import { assertNotForgotten } from './forgotten-deletes.js'
import { isLateWrite } from './late-writes.js'
import { assertRecordFits } from './record-size.js'
import { bufferPacked, bufferWrite } from './write-buffer.js'
import { hasNoEventTime, isClearing, type Write } from './write.js'

/**
 * Checks a caller's write, and buffers it.
 * @returns false if the write changed nothing
 * @throws KindError, LimitError, EventTooOldError (nothing changed)
 */
export function applyWrite (state: ShardState, write: Write, keepLoser: boolean): boolean {
  if (bufferPacked(state, write)) return true
  assertRecordFits(state, write)
  if (write.operations !== undefined) return bufferWrite(state, write, keepLoser)
  if (!hasNoEventTime(write)) assertOutsideSpans(state, write)
  assertNotForgotten(state, write)
  // A late write is applied in parts, so check it first. A refused write must change nothing.
  if (isLateWrite(state, write) && !isClearing(write)) {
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
    for (const fieldState of fieldStatesOf(entry)) {
      const isEnded = clears || (shape.has(fieldState.field) && !shape.sets(fieldState.field))
      const span = isEnded && isAggregate(fieldState) ? spanAround(fieldState, version) : undefined
      if (span === undefined) continue
      throw new EventTooOldError(key, fieldState.field, version / VERSION_UNITS_PER_MS, {
        fromMs: span.first / VERSION_UNITS_PER_MS,
        toMs: span.last / VERSION_UNITS_PER_MS
      })
    }
  }
}
