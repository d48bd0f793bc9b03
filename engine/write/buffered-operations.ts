/**
 * Operations in the write buffer: adding to a counter, to a set and the like, as field states about
 * fields (claims.ts).
 *
 * Operations on one record share one entry until that entry is logged, so a hammered counter costs
 * one entry too. The shared entry is the one that has field states and no dot.
 *
 *   invariants   a record has at most one pending entry with field states
 */
import { packIntoBatches } from '../base/pieces.js'
import type { FieldState } from '../fields/kinds.js'
import { addFieldState } from '../fields/claims.js'
import { wideRecordOf } from '../record/crowds.js'
import { Entry, type Extra } from '../record/entry.js'
import { NO_ROW } from '../row/row.js'
import { forgottenOf, purgedVersionOf, lastDropped, type Horizon } from '../garbage/floor.js'
import { isReplay } from '../garbage/identities.js'
import { purgedRemovalOf } from '../garbage/removals.js'
import { isEmpty } from '../archive/archive.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EventTooOldError } from '../errors.js'
import { isAggregate } from '../fields/aggregate-claims.js'
import { isDocumentState } from '../fields/document-claims.js'
import { isRemembered, type OperationRow } from '../fields/operation-rows.js'
import type { Operation } from '../fields/kinds.js'
import { kindOf } from '../fields/lookup.js'
import { fieldStatesFor, fitTogether, isEventOperation, isOutOfRange,
  mergeFieldStates } from './operations.js'
import { versionOf } from '../record/reading.js'
import { addFieldStates, fieldStatesOf } from '../record/record.js'
import { flush } from './flushing.js'
import type { ShardState } from '../shard-state.js'
import type { Write } from './write.js'

type TimedKey = Pick<Write, 'key' | 'version' | 'stamp'>

/**
 * Buffers the operations of one write.
 * @param keepLoser also log operations that lose to an existing write
 * @returns whether it changed anything
 * @throws KindError, LimitError, EventTooOldError (nothing changed)
 */
export function bufferOperations (
  state: ShardState,
  asked: Write,
  operations: readonly Operation[],
  keepLoser: boolean
): boolean {
  const { limits, index, incarnation, horizon } = state
  const { key, stamp } = asked
  const head = index.get(key)
  // Field states merge by their contents, not by the version of their entry. So that version can be
  // raised to the record's, which then never decreases because of one writer's clock.
  const version = head === undefined ? asked.version : Math.max(asked.version, versionOf(head))
  const [now, isEvent] = [state.now(), operations.some(isEventOperation)]
  const fieldStates = fieldStatesFor(head, operations, {
    incarnation,
    writer: asked.entered?.writer ?? incarnation,
    sequence: asked.entered?.sequence ?? stamp,
    version: asked.version,
    now,
    limits,
    lastDropped: field => lastDropped(horizon, key, field),
    needsConfirming: keepLoser,
    isPurged: (field, row) => isPurged(horizon, asked, field, row),
    isOutOfRange: (field, by) => isOutOfRange(head, field, by)
  }).filter(fieldState =>
    !isEvent || fieldState.kind !== 'add' || !purgedRemovalOf(horizon.archive, key, fieldState)
  )
  if (fieldStates.length === 0) return false
  const shared = state.pending.withFieldStates(key)
  if (shared !== undefined && !fitTogether(fieldStatesOf(shared), fieldStates, limits)) {
    flush(state)
    // Start again, because a removal must find every pending add of the record in one entry. The
    // field states of a document are kept: they stay valid, and are costly to make.
    if (!fieldStates.every(isDocumentState)) return bufferOperations(state, asked, operations, keepLoser)
  }
  const timed = { key, version, stamp }
  if (shared !== undefined && appendToBatch(state, shared, timed, fieldStates)) return true
  return bufferInChunks(state, timed, fieldStates, keepLoser)
}

/**
 * The fast path for a hot counter. A new operation interacts with nothing in its record, unless a
 * field clear or an expiry ends it, or it is a duplicate.
 * @returns false if the general rules have to decide (nothing changed)
 */
