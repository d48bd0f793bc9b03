/**
 * How a shard takes a write of a caller: it goes into the write buffer, and what follows from it is
 * written beside it. Only a reset has consequences:
 *
 *   operations that it ended though they are dated later are taken again (recent-operations.ts),
 *   once the reset has its place, so that they are of the epoch that it began
 *
 *   adds to sets that it had seen, and that are dated later, are taken back: nobody can give an add
 *   the time of an event, and the delete of an event ends all that it had seen
 */
import { MillpondError } from '../errors.js'
import type { Claim, Operation } from '../fields/kinds.js'
import { lastDropped } from '../garbage/floor.js'
import { claimsOf, entriesTouchedBy } from '../record/record.js'
import type { ShardState } from '../shard-state.js'
import { assertRegisters } from './buffered-fields.js'
import { bufferInPieces } from './buffered-operations.js'
import { flush } from './flushing.js'
import { pastForgotten } from './forgotten-deletes.js'
import { comesLate } from './late-writes.js'
import { endsOperation, latestReset } from './operations.js'
import type { Reset, TakenOnField } from './recent-operations.js'
import { assertRecordHasRoom } from './record-size.js'
import { bufferPacked, bufferWrite } from './write-buffer.js'
import { isClearing, type Taken, type Write } from './write.js'

/** @returns as bufferWrite. @throws as bufferWrite; EventTooOldError (nothing changed) */
export function take (state: ShardState, write: Write, keepLoser: boolean): boolean {
  if (bufferPacked(state, write)) return true
  assertRecordHasRoom(state, write)
  if (write.operations !== undefined) return bufferWrite(state, write, keepLoser)
  const unsets = pastForgotten(state, write)
  if (unsets.length === 0) return takeFields(state, write, keepLoser)
  if (!isClearing(write)) assertRegisters(state, write.key, write.row.shape)
  return [...unsets, write].map(part => takeFields(state, part, keepLoser)).includes(true)
}

function takeFields (state: ShardState, write: Write, keepLoser: boolean): boolean {
  const { key, version, stamp, row } = write
  const seen = version === stamp ? [] : addsSeenBy(state, write)
  const isInParts = seen.length > 0 || comesLate(state, write)
  // Where it is refused, no part of it may have been taken.
  if (isInParts && !isClearing(write)) assertRegisters(state, key, row.shape)
  if (seen.length > 0) {
    flush(state) // no pending entry has claims then
    bufferInPieces(state, { key, version: stamp, stamp }, seen, false)
  }
  const changed = bufferWrite(state, write, keepLoser)
  if (state.recent.has(key)) {
    takeAgainAfter(state, { key, version, stamp, clears: isClearing(write), shape: row.shape })
  }
  return changed
}

/**
 * The removals of adds that an event's reset had seen, and that are dated after the event. They are
 * claims already: as operations on a large set each would look for its add among all.
 */
function addsSeenBy ({ index, floor }: ShardState, write: Write): Claim[] {
  const { key, version, stamp, row: { shape } } = write
  const head = index.get(key)
  if (head === undefined || (head.next === null && !head.hasClaims)) return []
  const clears = isClearing(write)
  const ends = new Map<string, boolean>()
  /** An event that is older than a known reset has ended nothing that came after that. */
  const endsAddsTo = (field: string): boolean => {
    const known = ends.get(field)
    if (known !== undefined) return known
    const isLatest = (clears || shape.has(field)) &&
      version > latestReset(head, field, lastDropped(floor, key, field)).epoch
    ends.set(field, isLatest)
    return isLatest
  }
  const seen: Claim[] = []
  for (const entry of entriesTouchedBy(head, shape, clears)) {
    for (const claim of claimsOf(entry)) {
      if (claim.kind !== 'add' || claim.epoch < version || claim.epoch > stamp) continue
      if (endsAddsTo(claim.field)) seen.push({ ...claim, kind: 'remove', epoch: stamp })
    }
  }
  return seen
}

/** @param reset that has its place already */
export function takeAgainAfter (state: ShardState, reset: Reset): void {
  for (const taken of state.recent.endedBy(reset, state.now())) takeAgain(state, taken)
}

/**
 * Takes the operations on a field again: all at once, so that a hammered field is one write here,
 * too, but for increments with ids, each of which is told by its own. Where the field is of another
 * kind by now, the reset has the last word.
 */
export function takeAgain (state: ShardState, { key, field, taken }: TakenOnField): void {
  const head = state.index.get(key)
  const reset = latestReset(head, field, lastDropped(state.floor, key, field)).writtenAt
  const later = taken.filter(({ write }) => !endsOperation(reset, write.version))
  const hasId = ({ operations }: Taken): boolean =>
    operations.some(operation => operation.kind === 'increment' && operation.once === true)
  for (const each of later) if (hasId(each)) bufferAgain(state, each.operations, [each])
  const others = later.filter(each => !hasId(each))
  if (others.length > 0) {
    bufferAgain(state, summed(others.flatMap(({ operations }) => operations)), others)
  }
}

/** The increments among operations on one field become one. */
function summed (operations: readonly Operation[]): readonly Operation[] {
  const [first] = operations
  if (first?.kind !== 'increment') return operations
  const by = operations.reduce((sum, next) => next.kind === 'increment' ? sum + next.by : sum, 0)
  return [{ ...first, by }]
}

function bufferAgain (
  state: ShardState,
  operations: readonly Operation[],
  again: readonly Taken[]
): void {
  const { write } = again[again.length - 1] as Taken
  try {
    bufferWrite(state, { ...write, operations, again })
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
  }
}
