/** An operation on a typed field, with the outcome that its writer saw. */
import type { Element } from '../../engine/fields/set.js'
import type { Fields, Value } from '../../engine/base/values.js'
import { describeConcern, type WriteConcern } from '../../replication/deltas/write-concern.js'

export interface Increment {
  readonly field: string
  readonly by: number
}
/**
 * `resets` means that the operation deletes the counter. `seen` means that the replica on the
 * writer's own node took it, which had seen all earlier operations.
 */
export interface OwnIncrement {
  readonly by: number
  readonly resets: boolean
  readonly seen: boolean
}
/**
 * `seen` means that only the replica on the sending node took the operation. For a removal it also
 * means that this replica had seen the add.
 */
export interface ElementChange {
  readonly add: boolean
  readonly elements: readonly Element[]
  readonly seen: boolean
}
export interface Bound {
  readonly field: 'max' | 'min'
  readonly value: number
}
/** A patch without a value unsets the field. */
export interface Sequenced {
  readonly sequence: number
  readonly value: Value | undefined
}
/** A write to registers with an event time, from which `order` is derived. */
export interface TimedWrite {
  readonly order: number
  readonly sets: Fields
  readonly unsets: readonly string[]
  /** The write replaces or deletes the whole record. */
  readonly clears: boolean
  /** 'soon' if the fields expire before the run ends, 'late' if they expire after it. */
  readonly ends?: 'soon' | 'late'
  readonly expiresMs?: number
}

/**
 * Does one of these: adds to the counter `n`, deletes the record, or adds or removes an element of
 * `tags`.
 */
export interface AfterDeleteOp {
  readonly by?: number
  readonly ends?: boolean
  readonly adds?: string
  readonly removes?: string
}

/** An event of a log. It may be sent any number of times. */
export interface LoggedEvent {
  readonly offset: number
  readonly action: 'increment' | 'raise' | 'add' | 'remove' | 'delete'
  readonly atMs: number
  readonly value: number
}

/** An edit lists the ids of the edits that it saw, and of those whose words it deletes. */
export interface DocumentChange {
  readonly action: 'edit' | 'delete' | 'outdated'
  saw: readonly number[]
  removes: readonly number[]
}

export interface Bodies {
  counter: Increment
  own: OwnIncrement
  set: ElementChange
  bound: Bound
  sequenced: Sequenced
  dated: TimedWrite
  ended: AfterDeleteOp
  events: LoggedEvent
  document: DocumentChange
}
export type FieldKey = keyof Bodies

export interface FieldOp<K extends FieldKey = FieldKey> {
  readonly id: number
  /** `cluster/cache`. */
  readonly place: string
  readonly key: string
  readonly body: Bodies[K]
  concern: WriteConcern
  /** Replicas that must hold it before it is acknowledged. */
  needed: number
  readonly submittedMs: number
  /** When the operation was acknowledged to the writer. */
  ackedMs: number | undefined
  /** When the writer got any answer. */
  endedMs: number | undefined
  outcome: 'open' | 'acked' | 'unchanged' | 'unknown'
  error?: string
}

/** The input of an oracle. */
export interface Evidence<K extends FieldKey> {
  readonly ops: ReadonlyArray<FieldOp<K>>
  /** The guaranteed operations, which are certain to survive. */
  readonly sure: ReadonlySet<FieldOp<K>>
  /** Whether an operation was guaranteed, counting only the losses up to that time. */
  readonly wasSure: (op: FieldOp<K>, untilMs: number) => boolean
  /** Whether no message is in flight any more. */
  readonly final: boolean
  /** Whether even fields with a TTL beyond the end of the run may have expired. */
  readonly endsEarly: boolean
}

/** @returns a description of what is wrong with the record, or null */
export type FieldOracle<K extends FieldKey> = (fields: Fields, evidence: Evidence<K>) => string | null

export function keyOf (cluster: string, cache: string, kind: FieldKey, name: string): string {
  return `${cluster}.${cache}.t.${kind}.${name}`
}

export function kindOfKey (key: string): FieldKey | undefined {
  return /^[^.]+\.[^.]+\.t\.([^.]+)\./.exec(key)?.[1] as FieldKey | undefined
}

export function describe (op: FieldOp): string {
  const outcome = op.ackedMs === undefined ? op.outcome : `acked at ${op.ackedMs.toFixed(1)}`
  return `operation ${op.id} ${JSON.stringify(op.body)} (concern ${
    describeConcern(op.concern)
  }, submitted at ${op.submittedMs.toFixed(1)}, ${outcome}${
    op.error === undefined ? '' : `: ${op.error}`
  })`
}

/** Describes a field of the record that was never written, or returns null. */
export function unknownFieldIn (fields: Fields, known: readonly string[]): string | null {
  const unknown = Object.keys(fields).find(field => !known.includes(field))
  return unknown === undefined ? null : `field ${unknown} was never written`
}
