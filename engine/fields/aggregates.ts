/**
 * The field kinds counter, maximum and minimum. They differ only in how the values of their
 * operations combine (aggregate-claims.ts), and in that an increment has an identity.
 */
import { bufferOf } from '../bytes/byte-reader.js'
import { isCount, isIncarnation, isNumber } from '../checks/decoded-values.js'
import { LimitError, MillpondError } from '../errors.js'
import { afterExpiry, afterMerge, aggregateOf, combine, findRow, FORMS, headOf, valueAt,
  WITHOUT_OPERATIONS, type AggregateState, type AggregateName, type CoveredRange,
  type ExpiryState } from './aggregate-claims.js'
import { copyCounts, numberOf } from './arguments.js'
import type { OperationOrigin, FieldStateRest, FieldStateTuple, Dot, FieldKindDefinition } from './kind.js'
import { isRemembered, plainRow, readRows, type Identity,
  type OperationRow } from './operation-rows.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'

export interface Increment {
  readonly kind: 'increment'
  readonly field: string
  readonly by: number
  /** The event time and the expiry time, in microseconds. */
  readonly at?: number
  readonly expires?: number
  /** Set if the application gave the increment an id. */
  readonly once?: true
  /** The hash of the source and partition. The sequence number of the write is then the offset. */
  readonly partition?: number
  /** When Millpond stops retrying an increment that has neither an id nor a position. */
  readonly retryUntil?: number
  /** Set if an earlier attempt may have been applied. */
  readonly isRetry?: true
}

export interface CounterKind {
  readonly claim: AggregateState<'counter'> | ExpiryState
  readonly operation: Increment
  readonly value: number
}

export interface ExtremeKind<K extends 'max' | 'min'> {
  readonly claim: AggregateState<K>
  readonly operation: {
    readonly kind: K,
    readonly field: string,
    readonly value: number,
    readonly at?: number
  }
  readonly value: number
}

/** The codes of schema 10, which are read but never written. */
const SCHEMA_10_CODES = { max: 3, min: 4, total: 8, once: 9 } as const

const NO_IDENTITY: Identity = { identity: 'none', writer: 0, sequence: 0 }

type Mutable<T> = { -readonly [name in keyof T]: T[name] }

const COUNTS_OF_INCREMENT = ['at', 'expires', 'partition', 'retryUntil'] as const

const sharedMethods = {
  read,
  isMute,
  staysUntil: () => 0,
  isThere: (fieldStates: ReadonlyArray<AggregateState | ExpiryState>, now: number) =>
    fieldStates.some(fieldState => fieldState.kind !== 'expiry' && valueAt(fieldState, now) !== undefined),
  partOf: () => undefined,
  nameOf: (fieldState: AggregateState | ExpiryState) =>
    fieldState.kind === 'expiry' ? '' : `${fieldState.form} ${fieldState.covers?.of ?? ''}`,
  sizeOf: () => 0
} as const

