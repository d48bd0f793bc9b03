/**
 * Turning operations into field states. The meaning of an operation depends on what this replica
 * has seen: the duplicates of an increment, the adds that a removal cancels, and the epoch.
 */
import { KindError } from '../errors.js'
import type { Limits } from '../limits.js'
import { wideRecordOf } from '../record/crowds.js'
import type { Entry } from '../record/entry.js'
import { kindIn } from '../record/reading.js'
import { statesOfPart, statesMetBy, plainEntriesOf } from '../record/record.js'
import { isAggregate } from '../fields/aggregate-claims.js'
import { identityOf } from '../fields/aggregates.js'
import { addFieldState, changeFieldStates, remainderAfterMerge } from '../fields/claims.js'
import type { OperationOrigin } from '../fields/kind.js'
import type { FieldState, FieldKind, Operation } from '../fields/kinds.js'
import { kindOf, kindOfOperation, type Kind } from '../fields/lookup.js'

/**
 * The field states for operations on the record at `head`, already merged with each other.
 * @throws KindError if a field is of another kind, LimitError if a counter would leave the safe
 *   integers, EventTooOldError (nothing changed)
 */
export function fieldStatesFor (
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
  for (const fieldState of made) if (fieldState.field === field && kindOf(fieldState) === kind) before.push(fieldState)
  const next = kind.make(operation, before, known.reset, origin)
  return made.length === 0 && next.length < 2
    ? next
    : next.reduce((all, fieldState) => mergeFieldStates(all, [fieldState]), made)
}

export function isEventOperation (operation: Operation): boolean {
  return 'at' in operation
}

/** Whether adding this would take a counter out of the safe integers. */
export function isOutOfRange (head: Entry | undefined, field: string, by: number): boolean {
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
 * writer is notified first and restamps the operation (engine/write/standing.ts). If it is applied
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
export function fitTogether (a: readonly FieldState[], b: readonly FieldState[], limits: Limits): boolean {
  const countOf = (fieldStates: readonly FieldState[]): number =>
    fieldStates.reduce((sum, fieldState) => sum + (isAggregate(fieldState) ? fieldState.count : 1), 0)
  if (countOf(a) + countOf(b) > limits.maxClaimsPerEntry) return false
  let bytes = 0
  for (const fieldState of b) bytes += kindOf(fieldState).sizeOf(fieldState)
  if (bytes === 0) return true
  for (const fieldState of a) bytes += kindOf(fieldState).sizeOf(fieldState)
  return bytes <= limits.maxSequencedBytes
}

/** The field states of a pending entry once `made` is added to it. */
export function mergeFieldStates (pending: readonly FieldState[], made: readonly FieldState[]): FieldState[] {
  const leftOf = (fieldState: FieldState, others: readonly FieldState[], isLater: boolean): FieldState | undefined => {
    const kind = kindOf(fieldState)
    const part = kind.partOf(fieldState)
    let rest: FieldState | undefined = fieldState
    for (const other of others) {
      // `make` has compared a new increment with the pending ones.
      const areBatches = isAggregate(fieldState) && isAggregate(other) && fieldState.form === other.form
      if (rest !== undefined && !areBatches && kind.partOf(other) === part) {
        rest = remainderAfterMerge(rest, other, isLater)
      }
    }
    return rest
  }
  const all = [...changeFieldStates(pending, fieldState => leftOf(fieldState, made, false))]
  for (const fieldState of changeFieldStates(made, each => leftOf(each, pending, true))) addFieldState(all, fieldState)
  return all
}