function appendToBatch (
  { index, hasExpiring }: ShardState,
  shared: Entry,
  { key, version, stamp }: TimedKey,
  fieldStates: readonly FieldState[]
): boolean {
  const [fieldState] = fieldStates
  if (fieldStates.length > 1 || fieldState === undefined || !isAggregate(fieldState)) return false
  const head = index.get(key) as Entry
  const { field, epoch, value, nextExpiry, identities, lastHash } = fieldState
  const wideRecord = wideRecordOf(head)
  if (wideRecord === undefined || shared.next !== null || value === undefined) return false
  if (identities > 0 && wideRecord.withIdentity(lastHash).length > 0) return false
  if (nextExpiry !== Infinity && (!hasExpiring || nextExpiry <= wideRecord.expiredUntil(field))) {
    return false
  }
  if (wideRecord.plain([field]).some(reset => reset.version > epoch)) return false
  if (!wideRecord.isOnly(field, kindOf(fieldState))) return false
  const all = [...fieldStatesOf(shared)]
  addFieldState(all, fieldState)
  if (all.length > fieldStatesOf(shared).length) return false
  ;(shared.extra as Extra).fieldStates = all
  shared.moveTo(Math.max(shared.version, version), Math.max(shared.stamp, stamp))
  wideRecord.grew(shared, fieldState)
  return true
}

/** Implements `OperationOrigin.isPurged`. */
function isPurged (horizon: Horizon, write: Write, field: string, row: OperationRow): boolean {
  const { key } = write
  if (row.last <= horizon.newest) {
    if (row.last < (row.isEvent ? purgedVersionOf : lastDropped)(horizon, key, field)) return true
    if (
      row.isEvent && write.takesForgotten !== true && row.last <= forgottenOf(horizon, key, field)
    ) {
      throw new EventTooOldError(key, field, row.last / VERSION_UNITS_PER_MS)
    }
  }
  return isRemembered(row) && !isEmpty(horizon.archive) && isReplay(horizon.archive, key, field, row)
}

/**
 * Buffers field states in order, in as many entries as they need. A removal makes one field state
 * for each writer that added the element, and a large document update has many parts.
 * @returns whether any of them changed anything
 * @throws like `bufferOperations`
 */
export function bufferInChunks (
  state: ShardState,
  write: TimedKey,
  fieldStates: readonly FieldState[],
  keepLoser: boolean
): boolean {
  if (fieldStates.length === 1) return bufferFieldStates(state, write, fieldStates, keepLoser)
  const { maxClaimsPerEntry: maxItems, maxSequencedBytes: maxBytes } = state.limits
  const chunks = packIntoBatches(fieldStates, fieldState => kindOf(fieldState).sizeOf(fieldState), { maxBytes, maxItems })
  const changed = chunks.map(({ items }, i) => {
    if (i > 0) flush(state)
    return bufferFieldStates(state, write, items, keepLoser)
  })
  return changed.includes(true)
}

/**
 * Buffers field states that fit into one entry, adding them to the record's pending entry if it has
 * one.
 */
function bufferFieldStates (
  state: ShardState,
  write: TimedKey,
  fieldStates: readonly FieldState[],
  keepLoser: boolean
): boolean {
  const { pending } = state
  const shared = pending.withFieldStates(write.key)
  const added = entryOf({
    key: write.key,
    version: Math.max(shared?.version ?? 0, write.version),
    stamp: Math.max(shared?.stamp ?? 0, write.stamp)
  }, fieldStates.length > 1 && fieldStates.some(isAggregate) ? mergeFieldStates([], fieldStates) : fieldStates)
  const made = fieldStatesOf(added)
  if (shared === undefined) {
    pending.add(added)
    state.admit(added)
  } else {
    state.became(added)
    addFieldStates(state.index, shared, added, mergeFieldStates, state)
  }
  // A surviving batch is joined with the pending one, so look for it in `added`.
  const survived =
    made.filter(fieldState => fieldStatesOf(isAggregate(fieldState) ? added : shared ?? added).includes(fieldState))
      .length
  if (keepLoser && survived < made.length) {
    pending.keep(entryOf(write, made.map(fieldState => ({ ...fieldState }))))
  }
  return survived > 0
}

function entryOf (write: TimedKey, fieldStates: readonly FieldState[]): Entry {
  return new Entry(write.key, write.version, write.stamp, NO_ROW, false, 0, 0, {
    expires: 0,
    late: 0,
    fieldStates
  })
}
