/**
 * The interface of a field kind, and the helpers that its implementations share. A field kind is a
 * CRDT other than a plain register, such as a counter or a set. What an entry stores about such a
 * field is called a field state.
 *
 * Each kind is one file that implements FieldKindDefinition (aggregates.ts, set.ts, sequenced.ts,
 * document.ts), and is listed in the registry (registry.ts). An incomplete definition does not
 * compile. The rules that apply to all kinds are in the registry's file too. Some code outside this
 * folder names single kinds, and CONTRIBUTING.md lists what a new kind must check there.
 */
import type { Value } from '../base/values.js'
import { describe } from '../checks/arguments.js'
import { isCount } from '../checks/decoded-values.js'
import { ValueError } from '../errors.js'
import type { Limits } from '../limits.js'
import type { OperationRow } from './operation-rows.js'

export interface FieldStateBase {
  readonly kind: string
  readonly field: string
  /**
   * The timestamp of the earliest operation. A field clear with a greater version ends all or part
   * of the field state.
   */
  readonly epoch: number
}

/** The incarnation and clock of an entry. */
export interface Dot {
  readonly of: number
  /** Infinity while the entry waits in the write buffer. */
  readonly clock: number
}

/** A field state that is identified by the dot of its entry, and gets its clock with the entry. */
export interface DottedFieldState extends FieldStateBase {
  of: number
  clock: number
}

interface OperationBase {
  readonly kind: string
  readonly field: string
}

/** The types of one kind: its field state (`claim`), its operations, and the value that is read. */
export interface KindTypes {
  readonly claim: FieldStateBase
  readonly operation: OperationBase
  readonly value: Value
}

/**
 * The elements of an encoded field state after its head. There must be at least one. In every
 * release a tuple has four or more elements, and a decoder treats a shorter one with an unknown
 * code as corrupt (SPEC E26).
 */
export type FieldStateRest = readonly [first: unknown, ...more: readonly unknown[]]

/** An encoded field state. The head is the same in every release, and the kind defines the rest. */
export type FieldStateTuple = readonly [
  code: number,
  field: string,
  epoch: number,
  ...rest: FieldStateRest
]

/** The arguments of an operation as they come from a caller or over the wire. */
export interface RawOperation {
  readonly [name: string]: unknown
}

/** The identity of an operation, and the context of the replica that turns it into field states. */
export interface OperationOrigin {
  /** The incarnation of the replica. */
  readonly incarnation: number
  /** The incarnation in which the operation entered. With `sequence`, it is a unique id. */
  readonly writer: number
  readonly sequence: number
  /** The timestamp of the operation. */
  readonly version: number
  readonly now: number
  readonly limits: Limits
  /**
   * An upper bound on the versions of the field's purged tombstones. It is the least epoch that a
   * new state of the field can have.
   */
  readonly lastDropped: (field: string) => number
  /** Whether to log the write even if it changes nothing, so that replicas can confirm it. */
  readonly needsConfirming: boolean
  /**
   * Whether a purged tombstone ends the operation, or records its identity.
   * @throws EventTooOldError if a migrated store lacks the information to decide
   */
  readonly isPurged: (field: string, row: OperationRow) => boolean
  /** Whether adding this would take a counter out of the safe integers. */
  readonly isOutOfRange: (field: string, by: number) => boolean
}

