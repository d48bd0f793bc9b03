/**
 * The field kinds counter, maximum and minimum. They differ only in how the values of their
 * operations combine (aggregate-claims.ts), and in that an increment has an identity.
 */
import { bufferOf } from '../bytes/byte-reader.js'
import { isCount, isIncarnation, isNumber } from '../checks/decoded-values.js'
import { LimitError, MillpondError } from '../errors.js'
import { afterExpiry, afterMeeting, aggregateOf, combine, findRow, FORMS, headOf, valueAt,
  WITHOUT_OPERATIONS, type AggregateClaim, type AggregateName, type Covered,
  type ExpiryClaim } from './aggregate-claims.js'
import { copyCounts, numberOf } from './arguments.js'
import type { ClaimOrigin, ClaimRest, ClaimTuple, Dot, FieldKindCells } from './kind.js'
import { isRemembered, plainRow, readRows, type Identity,
  type OperationRow } from './operation-rows.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'

export interface Increment {
  readonly kind: 'increment'
  readonly field: string
  readonly by: number
  /** Its event time, and its expiry, as version-times. */
  readonly at?: number
  readonly expires?: number
  /** The program gave it an id. */
  readonly once?: true
  /** The hash of its source and partition. The sequence number of its write is its offset. */
  readonly partition?: number
  /** Without an id or a position: the version-time at which the library stops retrying it. */
  readonly retryUntil?: number
  /** An earlier attempt may have counted. */
  readonly isRetry?: true
}

export interface CounterKind {
  readonly claim: AggregateClaim<'counter'> | ExpiryClaim
  readonly operation: Increment
  readonly value: number
}

export interface ExtremeKind<K extends 'max' | 'min'> {
  readonly claim: AggregateClaim<K>
  readonly operation: {
    readonly kind: K,
    readonly field: string,
    readonly value: number,
    readonly at?: number
  }
  readonly value: number
}

/** The codes of schema 10, which are only read. */
const RELEASED = { max: 3, min: 4, total: 8, once: 9 } as const

const NO_IDENTITY: Identity = { identity: 'none', writer: 0, sequence: 0 }

type Mutable<T> = { -readonly [name in keyof T]: T[name] }

const COUNTS_OF_INCREMENT = ['at', 'expires', 'partition', 'retryUntil'] as const

const shared = {
  read,
  isMute,
  staysUntil: () => 0,
  isThere: (claims: ReadonlyArray<AggregateClaim | ExpiryClaim>, now: number) =>
    claims.some(claim => claim.kind !== 'expiry' && valueAt(claim, now) !== undefined),
  partOf: () => undefined,
  nameOf: (claim: AggregateClaim | ExpiryClaim) =>
    claim.kind === 'expiry' ? '' : `${claim.form} ${claim.covers?.of ?? ''}`,
  sizeOf: () => 0
} as const

