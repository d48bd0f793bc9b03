/**
 * The write buffer: writes take their place in the index at once and wait for their place in the
 * log.
 *
 *   write ---> buffered-fields.ts       registers, deletes, replacements
 *         ---> buffered-operations.ts   operations on counters, sets and the like
 *         ---> late-writes.ts           events older than tombstones that were dropped here
 *                  |
 *                  +---> the index, and pending.ts until the next flush (flushing.ts)
 *
 * Because the buffer is the index itself, a buffered write is readable at once. An entry that a
 * later one supersedes before the flush is never logged: a hammered key costs one entry.
 *
 *   invariants   at most limits.maxPendingEntries wait
 */
import { detachedText } from '../base/own-text.js'
import { entryOfWrite, bufferFields } from './buffered-fields.js'
import { bufferOperations } from './buffered-operations.js'
import { flush } from './flushing.js'
import { bufferLate, isLateWrite } from './late-writes.js'
import type { ShardState } from '../shard-state.js'
import type { Write } from './write.js'

/**
 * Buffers one write.
 * @param keepLoser log the write even if it loses to an existing one, so that replicas can confirm
 *   it
 * @returns false if the write changed nothing, because it was older than the record or a retry
 * @throws KindError, LimitError, EventTooOldError (nothing changed)
 */
export function bufferWrite (state: ShardState, write: Write, keepLoser = false): boolean {
  const { pending } = state
  const changed = write.operations !== undefined
    ? bufferOperations(state, write, write.operations, keepLoser)
    : write.late === undefined && isLateWrite(state, write)
    ? bufferLate(state, write, keepLoser)
    : bufferFields(state, write, keepLoser)
  if (pending.needsFlush()) flush(state)
  // Prefer the record's own key. The write's key may be a slice that keeps a long string alive.
  state.onRecord?.(state.index.get(write.key)?.key ?? write.key)
  return changed
}

/** Whether the write is newer than every purged tombstone. */
export function isAboveHorizon ({ horizon }: ShardState, { version }: Pick<Write, 'version'>): boolean {
  return version > horizon.newest && version > horizon.forgotten
}

/**
 * The fast path: buffers an ordinary put without unpacking its record.
 * @returns false if the write needs the general path
 */
export function bufferPacked (state: ShardState, write: Write): boolean {
  if (write.operations !== undefined || !isAboveHorizon(state, write)) return false
  if (!state.admitPacked(entryOfWrite(write, write.row, write.clears === true))) return false
  if (state.pending.needsFlush()) flush(state)
  state.onRecord?.(write.hasOwnKey === true ? write.key : detachedText(write.key))
  return true
}