/** Everything that a field kind must implement. */
export interface FieldKindDefinition<T extends KindTypes> {
  /**
   * The code of each type of field state in encoded entries. Codes are part of the stored format,
   * so a released code is never changed or reused. A state whose encoding changes gets a new code.
   * The first code is written, and the others are only read.
   */
  readonly codes: { readonly [kind in T['claim']['kind']]: readonly [number, ...number[]] }
  readonly operations: ReadonlyArray<T['operation']['kind']>
  /**
   * What remains of a field state after merging with another state of its field: the same object, a
   * smaller state, or nothing. The result must depend only on the arguments.
   * @param isLater whether the entry of `fieldState` is later than that of `other`
   */
  meet(fieldState: T['claim'], other: T['claim'], isLater: boolean): T['claim'] | undefined
  /** Returns the elements of the tuple after its head. There must be at least one. */
  encode(fieldState: T['claim']): FieldStateRest
  /**
   * Decodes a tuple, or returns null if it is invalid.
   * @param dot the dot of the entry that holds the tuple
   */
  decode(
    kind: T['claim']['kind'],
    tuple: FieldStateTuple,
    dot: Dot,
    limits: Limits
  ): T['claim'] | null
  /**
   * A checked copy of an operation.
   * @throws TypeError, ValueError, LimitError naming the field and what is wrong with the argument
   */
  check(
    kind: T['operation']['kind'],
    field: string,
    raw: RawOperation,
    limits: Limits
  ): T['operation']
  /**
   * Turns an operation into field states, on the replica that accepts it.
   * @param before the live states that affect the operation (statesMetBy in record/record.ts)
   * @param epoch the version of the latest field clear that this replica knows of, or 0
   * @throws LimitError if the result cannot be stored
   */
  make(
    operation: T['operation'],
    before: readonly T['claim'][],
    epoch: number,
    origin: OperationOrigin
  ): T['claim'][]
  /**
   * Computes the value of the field from at least one state. Returns undefined if it has none.
   * @param now the time for deciding which operations have expired. With 0, none has
   */
  read(fieldStates: readonly T['claim'][], now: number): T['value'] | undefined
  /**
   * Whether `read` would find a value in these states (at least one). Each write to the field calls
   * this, so it must not read a large set.
   */
  isThere(fieldStates: readonly T['claim'][], now: number): boolean
  /** Whether the state adds no value and only hides others. It can then be purged like a delete. */
  onlyHides(fieldState: T['claim']): boolean
  /** The time until which a tombstone must stay, even if all have seen it. 0 if there is none. */
  staysUntil(fieldState: T['claim']): number
  /**
   * The part of the field that a state or operation affects, such as an element of a set, or
   * undefined if the kind has no parts. States of different parts never supersede each other, and
   * `make` receives only the states of the operation's part.
   */
  partOf(of: T['claim'] | T['operation']): string | number | boolean | undefined
  /** A name that distinguishes the states of one kind and field within an entry. */
  nameOf(fieldState: T['claim']): string
  /**
   * The approximate size of the state or operation in bytes, or 0 if it cannot be larger than a set
   * element. The sum for one entry is at most limits.maxSequencedBytes.
   */
  sizeOf(of: T['claim'] | T['operation']): number
}

/* Conflict resolution that several field kinds share. */

/**
 * Decides between two field states, `a` and `b`. The better one supersedes the other only if no
 * field clear can end it and spare the other. Otherwise both stay live, and the better one is read.
 * @param better positive if `a` has the better value, negative if `b` has
 * @param epoch the epoch of `a` minus that of `b`
 * @returns 1 if `a` supersedes `b`, -1 if `b` supersedes `a`, and 0 if both stay
 */
export function decideWinner (better: number, epoch: number, aIsLater: boolean): number {
  if (better === 0) return epoch === 0 ? (aIsLater ? 1 : -1) : Math.sign(epoch)
  return better > 0 === epoch >= 0 || epoch === 0 ? Math.sign(better) : 0
}

/**
 * Keeps the last field state of each name.
 * @param order positive if its first argument comes after its second
 */
export function latestOf<T> (
  fieldStates: readonly T[],
  nameOf: (fieldState: T) => string,
  order: (a: T, b: T) => number
): T[] {
  const latest = new Map<string, T>()
  for (const fieldState of fieldStates) {
    const name = nameOf(fieldState)
    const known = latest.get(name)
    if (known === undefined || order(fieldState, known) > 0) latest.set(name, fieldState)
  }
  return [...latest.values()]
}

/* Argument checks that several field kinds share. */

/** @throws TypeError when it is not a number, ValueError when it is not finite */
export function numberOf (value: unknown, field: string): number {
  if (typeof value !== 'number') {
    throw new TypeError(`field ${field} needs a number, got ${describe(value)}`)
  }
  if (!Number.isFinite(value)) {
    throw new ValueError(`field ${field} cannot take ${value}; only finite numbers can be stored`)
  }
  return value === 0 ? 0 : value // -0 would read back as 0
}

/**
 * Copies the named optional integers from a raw operation to the validated one.
 * @throws TypeError if one is not a non-negative safe integer
 */
export function copyCounts<Name extends string, T extends object> (
  raw: { readonly [name: string]: unknown },
  names: readonly Name[],
  checked: T
): T & { [name in Name]?: number } {
  const to: { [name in Name]?: number } = checked
  for (const name of names) {
    const given = raw[name]
    if (given === undefined) continue
    if (!isCount(given)) {
      throw new TypeError(`${name} of an operation is invalid: ${describe(given)}`)
    }
    to[name] = given
  }
  return checked
}
