/**
 * Writes, and the checks on them. A write is checked where it enters the system and once more where
 * it enters its holder, because a network lies in between.
 */
import { rowOf, NO_ROW, type Row } from '../row/row.js'
import { NO_NAMES, shapeOf } from '../row/shape.js'
import { hash32, hash53 } from '../base/hash.js'
import { LimitError } from '../errors.js'
import type { Limits } from '../limits.js'
import type { RawOperation } from '../fields/kind.js'
import type { Operation } from '../fields/kinds.js'
import { findKindOfOperation, kindOfOperation } from '../fields/lookup.js'
import { describe } from '../checks/plain.js'
import { checkFields, checkName, checkUnset } from '../base/values.js'

/**
 * Where operations entered: in which process life, and as which of its writes. Numbers only grow; a
 * stamp may go back, with a clock that was far ahead. Of an operation with an id both follow from
 * the id, in whichever process it enters.
 */
export interface Entered {
  readonly writer: number
  readonly sequence: number
}

export function enteredAs (id: string): Entered {
  return { writer: Math.max(1, hash32(id)), sequence: hash53(id) }
}

/** Its stamp is below every time since 1987, so a write without a position wins a tie. */
export const MAX_OFFSET_OF_PUT = 2 ** 48 - 1

/**
 * The stamp of a put with a source position. It orders puts of equal time as their source did,
 * whenever they were written. The stamp after it is for its expiry (ending-writes.ts).
 */
export function stampOfOffset (offset: number): number {
  return offset * 2 + 1
}

/** One write, checked and stamped. */
export interface Write extends WriteBody {
  readonly key: string
  readonly version: number
  readonly stamp: number
  /**
   * Of operations: what tells them from all others. They cannot be sent without it. Default, in a
   * shard: its process life, and the stamp.
   */
  readonly entered?: Entered
  /** Of a put with a source position, whose stamp stands for its offset: when it was written. */
  readonly written?: number
  /** In its writer only: its version before it was raised or restamped, if it was. */
  readonly firstVersion?: number
  /** Whether it is taken although a forgotten delete may be newer (forgotten-deletes.ts). */
  readonly takesForgotten?: boolean
  /** Whether the key is known to be no part of a longer text (base/own-text.ts). */
  readonly hasOwnKey?: boolean
  /** The context of its span, where that is sampled. No entry has it (SPEC O4). */
  readonly traceparent?: string
}

/**
 * Whether the write is dated by its writer's clock and not by an event: then its version is its
 * write time. It may be restamped until a replica has accepted it. The event time of an operation
 * is not the version of its write; the version of a removal may be below its write time.
 */
export function hasNoEventTime ({ version, stamp, operations }: Write): boolean {
  return version === stamp || operations !== undefined
}

/** Whether the write ends all that the record had: a delete, or a replacement. */
export function isClearing (
  { row, clears, operations }: Pick<WriteBody, 'row' | 'clears' | 'operations'>
): boolean {
  return operations === undefined && (clears === true || row.shape === NO_NAMES)
}

/** Whether the write does nothing but set fields. */
export function isPut (write: Write): boolean {
  const { row: { shape }, operations } = write
  return operations === undefined && !isClearing(write) && shape.set === shape.names.length
}

/** The fields that a write sets, unsets or operates on; not those that it ends by clearing. */
export function namesIn ({ row, operations }: WriteBody): readonly string[] {
  return operations?.map(({ field }) => field) ?? row.shape.names
}

/** Whether a second call would count again: it increments, without an id or a position. */
export function countsTwice ({ operations }: Pick<WriteBody, 'operations'>): boolean {
  return operations?.some(it => it.kind === 'increment' && it.retryUntil !== undefined) === true
}

/** Whether its effect depends on what its replica has seen, as that on a set does. */
export function dependsOnReplica ({ operations }: Pick<WriteBody, 'operations'>): boolean {
  return operations?.some(({ kind }) => DEPENDING.has(kind)) === true
}

const DEPENDING: ReadonlySet<Operation['kind']> = new Set(['add', 'remove', 'sequenced', 'edit'])

