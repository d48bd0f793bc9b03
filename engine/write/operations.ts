/**
 * Operations on fields that are more than registers, and the claims they turn into where they
 * enter: the meaning of an operation depends on what this replica has seen (the total so far, the
 * adds a removal takes back, the epoch).
 *
 * Operations on one record between two flushes share one pending entry, so a hammered counter
 * costs one entry.
 */
import { KindError } from '../errors.js'
import type { Limits } from '../limits.js'
import { crowdOf } from '../record/crowds.js'
import type { Entry } from '../record/entry.js'
import { kindIn } from '../record/reading.js'
import { claimsAbout, claimsMetBy, plainEntriesOf } from '../record/record.js'
import { contest } from '../fields/claims.js'
import type { ClaimOrigin } from '../fields/kind.js'
import type { Claim, FieldKind, Operation } from '../fields/kinds.js'
import { kindOf, kindOfOperation, type Kind } from '../fields/lookup.js'

/**
 * The claims of operations on the record at `head`, held against each other already.
 * @throws KindError when a field is of another kind, LimitError when a counter leaves the safe
 *   integers, CounterFullError when it remembers too many ids; nothing changed
 */
export function claimsFor (
  head: Entry | undefined,
  operations: readonly Operation[],
  origin: ClaimOrigin
): Claim[] {
  /** By part (partOf in fields/kind.ts): claims about others are nothing to hold them against. */
  const made = new Map<unknown, Claim[]>()
  const fields = new Map<string, KnownField>()
  for (const operation of operations) {
    const { field } = operation
    const kind = kindOfOperation(operation.kind)
    const known = fields.get(field) ?? fieldAt(head, field, kind, origin)
    fields.set(field, known)
    assertKind(known.kind, field, kind)
    const { epoch, reset } = known
    if (endsOperation(reset, origin.version)) continue
    const part = kind.partOf(operation)
    let ofPart = made.get(part) ?? []
    const before = [
      ...claimsMetBy(head, operation, origin.incarnation),
      ...ofPart.filter(claim => claim.field === field && kindOf(claim) === kind)
    ]
    for (const next of kind.make(operation, before, epoch, origin)) {
      if (ofPart.some(other => contest(next, other, true) < 0)) continue
      ofPart = [...ofPart.filter(other => contest(next, other, true) <= 0), next]
    }
    made.set(part, ofPart)
  }
  return ([] as Claim[]).concat(...made.values()) // flat() goes item by item
}

/** A field as it is before the call: several operations of one call may be about it. */
interface KnownField {
  readonly kind: FieldKind | undefined
  readonly epoch: number
  /** When the latest reset was written. */
  readonly reset: number
}

/** @param kind of the first operation */
function fieldAt (
  head: Entry | undefined,
  field: string,
  kind: Kind,
  origin: ClaimOrigin
): KnownField {
  const dropped = origin.lastDropped(field)
  const epoch = epochOf(head, field, dropped)
  return {
    kind: head === undefined
      ? undefined
      : crowdOf(head)?.isOnly(field, kind) === true
      ? kind.name
      : kindIn(head, field, origin.now),
    epoch,
    reset: Math.max(epoch, stampOfReset(head, field, dropped))
  }
}

/**
 * Whether a reset ends an operation that is dated so (SPEC E18). Its writer is told beforehand, and
 * dates it anew (engine/write/standing.ts): an operation that is taken all the same is dropped here
 * without a word.
 * @param reset when it was written
 */
export function endsOperation (reset: number, version: number): boolean {
  return reset > version
}

/**
 * The latest reset of the field that is known here: claims are made in its epoch, unless they are
 * dated. An operation that was dated before it is ended by it (SPEC E18).
 * @param dropped a version that no dropped tombstone of the field exceeds
 */
export function epochOf (head: Entry | undefined, field: string, dropped: number): number {
  const claimed = crowdOf(head)?.latestEpoch(field) ??
    claimsAbout(head, field, kind => !kind.isDated)
      .reduce((latest, { epoch }) => Math.max(latest, epoch), 0)
  return Math.max(claimed, dropped, latestReset(head, field, 'version'))
}

/**
 * When the latest reset of the field was written, as far as is known here. The reset of an event
 * was written later than its version says, and had seen what was taken until then.
 * @param dropped as for epochOf
 */
export function resetWrittenAt (head: Entry | undefined, field: string, dropped: number): number {
  return Math.max(epochOf(head, field, dropped), stampOfReset(head, field, dropped))
}

/** A reset that is older than another one, dropped or not, has ended nothing and does not count. */
function stampOfReset (head: Entry | undefined, field: string, dropped: number): number {
  const latest = Math.max(dropped, latestReset(head, field, 'version'))
  return latestReset(head, field, 'stamp', latest)
}

function assertKind (known: FieldKind | undefined, field: string, { name }: Kind): void {
  if (known !== undefined && known !== name) {
    throw new KindError(
      `field ${field} is a ${known} and cannot be used as a ${name}; unset it first, or use ` +
        'another field'
    )
  }
}

/** Of the deletes, replacements, unsets and registers that end claims about the field; or 0. */
function latestReset (
  head: Entry | undefined,
  field: string,
  date: 'version' | 'stamp',
  leastVersion = 0
): number {
  let latest = 0
  for (const entry of plainEntriesOf(head, [field])) {
    if (entry.version < leastVersion) continue
    if (entry.clears || entry.shape.has(field)) latest = Math.max(latest, entry[date])
  }
  return latest
}

/** Whether the entry that holds the claims `a` can hold `b` too. */
export function fitTogether (a: readonly Claim[], b: readonly Claim[], limits: Limits): boolean {
  if (a.length + b.length > limits.maxClaimsPerEntry) return false
  let bytes = 0
  for (const claim of b) bytes += kindOf(claim).sizeOf(claim)
  if (bytes === 0) return true
  for (const claim of a) bytes += kindOf(claim).sizeOf(claim)
  return bytes <= limits.maxSequencedBytes
}

/** The claims of a pending entry once `made` is added to it. */
export function mergeClaims (pending: readonly Claim[], made: readonly Claim[]): Claim[] {
  const lost: Claim[] = []
  for (const claim of made) {
    const kind = kindOf(claim)
    const part = kind.partOf(claim)
    for (const old of pending) {
      if (kind.partOf(old) !== part) continue
      if (contest(claim, old, true) > 0) lost.push(old)
      if (contest(old, claim, false) > 0) lost.push(claim)
    }
  }
  const all = pending.concat(made)
  return lost.length === 0 ? all : all.filter(claim => !lost.includes(claim))
}