export const counter: FieldKindCells<CounterKind> = {
  ...shared,
  codes: { counter: [10, RELEASED.total, RELEASED.once], expiry: [13] },
  operations: ['increment'],

  // A reset that ends an expiry is dated after it, and so after the increments that expired.
  meet: (claim, other, isLater) => {
    if (claim.kind === 'expiry') {
      const lead = other.kind === 'expiry' ? claim.epoch - other.epoch : 1
      return lead > 0 || (lead === 0 && isLater) ? claim : undefined
    }
    const rest = other.kind === 'expiry'
      ? afterExpiry(claim, other.epoch)
      : afterMeeting(claim, other, isLater)
    return rest as typeof claim | undefined
  },

  encode: claim => claim.kind === 'expiry' ? [0] : encode(claim),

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
    for (const claim of identity.identity === 'none' ? [] : before) {
      const known = claim.kind === 'expiry' ? undefined : findRow(claim, identity)
      if (claim.kind === 'expiry' || known === undefined) continue
      // Replicas can only confirm an entry. All of them have what was summarized.
      const needsCopy = origin.needsConfirming && claim.form === 'batch' && claim.clock !== Infinity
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

export const max = extreme('max', [11, RELEASED.max])
export const min = extreme('min', [12, RELEASED.min])

function extreme<K extends 'max' | 'min'> (
  name: K,
  codes: readonly [number, number]
): FieldKindCells<ExtremeKind<K>> {
  type Cells = FieldKindCells<ExtremeKind<K>>
  return {
    ...shared,
    codes: { [name]: codes } as unknown as Cells['codes'],
    operations: [name],
    meet: afterMeeting as Cells['meet'],
    encode,
    decode,
    check: (kind, field, raw) =>
      copyCounts(raw, ['at'], { kind, field, value: numberOf(raw['value'], field) }),
    // One that is not the best is kept too: it may be after a delete that has not arrived yet.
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
  { version }: ClaimOrigin,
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
 * The replica that took another attempt may come back after days. So the identity of a retry is
 * remembered like an id, and so is that of a first attempt which arrives after its call has ended.
 */
export function identityOf (
  { once, partition, retryUntil, isRetry }: Increment,
  origin: ClaimOrigin
): Identity {
  const { writer, sequence } = origin
  if (partition !== undefined) return { identity: 'position', writer: partition, sequence }
  if (once === true || isRetry === true) return { identity: 'id', writer, sequence }
  if (retryUntil === undefined) return NO_IDENTITY
  return { identity: isLate(retryUntil, origin) ? 'id' : 'retry', writer, sequence }
}

/** Whether another attempt may have been compacted by now. */
function isLate (retryUntil: number, { now, limits }: ClaimOrigin): boolean {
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
  claims: ReadonlyArray<AggregateClaim | ExpiryClaim>,
  now: number
): number | undefined {
  let all: number | undefined
  for (const claim of claims) {
    if (claim.kind === 'expiry') continue
    const value = valueAt(claim, now)
    if (value !== undefined) all = combine(claim.kind, all, value)
  }
  return all
}

function isMute (claim: AggregateClaim | ExpiryClaim): boolean {
  return claim.kind === 'expiry' || claim.value === undefined
}

/** [form, rows, keepUntil], and of a summary also [incarnation, from, to, revision] */
function encode ({ form, rows, keepUntil, covers }: AggregateClaim): ClaimRest {
  return [
    FORMS.indexOf(form),
    new Uint8Array(Buffer.from(rows, 'latin1')),
    keepUntil,
    ...covers === undefined ? [] : [covers.of, covers.from, covers.to, covers.revision]
  ]
}

function decode<K extends AggregateName> (
  kind: K,
  tuple: ClaimTuple,
  dot: Dot
): AggregateClaim<K> | null {
  const [code, field, epoch, formNumber, bytes, keepUntil, ...range] = tuple
  if (code <= RELEASED.once) return decodeReleased(kind, tuple, dot)
  const form = isCount(formNumber) ? FORMS[formNumber] : undefined
  const covers = form === 'summary' ? coveredIn(range) : undefined
  if (form === undefined || !(bytes instanceof Uint8Array) || !isCount(keepUntil)) return null
  if (covers === null || (covers === undefined && range.length > 0)) return null
  const rows = rowsIn(bytes)
  if (rows.length === 0 || !rows.every(row => fits(row, form, covers))) return null
  const head = { kind, field, form, of: dot.of, clock: dot.clock, covers, keepUntil }
  const claim = aggregateOf(head, rows, bufferOf(bytes).toString('latin1'))
  return claim.epoch === epoch && Number.isFinite(claim.value ?? 0) ? claim : null
}

function coveredIn (range: readonly unknown[]): Covered | null {
  const [of, from, to, revision] = range
  return range.length === 4 && isCount(of) && of > 0 && isCount(from) && isCount(to) &&
      isCount(revision) && from <= to
    ? { of, from, to, revision }
    : null
}

/** None if the bytes are malformed. */
function rowsIn (bytes: Uint8Array): OperationRow[] {
  try {
    return readRows(bytes)
  } catch (error) {
    if (error instanceof RangeError) return []
    throw error
  }
}

function fits (row: OperationRow, form: AggregateClaim['form'], covers?: Covered): boolean {
  if (covers === undefined) return row.first === row.last && (form === 'batch' || row.isEnded)
  return row.identity === 'none' && !row.isEnded &&
    (covers.from === 0 || (covers.from <= row.clock && row.clock < covers.to))
}

/**
 * Schema 10 knew no dates of operations. Each becomes one that is dated at its epoch, so the same
 * resets end it as before. The total of an incarnation becomes a summary.
 */
function decodeReleased<K extends AggregateName> (
  kind: K,
  [code, field, epoch, value, ...rest]: ClaimTuple,
  { of, clock }: Dot
): AggregateClaim<K> | null {
  if (!isNumber(value)) return null
  const [head, row] = [{ ...headOf(kind, field, of), clock }, plainRow(epoch, value)]
  if (code === RELEASED.total) {
    const [to] = rest
    if (rest.length !== 1 || !isCount(to)) return null
    const covers = { of, from: 0, to, revision: clock }
    return aggregateOf({ ...head, form: 'summary', covers }, [row])
  }
  if (code !== RELEASED.once) {
    const summary = { ...head, form: 'summary', covers: WITHOUT_OPERATIONS } as const
    return rest.length === 0 ? aggregateOf(summary, [row]) : null
  }
  const [writer, sequence, at] = rest
  return rest.length === 3 && isIncarnation(writer) && isCount(sequence) && isCount(at)
    ? aggregateOf(head, [{ ...row, identity: 'id', writer, sequence }])
    : null
}