/** The write for the attempts after one that may have been taken. */
export function asRetry (write: Write): Write {
  if (write.operations === undefined || !countsTwice(write)) return write
  const operations = write.operations.map(it => ({ ...it, isRetry: true as const }))
  return { ...write, operations }
}

export interface WriteBody {
  /** Registers to set and to unset. NO_ROW for a delete, or where there are operations. */
  readonly row: Row
  /** Whether the write replaces the record: fields that it does not set are deleted. */
  readonly clears?: boolean
  /** The version-time from which on the fields read as absent. */
  readonly expires?: number
  /** Operations on fields that are more than registers. */
  readonly operations?: readonly Operation[]
  /**
   * The version-time of a late event whose version was raised. Set only within a shard
   * (late-writes.ts).
   */
  readonly late?: number
}

/** The parts of a write as they come from a caller or over the wire, unchecked. */
export interface RawBody {
  readonly fields?: unknown
  readonly unset?: unknown
  readonly clears?: boolean | undefined
  readonly expires?: number | undefined
  readonly operations?: unknown
}

/** @throws TypeError, ValueError, LimitError, which name the part that cannot be stored */
export function checkBody (
  { fields, unset, clears, expires, operations }: RawBody,
  limits: Limits
): WriteBody {
  if (operations !== undefined) {
    return { row: NO_ROW, operations: checkOperations(operations, limits) }
  }
  const set = fields === undefined || fields === null ? {} : checkFields(fields, limits)
  const row = rowOf(
    unset === undefined ? set : { ...set, ...undefinedFor(checkUnset(unset, set, limits)) }
  )
  if (row === NO_ROW) return { row }
  return {
    row,
    ...clears === true ? { clears } : {},
    ...expires === undefined ? {} : { expires }
  }
}

/** A row that unsets these fields. @throws TypeError for none: that row would be a delete */
export function unsetting (names: readonly string[]): Row {
  if (names.length === 0) throw new TypeError('an unset needs the name of a field')
  return { shape: shapeOf(names, 0), bytes: '' }
}

function undefinedFor (names: readonly string[]): Record<string, undefined> {
  return Object.fromEntries(names.map(name => [name, undefined]))
}

export function checkOperations (operations: unknown, limits: Limits): readonly Operation[] {
  if (!Array.isArray(operations) || operations.length === 0) {
    throw new TypeError('a write needs at least one operation')
  }
  if (operations.length > limits.maxClaimsPerEntry) {
    throw new LimitError(
      `${operations.length} operations in one write, at most ${limits.maxClaimsPerEntry} are ` +
        'allowed'
    )
  }
  const checked: Operation[] = []
  for (const operation of operations) checked.push(checkOperation(operation, limits))
  const bytes = checked.reduce(
    (sum, operation) => sum + kindOfOperation(operation.kind).sizeOf(operation),
    0
  )
  if (bytes > limits.maxSequencedBytes) {
    throw new LimitError(
      `sequenced values of about ${bytes} bytes in one write, at most ` +
        `${limits.maxSequencedBytes} are allowed`
    )
  }
  return checked
}

function checkOperation (operation: unknown, limits: Limits): Operation {
  const raw = operation as RawOperation
  const field = checkName(raw['field'], limits)
  const kind = findKindOfOperation(raw['kind'])
  if (kind === undefined) throw new TypeError(`${describe(raw['kind'])} is not an operation`)
  return kind.check(raw['kind'] as Operation['kind'], field, raw, limits)
}

/** A write with no options. CheckedRow (row/row.ts) says why it is no literal. */
export class BareWrite implements Write {
  constructor (
    readonly key: string,
    readonly row: Row,
    readonly version: number,
    readonly stamp = version
  ) {}
}

/**
 * Whether it must not come after a later write of its process. A removal would not find an add, and
 * an unset would leave alone the field of a later operation.
 */
export function mustKeepPlace ({ operations, row: { shape } }: Write): boolean {
  return operations?.some(({ kind }) => kind === 'add') ?? shape.set < shape.names.length
}
