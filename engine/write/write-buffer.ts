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
import { ownText } from '../base/own-text.js'
import { entryOfWrite, bufferFields } from './buffered-fields.js'
import { bufferOperations } from './buffered-operations.js'
import { flush } from './flushing.js'
import { bufferLate, comesLate } from './late-writes.js'
import type { ShardState } from '../shard-state.js'
import type { Write } from './write.js'

/**
 * Buffers one write.
 * @param keepLoser log the write even where an earlier one beats it, so that replicas can confirm
 *   that they hold it
 * @returns false when the write changed nothing here: it was older than the record, or a retry
 * @throws KindError, LimitError, EventTooOldError (nothing changed)
 */
export function bufferWrite (state: ShardState, write: Write, keepLoser = false): boolean {
  const { pending } = state
  const changed = write.operations !== undefined
    ? bufferOperations(state, write, write.operations, keepLoser)
    : write.late === undefined && comesLate(state, write)
    ? bufferLate(state, write, keepLoser)
    : bufferFields(state, write, keepLoser)
  if (pending.needsFlush()) flush(state)
  // The key as the record has it: that of the write may be cut out of a long text.
  state.onRecord?.(state.index.get(write.key)?.key ?? write.key)
  return changed
}

/** Whether no purged tombstone can concern a write. */
export function isUnaffected ({ floor }: ShardState, { version }: Pick<Write, 'version'>): boolean {
  return version > floor.newest && version > floor.forgotten
}

/** Buffers the usual put without unpacking its record. @returns false if it is another write */
export function bufferPacked (state: ShardState, write: Write): boolean {
  if (write.operations !== undefined || !isUnaffected(state, write)) return false
  if (!state.admitPacked(entryOfWrite(write, write.row, write.clears === true))) return false
  if (state.pending.needsFlush()) flush(state)
  state.onRecord?.(write.hasOwnKey === true ? write.key : ownText(write.key))
  return true
}