export const counter: FieldKindDefinition<CounterKind> = {
  ...sharedMethods,
  codes: { counter: [10, SCHEMA_10_CODES.total, SCHEMA_10_CODES.once], expiry: [13] },
  operations: ['increment'],

  // A field clear that ends an expiry is later than it, and so later than the expired increments.
  meet: (fieldState, other, isLater) => {
    if (fieldState.kind === 'expiry') {
      const lead = other.kind === 'expiry' ? fieldState.epoch - other.epoch : 1
      return lead > 0 || (lead === 0 && isLater) ? fieldState : undefined
    }
    const rest = other.kind === 'expiry'
      ? afterExpiry(fieldState, other.epoch)
      : afterMerge(fieldState, other, isLater)
    return rest as typeof fieldState | undefined
  },

  encode: fieldState => fieldState.kind === 'expiry' ? [0] : encode(fieldState),

  decode: (kind, tuple, dot) => {
    if (kind === 'counter') return decode(kind, tuple, dot)
    const [, field, epoch, zero] = tuple
    return tuple.length === 4 && zero === 0 ? { kind, field, epoch } : null
  },

  check: (kind, field, raw) => {
    const increment: Mutable<Increment> = { kind, field, by: numberOf(raw['by'], field) }
    copyCounts(raw, COUNTS_OF_INCREMENT, increment)
    if (raw['once'] === true) increment.once = true
    if (raw['isRetry'] === true) increment.isRetry = true
    return increment
  },

  make: (increment, before, _, origin) => {
    const { field, by, at, expires = 0, retryUntil = 0 } = increment
    const { incarnation, now, limits } = origin
    const margin = limits.retryMarginMs * VERSION_UNITS_PER_MS
    if (increment.isRetry === true && isLate(retryUntil, origin)) throw retryTooLate(field)
    const head = headOf('counter', field, incarnation, Math.max(now, retryUntil) + margin)
    const identity = identityOf(increment, origin)
    for (const fieldState of identity.identity === 'none' ? [] : before) {
      const known = fieldState.kind === 'expiry' ? undefined : findRow(fieldState, identity)
      if (fieldState.kind === 'expiry' || known === undefined) continue
      // Replicas can confirm only entries, so log a copy. All of them already have what is
      // summarized.
      const needsCopy = origin.needsConfirming && fieldState.form === 'batch' && fieldState.clock !== Infinity
      return needsCopy
        ? [aggregateOf(head, [isRemembered(known) ? known : { ...known, ...identity }])]
        : []
    }
    const row = rowOf(at, by, origin, expires, identity)
    if (origin.isPurged(field, row)) return []
    if (origin.isOutOfRange(field, by)) {
      throw new LimitError(
        `adding ${by} would take counter ${field} out of the range of safe integers`
      )
    }
    return [aggregateOf(head, [row])]
  }
}

export const max = extreme('max', [11, SCHEMA_10_CODES.max])
export const min = extreme('min', [12, SCHEMA_10_CODES.min])

function extreme<K extends 'max' | 'min'> (
  name: K,
  codes: readonly [number, number]
): FieldKindDefinition<ExtremeKind<K>> {
  type Definition = FieldKindDefinition<ExtremeKind<K>>
  return {
    ...sharedMethods,
    codes: { [name]: codes } as unknown as Definition['codes'],
    operations: [name],
    meet: afterMerge as Definition['meet'],
    encode,
    decode,
    check: (kind, field, raw) =>
      copyCounts(raw, ['at'], { kind, field, value: numberOf(raw['value'], field) }),
    // Keep even a value that is not the best: it may be the best after a delete that is on its way.
    make: ({ kind, field, value, at }, _before, _epoch, origin) => {
      const row = rowOf(at, value, origin)
      const head = headOf(kind, field, origin.incarnation, origin.now)
      return origin.isPurged(field, row) ? [] : [aggregateOf(head, [row])]
    }
  }
}

function rowOf (
  at: number | undefined,
  value: number,
  { version }: OperationOrigin,
  expires = 0,
  { identity, writer, sequence } = NO_IDENTITY
): OperationRow {
  const first = at ?? version
  const isEvent = at !== undefined
  return {
    first,
    last: first,
    value,
    expires,
    isEvent,
    isEnded: false,
    clock: 0,
    identity,
    writer,
    sequence
  }
}

/**
 * The replica that accepted another attempt may return days later. So the identity of a retry is
 * remembered like an id, as is that of a first attempt that arrives after its call has ended.
 */
export function identityOf (
  { once, partition, retryUntil, isRetry }: Increment,
  origin: OperationOrigin
): Identity {
  const { writer, sequence } = origin
  if (partition !== undefined) return { identity: 'position', writer: partition, sequence }
  if (once === true || isRetry === true) return { identity: 'id', writer, sequence }
  if (retryUntil === undefined) return NO_IDENTITY
  return { identity: isLate(retryUntil, origin) ? 'id' : 'retry', writer, sequence }
}

/** Whether another attempt may have been compacted by now. */
function isLate (retryUntil: number, { now, limits }: OperationOrigin): boolean {
  return now > retryUntil + limits.retryMarginMs * VERSION_UNITS_PER_MS / 2
}

function retryTooLate (field: string): MillpondError {
  return new MillpondError(
    'TIMEOUT',
    `the retry of an increment of ${field} arrived after its call had ended`,
    { changed: 'no', retryable: false }
  )
}

