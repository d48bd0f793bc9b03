/**
 * Operations on fields that are more than registers, and the claims they turn into where they
 * enter: the meaning of an operation depends on what this replica has seen (the copies of an
 * increment, the adds a removal takes back, the epoch).
 *
 * Operations on one record between two flushes share one pending entry, so a hammered counter
 * costs one entry.
 */
import { KindError } from '../errors.js'
import type { Limits } from '../limits.js'
import { crowdOf } from '../record/crowds.js'
import type { Entry } from '../record/entry.js'
import { kindIn } from '../record/reading.js'
import { claimsBeside, claimsMetBy, plainEntriesOf } from '../record/record.js'
import { isAggregate } from '../fields/aggregate-claims.js'
import { identityOf } from '../fields/aggregates.js'
import { addTo, changeClaims, leftBy } from '../fields/claims.js'
import type { ClaimOrigin } from '../fields/kind.js'
import type { Claim, FieldKind, Operation } from '../fields/kinds.js'
import { kindOf, kindOfOperation, type Kind } from '../fields/lookup.js'

/**
 * The claims of operations on the record at `head`, held against each other already.
 * @throws KindError when a field is of another kind, LimitError when a counter leaves the safe
 *   integers, EventTooOldError; nothing changed
 */
export function claimsFor (
  head: Entry | undefined,
  operations: readonly Operation[],
  origin: ClaimOrigin
): Claim[] {
  if (operations.length === 1) {
    const only = operations[0] as Operation
    return withClaimsOf(only, [], head, fieldAt(head, only, origin), origin)
  }
  /** By part (partOf in fields/kind.ts): claims about others are nothing to hold them against. */
  const made = new Map<unknown, Claim[]>()
  const fields = new Map<string, KnownField>()
  for (const operation of operations) {
    const known = fields.get(operation.field) ?? fieldAt(head, operation, origin)
    fields.set(operation.field, known)
    const part = kindOfOperation(operation.kind).partOf(operation)
    made.set(part, withClaimsOf(operation, made.get(part) ?? [], head, known, origin))
  }
  return ([] as Claim[]).concat(...made.values()) // flat() goes item by item
}

/** @param made by earlier operations of the call, about the same part */
function withClaimsOf (
  operation: Operation,
  made: Claim[],
  head: Entry | undefined,
  known: KnownField,
  origin: ClaimOrigin
): Claim[] {
  const { field } = operation
  const kind = kindOfOperation(operation.kind)
  assertKind(known.kind, field, kind)
  // An aggregate keeps the identity of an increment that is ended, and an event is never restamped.
  const isDropped = needsLastReset(kind) &&
    !isEventOperation(operation)
  if (isDropped && endsOperation(known.reset, origin.version)) return made
  const identity = operation.kind === 'increment' ? identityOf(operation, origin) : undefined
  const before = claimsMetBy(head, operation, identity)
  for (const claim of made) if (claim.field === field && kindOf(claim) === kind) before.push(claim)
  const next = kind.make(operation, before, known.reset, origin)
  return made.length === 0 && next.length < 2
    ? next
    : next.reduce((all, claim) => mergeClaims(all, [claim]), made)
}

export function isEventOperation (operation: Operation): boolean {
  return 'at' in operation
}

/** Whether adding this would take a counter out of the safe integers. */
export function isOutOfRange (head: Entry | undefined, field: string, by: number): boolean {
  const isSafe = (sum: number): boolean => Math.abs(sum) <= Number.MAX_SAFE_INTEGER
  const most = crowdOf(head)?.magnitude
  if (most !== undefined && isSafe(most + Math.abs(by))) return false
  const kind = kindOfOperation('increment')
  return !isSafe(Number(kind.read(claimsBeside(head, field, kind, undefined), 0) ?? 0) + by)
}

/** A field as it is before the call: several operations of one call may be about it. */
interface KnownField {
  readonly kind: FieldKind | undefined
  readonly reset: number
}

/** Whether an operation has to know the last reset. The rows of other kinds meet it later. */
function needsLastReset ({ name }: Kind): boolean {
  return name === 'set' || name === 'sequenced' || name === 'document'
}

function fieldAt (head: Entry | undefined, first: Operation, origin: ClaimOrigin): KnownField {
  const { field } = first
  const kind = kindOfOperation(first.kind)
  return {
    kind: head === undefined
      ? undefined
      : crowdOf(head)?.isOnly(field, kind) === true
      ? kind.name
      : kindIn(head, field, origin.now),
    reset: needsLastReset(kind) ? latestReset(head, field, origin.lastDropped(field)) : 0
  }
}

/**
 * Whether a reset ends an operation that is dated so (SPEC E18). Its writer is told beforehand, and
 * dates it anew (engine/write/standing.ts): an operation that is taken all the same is dropped here
 * without a word.
 */
export function endsOperation (reset: number, version: number): boolean {
  return reset > version
}

/**
 * The version of the latest delete, replacement, unset or register that ends claims about a field,
 * as far as is known here; 0 for none.
 * @param dropped a version that no dropped tombstone of the field exceeds
 */
export function latestReset (head: Entry | undefined, field: string, dropped: number): number {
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

/** Whether the entry that holds the claims `a` can hold `b` too. */
export function fitTogether (a: readonly Claim[], b: readonly Claim[], limits: Limits): boolean {
  const countOf = (claims: readonly Claim[]): number =>
    claims.reduce((sum, claim) => sum + (isAggregate(claim) ? claim.count : 1), 0)
  if (countOf(a) + countOf(b) > limits.maxClaimsPerEntry) return false
  let bytes = 0
  for (const claim of b) bytes += kindOf(claim).sizeOf(claim)
  if (bytes === 0) return true
  for (const claim of a) bytes += kindOf(claim).sizeOf(claim)
  return bytes <= limits.maxSequencedBytes
}

/** The claims of a pending entry once `made` is added to it. */
export function mergeClaims (pending: readonly Claim[], made: readonly Claim[]): Claim[] {
  const leftOf = (claim: Claim, others: readonly Claim[], isLater: boolean): Claim | undefined => {
    const kind = kindOf(claim)
    const part = kind.partOf(claim)
    let rest: Claim | undefined = claim
    for (const other of others) {
      // `make` has compared a new increment with the pending ones.
      const areBatches = isAggregate(claim) && isAggregate(other) && claim.form === other.form
      if (rest !== undefined && !areBatches && kind.partOf(other) === part) {
        rest = leftBy(rest, other, isLater)
      }
    }
    return rest
  }
  const all = [...changeClaims(pending, claim => leftOf(claim, made, false))]
  for (const claim of changeClaims(made, each => leftOf(each, pending, true))) addTo(all, claim)
  return all
}
