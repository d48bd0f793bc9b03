/**
 * The registry of field kinds, and the functions that dispatch on it. Each kind has one line in
 * `Kinds` for its types, and one item in `KINDS` for its definition (kind.ts). From these two
 * follow the codes of field states, the kind of each operation, what a schema may declare, and
 * which kind is read if writers used a field as several.
 *
 * Invariants:
 * - Kinds are never reordered, and a new one goes last. Their order is their priority on read,
 *   which must be the same on every node.
 * - Codes are never changed or reused.
 *
 * A new kind raises the envelope version, so that it never reaches a node that cannot read it.
 */
import { groupedBy } from '../base/collections.js'
import type { Value } from '../base/values.js'
import { afterFieldClear, counter, intersectAggregates, isAggregate, joinAggregates, max, min,
  type CounterKind, type ExtremeKind } from './aggregates.js'
import { document, type DocumentKind } from './document.js'
import type { FieldKindDefinition, FieldStateBase, KindTypes } from './kind.js'
import { sequenced, type SequencedKind } from './sequenced.js'
import { set, type SetKind } from './set.js'

export interface Kinds {
  readonly sequenced: SequencedKind
  readonly set: SetKind
  readonly counter: CounterKind
  readonly max: ExtremeKind<'max'>
  readonly min: ExtremeKind<'min'>
  readonly document: DocumentKind
}

/** The field kinds other than register. */
type CrdtKind = keyof Kinds
export type FieldKind = 'register' | CrdtKind
export type FieldState = Kinds[CrdtKind]['claim']
export type Operation = Kinds[CrdtKind]['operation']
/** The type of the value that each field kind is read as. */
export type ValueOfKind =
  & { readonly register: Value }
  & {
    readonly [kind in CrdtKind]: Kinds[kind]['value']
  }

export const KINDS: { readonly [kind in CrdtKind]: FieldKindDefinition<Kinds[kind]> } = Object
  .freeze({ sequenced, set, counter, max, min, document })

/*
 * Finding the kind of a field state, a code or an operation. The tables are built once from the
 * registry, so a lookup is one property access and allocates nothing.
 */

interface AnyKind extends KindTypes {
  readonly claim: FieldState
  readonly operation: Operation
}

/** A field kind with its specific types erased. */
export interface Kind extends Omit<FieldKindDefinition<AnyKind>, 'codes' | 'operations'> {
  readonly name: CrdtKind
  /** Its position in the registry, which is its priority when a field is read. */
  readonly rank: number
}

/** A type of field state, with its code in encoded entries. */
export interface CodedFieldState {
  readonly claim: FieldState['kind']
  readonly code: number
  readonly kind: Kind
}

const LIST: readonly Kind[] = Object.freeze(
  (Object.keys(KINDS) as CrdtKind[]).map((name, rank) =>
    Object.freeze({ ...KINDS[name], name, rank })
  )
)

const CODED: readonly CodedFieldState[] = LIST.flatMap(kind =>
  Object.entries<readonly number[]>(KINDS[kind.name].codes).flatMap(([fieldState, codes]) =>
    codes.map(code => ({ claim: fieldState as FieldState['kind'], code, kind }))
  )
)

/** Each type of field state, with the code that is written for it. */
const FIELD_STATES = tableOf(
  CODED.filter((coded, i) => coded.claim !== CODED[i - 1]?.claim).map(it => [it.claim, it] as const)
)

const OPERATIONS = tableOf(
  LIST.flatMap(kind => KINDS[kind.name].operations.map(operation => [operation, kind] as const))
)

const BY_CODE: ReadonlyArray<CodedFieldState | undefined> = byCode(CODED)

/** The kinds that a schema may declare, in the order of their codes. */
export const FIELD_KINDS: readonly FieldKind[] = Object.freeze(
  ['register', ...new Set(BY_CODE.flatMap(coded => coded?.kind.name ?? []))] as const
)

/** The table has no prototype, so a lookup by any name finds only what was added. */
function tableOf<T extends object> (
  entries: ReadonlyArray<readonly [name: string, item: T]>
): { readonly [name: string]: T } {
  const table = Object.create(null) as Record<string, T>
  for (const [name, item] of entries) {
    if (name in table) throw new Error(`${name} belongs to two kinds of fields`)
    table[name] = Object.freeze(item)
  }
  return Object.freeze(table)
}

function byCode (
  fieldStates: readonly CodedFieldState[]
): ReadonlyArray<CodedFieldState | undefined> {
  const table: Array<CodedFieldState | undefined> = []
  for (const coded of fieldStates) {
    if (table[coded.code] !== undefined) {
      throw new Error(`code ${coded.code} stands for two kinds of field states`)
    }
    table[coded.code] = coded
  }
  return Object.freeze(Array.from(table))
}

/** The field kind to which a state belongs. */
export function kindOf (fieldState: FieldStateBase): Kind {
  return (FIELD_STATES[fieldState.kind] as CodedFieldState).kind
}

export function codeOf (fieldState: FieldStateBase): number {
  return (FIELD_STATES[fieldState.kind] as CodedFieldState).code
}

/** Undefined for a code that this release does not know. */
export function fieldStateOfCode (code: number): CodedFieldState | undefined {
  return BY_CODE[code]
}

/** The field kind to which an operation belongs. */
export function kindOfOperation (operation: Operation['kind']): Kind {
  return OPERATIONS[operation] as Kind
}

/** Returns undefined if this release does not know the operation. */
export function findKindOfOperation (operation: unknown): Kind | undefined {
  return typeof operation === 'string' ? OPERATIONS[operation] : undefined
}

