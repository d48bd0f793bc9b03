/**
 * Buffers operations on counters, sets and similar fields, as field states
 * (engine/fields/registry.ts).
 *
 * All operations on a record share one pending entry until the next flush, so a hot counter costs
 * only one entry. A record thus has at most one pending entry with field states.
 */
import { packIntoBatches } from '../base/collections.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { EventTooOldError, KindError } from '../errors.js'
import { identityOf, isAggregate } from '../fields/aggregates.js'
import { isDocumentState } from '../fields/document.js'
import type { OperationOrigin } from '../fields/kind.js'
import { isRemembered, type OperationRow } from '../fields/operation-rows.js'
import { addFieldState, changeFieldStates, kindOf, kindOfOperation, remainderAfterMerge,
  type FieldKind, type FieldState, type Kind, type Operation } from '../fields/registry.js'
import type { Limits } from '../limits.js'
import { Entry, type Extra } from '../record/entry.js'
import { kindIn, versionOf } from '../record/reading.js'
import { addFieldStates, fieldStatesOf, plainEntriesOf, statesMetBy,
  statesOfPart } from '../record/record.js'
import { wideRecordOf } from '../record/wide-record.js'
import { NO_ROW } from '../row/row.js'
import type { ShardState } from '../shard-state.js'
import { isEmpty } from '../tombstones/archive.js'
import { forgottenOf, isReplay, lastDropped, purgedRemovalOf, purgedVersionOf,
  type Horizon } from '../tombstones/horizon.js'
import { flush } from './flush.js'
import type { Write } from './write.js'

/*
 * Turning operations into field states. The meaning of an operation depends on what this replica
 * has seen: the duplicates of an increment, the adds that a removal cancels, and the epoch.
 */

/**
 * The field states for operations on the record at `head`, already merged with each other.
 * @throws KindError if a field is of another kind, LimitError if a counter would leave the safe
 *   integers, EventTooOldError (nothing changed)
 */
function fieldStatesFor (
  head: Entry | undefined,
  operations: readonly Operation[],
  origin: OperationOrigin
): FieldState[] {
  if (operations.length === 1) {
    const only = operations[0] as Operation
    return withFieldStatesOf(only, [], head, fieldAt(head, only, origin), origin)
  }
  /**
   * Grouped by part (`ownProperty` in fields/kind.ts), since field states of different parts do not
   * interact.
   */
  const made = new Map<unknown, FieldState[]>()
  const fields = new Map<string, KnownField>()
  for (const operation of operations) {
    const known = fields.get(operation.field) ?? fieldAt(head, operation, origin)
    fields.set(operation.field, known)
    const part = kindOfOperation(operation.kind).partOf(operation)
    made.set(part, withFieldStatesOf(operation, made.get(part) ?? [], head, known, origin))
  }
  return ([] as FieldState[]).concat(...made.values()) // flat() would copy item by item.
}

/** @param made the field states that earlier operations of the call made for the same part */
function withFieldStatesOf (
  operation: Operation,
  made: FieldState[],
  head: Entry | undefined,
  known: KnownField,
  origin: OperationOrigin
): FieldState[] {
  const { field } = operation
  const kind = kindOfOperation(operation.kind)
  assertKind(known.kind, field, kind)
  // Aggregates are not dropped, since they keep the identity of an ended increment. Nor are events,
  // which are never restamped.
  const isDropped = needsLastClear(kind) &&
    !isEventOperation(operation)
  if (isDropped && endsOperation(known.reset, origin.version)) return made
  const identity = operation.kind === 'increment' ? identityOf(operation, origin) : undefined
  const before = statesMetBy(head, operation, identity)
  for (const fieldState of made) {
    if (fieldState.field === field && kindOf(fieldState) === kind) before.push(fieldState)
  }
  const next = kind.make(operation, before, known.reset, origin)
  return made.length === 0 && next.length < 2
    ? next
    : next.reduce((all, fieldState) => mergeFieldStates(all, [fieldState]), made)
}

export function isEventOperation (operation: Operation): boolean {
  return 'at' in operation
}

/** Whether adding this would take a counter out of the safe integers. */
function isOutOfRange (head: Entry | undefined, field: string, by: number): boolean {
  const isSafe = (sum: number): boolean => Math.abs(sum) <= Number.MAX_SAFE_INTEGER
  const most = wideRecordOf(head)?.magnitude
  if (most !== undefined && isSafe(most + Math.abs(by))) return false
  const kind = kindOfOperation('increment')
  return !isSafe(Number(kind.read(statesOfPart(head, field, kind, undefined), 0) ?? 0) + by)
}