function read (
  fieldStates: ReadonlyArray<AggregateState | ExpiryState>,
  now: number
): number | undefined {
  let all: number | undefined
  for (const fieldState of fieldStates) {
    if (fieldState.kind === 'expiry') continue
    const value = valueAt(fieldState, now)
    if (value !== undefined) all = combine(fieldState.kind, all, value)
  }
  return all
}

function isMute (fieldState: AggregateState | ExpiryState): boolean {
  return fieldState.kind === 'expiry' || fieldState.value === undefined
}

/** Encodes [form, rows, keepUntil], and for a summary also [incarnation, from, to, revision]. */
function encode ({ form, rows, keepUntil, covers }: AggregateState): FieldStateRest {
  return [
    FORMS.indexOf(form),
    new Uint8Array(Buffer.from(rows, 'latin1')),
    keepUntil,
    ...covers === undefined ? [] : [covers.of, covers.from, covers.to, covers.revision]
  ]
}

function decode<K extends AggregateName> (
  kind: K,
  tuple: FieldStateTuple,
  dot: Dot
): AggregateState<K> | null {
  const [code, field, epoch, formNumber, bytes, keepUntil, ...range] = tuple
  if (code <= SCHEMA_10_CODES.once) return decodeSchema10(kind, tuple, dot)
  const form = isCount(formNumber) ? FORMS[formNumber] : undefined
  const covers = form === 'summary' ? coveredIn(range) : undefined
  if (form === undefined || !(bytes instanceof Uint8Array) || !isCount(keepUntil)) return null
  if (covers === null || (covers === undefined && range.length > 0)) return null
  const rows = decodeRowsOrNone(bytes)
  if (rows.length === 0 || !rows.every(row => fits(row, form, covers))) return null
  const head = { kind, field, form, of: dot.of, clock: dot.clock, covers, keepUntil }
  const fieldState = aggregateOf(head, rows, bufferOf(bytes).toString('latin1'))
  return fieldState.epoch === epoch && Number.isFinite(fieldState.value ?? 0) ? fieldState : null
}

function coveredIn (range: readonly unknown[]): CoveredRange | null {
  const [of, from, to, revision] = range
  return range.length === 4 && isCount(of) && of > 0 && isCount(from) && isCount(to) &&
      isCount(revision) && from <= to
    ? { of, from, to, revision }
    : null
}

/** Returns no rows if the bytes are malformed. */
function decodeRowsOrNone (bytes: Uint8Array): OperationRow[] {
  try {
    return readRows(bytes)
  } catch (error) {
    if (error instanceof RangeError) return []
    throw error
  }
}

function fits (row: OperationRow, form: AggregateState['form'], covers?: CoveredRange): boolean {
  if (covers === undefined) return row.first === row.last && (form === 'batch' || row.isEnded)
  return row.identity === 'none' && !row.isEnded &&
    (covers.from === 0 || (covers.from <= row.clock && row.clock < covers.to))
}

/**
 * Schema 10 stored no timestamps for operations. Each operation gets its epoch as its timestamp, so
 * the same field clears end it as before. The total of an incarnation becomes a summary.
 */
function decodeSchema10<K extends AggregateName> (
  kind: K,
  [code, field, epoch, value, ...rest]: FieldStateTuple,
  { of, clock }: Dot
): AggregateState<K> | null {
  if (!isNumber(value)) return null
  const [head, row] = [{ ...headOf(kind, field, of), clock }, plainRow(epoch, value)]
  if (code === SCHEMA_10_CODES.total) {
    const [to] = rest
    if (rest.length !== 1 || !isCount(to)) return null
    const covers = { of, from: 0, to, revision: clock }
    return aggregateOf({ ...head, form: 'summary', covers }, [row])
  }
  if (code !== SCHEMA_10_CODES.once) {
    const summary = { ...head, form: 'summary', covers: WITHOUT_OPERATIONS } as const
    return rest.length === 0 ? aggregateOf(summary, [row]) : null
  }
  const [writer, sequence, at] = rest
  return rest.length === 3 && isIncarnation(writer) && isCount(sequence) && isCount(at)
    ? aggregateOf(head, [{ ...row, identity: 'id', writer, sequence }])
    : null
}