/*
 * The rules that apply to the states of all field kinds.
 *
 * A field state is what an entry stores about a field that is not a plain register. Like a
 * register, it lives until a later one supersedes it. How two states merge depends on their kind.
 *
 * A field clear is a delete, a replacement, an unset, or a register written to the field. It must
 * end the same states on every replica. Each state therefore carries an `epoch`, the timestamp of
 * its operation, and a field clear ends the states whose epoch is less than its version. Two states
 * never end each other because of their epochs alone.
 *
 * Invariants:
 * - No live state of a field has an epoch older than the record's clear or the field's register.
 * - Which states are live depends only on the set of admitted entries.
 */

export const NO_FIELD_STATES: readonly FieldState[] = Object.freeze([])

/** Whether two field states belong to the same field and the same kind. */
export function areComparable (a: FieldState, b: FieldState): boolean {
  return a.field === b.field && (a.kind === b.kind || kindOf(a) === kindOf(b))
}

/**
 * What remains of a field state after merging with another. States of different kinds both survive.
 * They arise if writers use a field inconsistently, and the conflict is resolved on read.
 * @param isLater whether the entry of `fieldState` is later than that of `other`
 */
export function remainderAfterMerge (
  fieldState: FieldState,
  other: FieldState,
  isLater: boolean
): FieldState | undefined {
  return areComparable(fieldState, other)
    ? kindOf(fieldState).meet(fieldState, other, isLater)
    : fieldState
}

/** Whether a field clear with this version ends all or part of the field state. */
export function isEndedBy (fieldState: FieldState, version: number): boolean {
  return fieldState.epoch < version && (!isAggregate(fieldState) || fieldState.value !== undefined)
}

/** What remains of the field state after a field clear with this version. */
export function remainderAfterClear (
  fieldState: FieldState,
  version: number
): FieldState | undefined {
  if (isAggregate(fieldState)) return afterFieldClear(fieldState, version)
  return fieldState.epoch < version ? undefined : fieldState
}

/** The part of a field state that another replica, or another copy of its entry, has too. */
export function intersectFieldStates (
  fieldState: FieldState,
  same: FieldState | undefined
): FieldState | undefined {
  if (same === undefined) return undefined
  return isAggregate(fieldState) && isAggregate(same)
    ? intersectAggregates(fieldState, same)
    : fieldState
}

/** Maps the states, and drops those mapped to undefined. @returns the same list if none changes */
export function changeFieldStates (
  fieldStates: readonly FieldState[],
  change: (fieldState: FieldState) => FieldState | undefined
): readonly FieldState[] {
  let left: FieldState[] | undefined
  fieldStates.forEach((fieldState, i) => {
    const rest = change(fieldState)
    if (rest !== fieldState) left ??= fieldStates.slice(0, i)
    if (rest !== undefined) left?.push(rest)
  })
  return left ?? fieldStates
}

/**
 * Adds a field state to those of an entry. An entry has one batch per field, so batches are joined.
 */
export function addFieldState (fieldStates: FieldState[], fieldState: FieldState): void {
  if (isAggregate(fieldState) && fieldState.covers === undefined) {
    for (const [i, other] of fieldStates.entries()) {
      if (
        !isAggregate(other) || other.form !== fieldState.form || !areComparable(fieldState, other)
      ) continue
      fieldStates[i] = joinAggregates(other, fieldState)
      return
    }
  }
  fieldStates.push(fieldState)
}

/** The earliest expiry of an operation in these field states, or Infinity. */
export function nextExpiryIn (fieldStates: readonly FieldState[]): number {
  let next = Infinity
  for (const fieldState of fieldStates) {
    if (isAggregate(fieldState)) next = Math.min(next, fieldState.nextExpiry)
  }
  return next
}

/** The result of reading the live states of one field. */
export interface FieldValue {
  readonly kind: FieldKind
  /** Undefined if the field has no value. */
  readonly value: Value | undefined
}

/** The kind and value of each field that these live states belong to. */
export function valuesOf (fieldStates: readonly FieldState[], now = 0): Map<string, FieldValue> {
  const values = new Map<string, FieldValue>()
  for (const [field, sameField] of groupedBy(fieldStates, fieldState => fieldState.field)) {
    const { kind, fieldStates: read } = readAs(sameField, now)
    values.set(field, { kind: kind.name, value: kind.read(read, now) })
  }
  return values
}

/** The kind as which the states of one field are read, or undefined if the field has no value. */
export function visibleKindOf (
  fieldStates: readonly FieldState[],
  now: number
): FieldKind | undefined {
  if (fieldStates.length === 0) return undefined
  const { kind, fieldStates: read } = readAs(fieldStates, now)
  return kind.isThere(read, now) ? kind.name : undefined
}

/**
 * Picks the kind to read if writers used a field as several kinds. It is the first kind in registry
 * order that has a value, so an emptied kind hides no other. If none has a value, it is the first.
 * @param fieldStates at least one state, all of the same field
 */
function readAs (
  fieldStates: readonly FieldState[],
  now: number
): { readonly kind: Kind, readonly fieldStates: readonly FieldState[] } {
  const first = kindOf(fieldStates[0] as FieldState)
  if (fieldStates.every(fieldState => kindOf(fieldState) === first)) {
    return { kind: first, fieldStates }
  }
  const kinds = [...new Set(fieldStates.map(kindOf))].sort((a, b) => a.rank - b.rank)
    .map(kind => ({
      kind,
      fieldStates: fieldStates.filter(fieldState => kindOf(fieldState) === kind)
    }))
  return kinds.find(({ kind, fieldStates: ofKind }) => kind.isThere(ofKind, now)) ??
    kinds[0] as typeof kinds[0] & object
}