/** The state of a field before the call, shared by all operations of the call on that field. */
interface KnownField {
  readonly kind: FieldKind | undefined
  readonly reset: number
}

/**
 * Whether an operation needs to know the last field clear. For other kinds, the clear is applied
 * when the entries are merged.
 */
function needsLastClear ({ name }: Kind): boolean {
  return name === 'set' || name === 'sequenced' || name === 'document'
}

function fieldAt (head: Entry | undefined, first: Operation, origin: OperationOrigin): KnownField {
  const { field } = first
  const kind = kindOfOperation(first.kind)
  return {
    kind: head === undefined
      ? undefined
      : wideRecordOf(head)?.isOnly(field, kind) === true
      ? kind.name
      : kindIn(head, field, origin.now),
    reset: needsLastClear(kind) ? latestFieldClear(head, field, origin.lastDropped(field)) : 0
  }
}

/**
 * Whether a field clear at `reset` ends an operation of this version (SPEC E18). Normally the
 * writer is notified first and restamps the operation (write-buffer.ts). If it is applied
 * anyway, it is silently dropped here.
 */
export function endsOperation (reset: number, version: number): boolean {
  return reset > version
}

/**
 * The version of the latest known field clear, or 0. A delete, replacement, unset or register write
 * clears the field states of a field.
 * @param dropped an upper bound on the versions of the field's purged tombstones
 */
export function latestFieldClear (head: Entry | undefined, field: string, dropped: number): number {
  let latest = dropped
  for (const entry of plainEntriesOf(head, [field])) {
    if (entry.clears || entry.shape.has(field)) latest = Math.max(latest, entry.version)
  }
  return latest
}

function assertKind (known: FieldKind | undefined, field: string, { name }: Kind): void {
  if (known !== undefined && known !== name) {
    throw new KindError(
      `field ${field} is a ${known} and cannot be used as a ${name}; unset it first, or use ` +
        'another field'
    )
  }
}

/** Whether the entry that holds the field states `a` can hold `b` too. */
function fitTogether (a: readonly FieldState[], b: readonly FieldState[], limits: Limits): boolean {
  const countOf = (fieldStates: readonly FieldState[]): number =>
    fieldStates.reduce(
      (sum, fieldState) => sum + (isAggregate(fieldState) ? fieldState.count : 1),
      0
    )
  if (countOf(a) + countOf(b) > limits.maxClaimsPerEntry) return false
  let bytes = 0
  for (const fieldState of b) bytes += kindOf(fieldState).sizeOf(fieldState)
  if (bytes === 0) return true
  for (const fieldState of a) bytes += kindOf(fieldState).sizeOf(fieldState)
  return bytes <= limits.maxSequencedBytes
}

/** The field states of a pending entry once `made` is added to it. */
function mergeFieldStates (
  pending: readonly FieldState[],
  made: readonly FieldState[]
): FieldState[] {
  const leftOf = (
    fieldState: FieldState,
    others: readonly FieldState[],
    isLater: boolean
  ): FieldState | undefined => {
    const kind = kindOf(fieldState)
    const part = kind.partOf(fieldState)
    let rest: FieldState | undefined = fieldState
    for (const other of others) {
      // `make` has compared a new increment with the pending ones.
      const areBatches = isAggregate(fieldState) && isAggregate(other) &&
        fieldState.form === other.form
      if (rest !== undefined && !areBatches && kind.partOf(other) === part) {
        rest = remainderAfterMerge(rest, other, isLater)
      }
    }
    return rest
  }
  const all = [...changeFieldStates(pending, fieldState => leftOf(fieldState, made, false))]
  for (const fieldState of changeFieldStates(made, each => leftOf(each, pending, true))) {
    addFieldState(all, fieldState)
  }
  return all
}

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
    if (!fieldStates.every(isDocumentState)) {
      return bufferOperations(state, asked, operations, keepLoser)
    }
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
  return isRemembered(row) && !isEmpty(horizon.archive) &&
    isReplay(horizon.archive, key, field, row)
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
  const chunks = packIntoBatches(fieldStates, fieldState => kindOf(fieldState).sizeOf(fieldState), {
    maxBytes,
    maxItems
  })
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
  const added = entryOf(
    {
      key: write.key,
      version: Math.max(shared?.version ?? 0, write.version),
      stamp: Math.max(shared?.stamp ?? 0, write.stamp)
    },
    fieldStates.length > 1 && fieldStates.some(isAggregate)
      ? mergeFieldStates([], fieldStates)
      : fieldStates
  )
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
    made.filter(fieldState =>
      fieldStatesOf(isAggregate(fieldState) ? added : shared ?? added).includes(fieldState)
    )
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
