/**
 * The cells of a field kind: everything the engine has to know about a field that is more than a
 * register. Each kind is one file that fills every cell (aggregates.ts, set.ts,
 * sequenced.ts), and one line in the registry (kinds.ts). A kind with an empty cell does not
 * compile, so a kind cannot be forgotten in one of the places that work on field states.
 *
 * The rules that field states of all kinds have in common are in claims.ts.
 */
import type { Limits } from '../limits.js'
import type { OperationRow } from './operation-rows.js'
import type { Value } from '../base/values.js'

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
  isMute(fieldState: T['claim']): boolean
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
