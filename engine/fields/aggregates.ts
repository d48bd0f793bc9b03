/**
 * The field kinds counter, maximum and minimum: their state, their merge rules, their encoding and
 * their compaction. They differ only in how the values of their operations combine, and in that an
 * increment has an identity, so that it counts once.
 */
import { bufferOf } from '../base/bytes.js'
import { VERSION_UNITS_PER_MS } from '../base/hlc.js'
import { isCount, isIncarnation, isNumber } from '../checks/decoded-values.js'
import { LimitError, MillpondError } from '../errors.js'
import type { Limits } from '../limits.js'
import { copyCounts, decideWinner, numberOf, type Dot, type DottedFieldState,
  type FieldKindDefinition, type FieldStateRest, type FieldStateTuple,
  type OperationOrigin } from './kind.js'
import { hashOfIdentity, isRemembered, isSameIdentity, MAX_ROW_BYTES, packRows, plainRow, readRows,
  unpackRows, type Identity, type OperationRow } from './operation-rows.js'

/*
 * The state of a counter, maximum or minimum is a set of timestamped operations. They are stored as
 * rows in field states of three forms:
 *
 *   batch     the operations that a replica accepted between two flushes
 *   summary   replaces the batches of one incarnation within a range of its clock
 *   ids       the identities of summarized increments. It has no value, so it is purged like a
 *             tombstone, and the identities move to the archive on disk
 *
 * A field state loses rows as an entry loses fields. Each replica removes them on its own, when it
 * merges the state with a field clear, an expiry, a summary or a duplicate of an increment.
 *
 * Invariants:
 * - The remaining rows depend only on the set of admitted entries.
 * - No two rows of a counter have the same identity.
 * - Only a summary that starts at clock 0 has spans (rows that combine several operations), so
 *   overlapping summaries can be separated.
 */

export type AggregateName = 'counter' | 'max' | 'min'

const FORMS = ['batch', 'summary', 'ids'] as const

/** The batches that an incarnation logged from clock `from` up to, and not including, `to`. */
interface CoveredRange {
  readonly of: number
  readonly from: number
  readonly to: number
  /** Greater than that of each summary that this one was made from. */
  readonly revision: number
}

/** The properties of a field state that cannot be derived from its rows. */
export interface AggregateHead<K extends AggregateName = AggregateName> {
  readonly kind: K
  readonly field: string
  readonly form: typeof FORMS[number]
  of: number
  clock: number
  /** Only a summary has this. */
  readonly covers: CoveredRange | undefined
  /** Before this time, a batch is not compacted, and compacting a summary would not shrink it. */
  readonly keepUntil: number
}

export interface AggregateState<K extends AggregateName = AggregateName>
  extends AggregateHead<K>, DottedFieldState
{
  readonly kind: K
  /** A field clear with a greater version ends at least one row. 0 if all rows have ended. */
  readonly epoch: number
  readonly rows: string
  readonly count: number
  /** The combined value of the rows that have not ended, or undefined if there are none. */
  readonly value: number | undefined
  /** The timestamp of the latest operation in those rows. */
  readonly last: number
  /** The earliest expiry among those rows, or Infinity. */
  readonly nextExpiry: number
  /** The number of rows with an identity. `identityBits` is a 30-bit Bloom filter of them. */
  readonly identities: number
  readonly identityBits: number
  /** The hash of the last identity, so that a single row need not be unpacked to get it. */
  readonly lastHash: number
}

/**
 * Ends the increments that expire up to its epoch, so that consumers see the expiry as a change.
 */
interface ExpiryState {
  readonly kind: 'expiry'
  readonly field: string
  readonly epoch: number
}

function combine (kind: AggregateName, a: number | undefined, b: number): number {
  if (a === undefined) return b
  return kind === 'counter' ? a + b : kind === 'max' ? Math.max(a, b) : Math.min(a, b)
}

export function isAggregate (fieldState: { readonly kind: string }): fieldState is AggregateState {
  return fieldState.kind === 'counter' || fieldState.kind === 'max' || fieldState.kind === 'min'
}

/** An import adds this offset to the incarnation ids in summaries, to keep them apart. */
export const IMPORTED = 2 ** 32

/** The range of a value that came without its operations, from schema 10 or an export of it. */
export const WITHOUT_OPERATIONS: CoveredRange = { of: IMPORTED, from: 0, to: 0, revision: 0 }

export function isImported ({ covers }: AggregateState): boolean {
  return covers !== undefined && covers.of >= IMPORTED
}

export function aggregateOf<K extends AggregateName> (
  { kind, field, form, of, clock, covers, keepUntil }: AggregateHead<K>,
  unpacked: readonly OperationRow[],
  rows = packRows(unpacked)
): AggregateState<K> {
  let value: number | undefined
  let epoch = Infinity
  let last = 0
  let nextExpiry = Infinity
  let identities = 0
  let identityBits = 0
  let lastHash = 0
  for (const row of unpacked) {
    if (row.identity !== 'none') {
      identities++
      identityBits |= bitOf(lastHash = hashOfIdentity(row))
    }
    if (row.isEnded) continue
    value = combine(kind, value, row.value)
    epoch = Math.min(epoch, row.last)
    last = Math.max(last, row.last)
    if (row.expires > 0) nextExpiry = Math.min(nextExpiry, row.expires)
  }
  return {
    kind,
    field,
    form,
    of,
    clock,
    covers,
    keepUntil,
    epoch: value === undefined ? 0 : epoch,
    rows,
    count: unpacked.length,
    value,
    last,
    nextExpiry,
    identities,
    identityBits,
    lastHash
  }
}

/** Builds the field state that remembers these identities. It gets its dot when it is logged. */
export function idsOf (
  field: string,
  incarnation: number,
  rows: readonly Identity[]
): AggregateState<'counter'> {
  return aggregateOf(
    { ...headOf('counter', field, incarnation), form: 'ids' },
    rows.map(({ identity, writer, sequence }) => ({
      first: 0,
      last: 0,
      value: 0,
      expires: 0,
      isEvent: false,
      isEnded: true,
      clock: 0,
      identity,
      writer,
      sequence
    }))
  )
}

/** The head of a new batch that is about to enter the write buffer. */
export function headOf<K extends AggregateName> (
  kind: K,
  field: string,
  of: number,
  keepUntil = 0
): AggregateHead<K> {
  return { kind, field, form: 'batch', of, clock: Infinity, covers: undefined, keepUntil }
}

function bitOf (hash: number): number {
  return 1 << (hash >>> 8) % 30
}

export function rowsOf ({ rows }: AggregateState): OperationRow[] {
  return unpackRows(rows)
}

function findRow (fieldState: AggregateState, identity: Identity): OperationRow | undefined {
  if ((fieldState.identityBits & bitOf(hashOfIdentity(identity))) === 0) return undefined
  return rowsOf(fieldState).find(row => isSameIdentity(row, identity))
}

/** Concatenates two states of the same entry, field and form, without unpacking the rows of `a`. */
export function joinAggregates (a: AggregateState, b: AggregateState): AggregateState {
  let { value } = a
  // Add row by row, as a decoder does, because a floating-point sum depends on the order.
  if (b.count === 1) value = b.value === undefined ? value : combine(a.kind, value, b.value)
  else for (const row of rowsOf(b)) if (!row.isEnded) value = combine(a.kind, value, row.value)
  const bothHaveValues = a.value !== undefined && b.value !== undefined
  return {
    kind: a.kind,
    field: a.field,
    form: a.form,
    of: a.of,
    clock: a.clock,
    covers: undefined,
    keepUntil: Math.max(a.keepUntil, b.keepUntil),
    epoch: bothHaveValues ? Math.min(a.epoch, b.epoch) : a.epoch + b.epoch,
    rows: a.rows + b.rows,
    count: a.count + b.count,
    value,
    last: Math.max(a.last, b.last),
    nextExpiry: Math.min(a.nextExpiry, b.nextExpiry),
    identities: a.identities + b.identities,
    identityBits: a.identityBits | b.identityBits,
    lastHash: b.identities > 0 ? b.lastHash : a.lastHash
  }
}

/** @param now the time for deciding which increments have expired. With 0, none has */
function valueAt (fieldState: AggregateState, now: number): number | undefined {
  if (fieldState.nextExpiry > now) return fieldState.value
  let value: number | undefined
  for (const row of rowsOf(fieldState)) {
    if (!row.isEnded && !hasExpired(row, now)) value = combine(fieldState.kind, value, row.value)
  }
  return value
}

export function hasExpired ({ expires }: OperationRow, now: number): boolean {
  return expires > 0 && expires <= now
}

/** Finds a span that a field clear with this version would cut in two. */
export function spanAround (fieldState: AggregateState, version: number): OperationRow | undefined {
  if (fieldState.covers?.from !== 0 || fieldState.last < version) return undefined
  return rowsOf(fieldState).find(({ first, last }) => first < version && version <= last)
}

/**
 * What remains of a field state: the same object if it loses nothing, and undefined if it loses
 * everything.
 */
type Remainder = AggregateState | undefined

export function afterFieldClear (fieldState: AggregateState, version: number): Remainder {
  if (fieldState.value === undefined || fieldState.epoch >= version) return fieldState
  return mapRows(fieldState, row => row.last < version ? endedRow(row) : row)
}

function afterExpiry (fieldState: AggregateState, until: number): Remainder {
  if (fieldState.nextExpiry > until) return fieldState
  return mapRows(fieldState, row => hasExpired(row, until) ? endedRow(row) : row)
}

/** @param isLater whether the entry of `fieldState` is later than that of `other` */
function afterMerge (
  fieldState: AggregateState,
  other: AggregateState,
  isLater: boolean
): Remainder {
  if (isLegacyExtreme(fieldState) && isLegacyExtreme(other)) {
    const lead = (fieldState.value as number) - (other.value as number)
    const better = fieldState.kind === 'max' ? lead : -lead
    return decideWinner(better, fieldState.epoch - other.epoch, isLater) < 0
      ? undefined
      : fieldState
  }
  if (other.covers !== undefined) return afterSummary(fieldState, other.covers, isLater)
  if (fieldState.form === 'summary') return fieldState
  if (
    fieldState.of === other.of && fieldState.clock === other.clock && fieldState.form === other.form
  ) {
    // One is a copy made by writer compaction, unless both are pending and about to be joined.
    if (fieldState.clock !== Infinity) return isLater ? fieldState : undefined
  }
  if ((fieldState.identityBits & other.identityBits) === 0) return fieldState
  const theirs = Map.groupBy(rowsOf(other), ({ sequence }) => sequence)
  // Among duplicates of an increment the earliest wins, so a delete that ends one ends all. At
  // equal times, a remembered identity wins, because an absent replica may have only the other.
  const wins = (row: OperationRow, copy: OperationRow): boolean =>
    (Number(fieldState.form === 'ids') - Number(other.form === 'ids') || copy.first - row.first ||
      Number(isRemembered(row)) - Number(isRemembered(copy)) ||
      fieldState.of - other.of ||
      (fieldState.clock === other.clock ? 0 : fieldState.clock - other.clock) ||
      (isLater ? 1 : -1)) > 0
  return mapRows(fieldState, row => {
    const copy = theirs.get(row.sequence)?.find(each => isSameIdentity(each, row))
    return copy === undefined || wins(row, copy) ? row : undefined
  })
}

/** These states supersede each other as in schema 10. Otherwise migrated replicas would diverge. */
function isLegacyExtreme ({ kind, covers }: AggregateState): boolean {
  return kind !== 'counter' && covers?.of === IMPORTED && covers.revision === 0
}

function afterSummary (
  fieldState: AggregateState,
  theirs: CoveredRange,
  isLater: boolean
): Remainder {
  const { covers: own } = fieldState
  const isCovered = (clock: number): boolean => theirs.from <= clock && clock < theirs.to
  if (own === undefined) {
    const isSummarized = fieldState.form === 'batch' && fieldState.of === theirs.of &&
      isCovered(fieldState.clock)
    return isSummarized ? undefined : fieldState
  }
  if (own.of !== theirs.of) return fieldState
  const reachOf = ({ from, to }: CoveredRange): number => from === 0 ? to : -1
  const lead = reachOf(own) - reachOf(theirs) || own.revision - theirs.revision
  if (lead > 0 || (lead === 0 && isLater)) return fieldState
  if (theirs.from <= own.from && own.to <= theirs.to) return undefined
  if (own.to <= theirs.from || theirs.to <= own.from) return fieldState
  return mapRows(fieldState, row => isCovered(row.clock) ? undefined : row)
}

/**
 * Keeps only the rows that `other` has too, and ends those that have ended there.
 * @param other the same field state on another replica, or in another copy of its entry
 */
export function intersectAggregates (fieldState: AggregateState, other: AggregateState): Remainder {
  if (fieldState.rows === other.rows) return fieldState
  const nameOf = (
    { identity, writer, sequence, first, last, value, expires, clock }: OperationRow
  ) => (identity === 'none' ? [first, last, value, expires, clock] : [writer, sequence]).join()
  const theirs = new Map(rowsOf(other).map(row => [nameOf(row), row]))
  return mapRows(fieldState, row => {
    const same = theirs.get(nameOf(row))
    return same?.isEnded === true ? endedRow(row) : same && row
  })
}

function endedRow (row: OperationRow): OperationRow | undefined {
  if (row.isEnded) return row
  return isRemembered(row) ? { ...row, value: 0, expires: 0, isEnded: true } : undefined
}

function mapRows (
  fieldState: AggregateState,
  change: (row: OperationRow) => OperationRow | undefined
): Remainder {
  const left: OperationRow[] = []
  let isSame = true
  for (const row of rowsOf(fieldState)) {
    const rest = change(row)
    if (rest !== undefined) left.push(rest)
    isSame &&= rest === row
  }
  return isSame ? fieldState : left.length === 0 ? undefined : aggregateOf(fieldState, left)
}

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
  onlyHides,
  staysUntil: () => 0,
  isThere: (fieldStates: ReadonlyArray<AggregateState | ExpiryState>, now: number) =>
    fieldStates.some(fieldState =>
      fieldState.kind !== 'expiry' && valueAt(fieldState, now) !== undefined
    ),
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
      const needsCopy = origin.needsConfirming && fieldState.form === 'batch' &&
        fieldState.clock !== Infinity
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

function onlyHides (fieldState: AggregateState | ExpiryState): boolean {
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

/*
 * Compaction of the operations that one incarnation accepted on one field (SPEC E32).
 *
 *   batch --all replicas have it--> rows of a summary --no delete can fall between--> one span
 *
 * The first step strips the identities. A row stays separate while a delete with a timestamp just
 * before or after it may still arrive, or until it expires. Summaries of similar size are merged,
 * so a row is rewritten O(log n) times.
 */

/** All times and durations are in microseconds. */
export interface CompactionTimes {
  readonly now: number
  /** How long an operation with an event time stays separate after it has arrived. */
  readonly replayWindow: number
  /** How long an operation without an event time stays separate. */
  readonly minAge: number
  /**
   * Calls that ended up to this time may have been retried on a node that has since been given up,
   * but may still return. Their identities are remembered like ids. Default: none.
   */
  readonly inDoubtUntil?: number
}

/** Field states that become one summary. */
export interface CompactionGroup {
  readonly fieldStates: AggregateState[]
  readonly from: number
  to: number
  /** An upper bound on the number of rows in the summary. */
  rows: number
}

interface BatchChecks {
  /** Whether every replica has the batch, and no retry of it is under way. */
  readonly isReady: (batch: AggregateState) => boolean
  /** Whether the batch must be compacted even if it is the only one. */
  readonly isUrgent: (batch: AggregateState) => boolean
}

/** A summary with at most this many rows is merged with any new rows. */
const SMALL_ROWS = 64
/** A field state with its entry takes about as much memory as this many rows. */
const ROWS_PER_FIELD_STATE = 32
/** The space that is reserved in an entry for its key and the head of its field state. */
const HEAD_BYTES = 1024

/** The range of clocks that a batch or summary covers. */
export function coveredBy ({ covers, of, clock }: AggregateState): CoveredRange {
  return covers ?? { of, from: clock, to: clock + 1, revision: 0 }
}

/**
 * Selects the groups that are worth summarizing. Consumers see each summary as a change, so a small
 * number of states is left alone.
 * @param fieldStates all batches and summaries of one incarnation and field
 */
export function groupsToCompact (
  fieldStates: readonly AggregateState[],
  { isReady, isUrgent }: BatchChecks,
  { now }: CompactionTimes,
  limits: Limits
): CompactionGroup[] {
  const { maxRowsPerSummary, maxEntryBytes, maxClaimsPerEntry } = limits
  const most = Math.min(maxRowsPerSummary, (maxEntryBytes - HEAD_BYTES) / MAX_ROW_BYTES)
  const groups: CompactionGroup[] = []
  let isAllDue = true
  for (let group of groupOverlapping(fieldStates)) {
    if (
      !group.fieldStates.every(fieldState => fieldState.form === 'summary' || isReady(fieldState))
    ) break
    // The leading summaries that are due become one span, however many rows they have.
    isAllDue &&= group.fieldStates.every(fieldState => isDue(fieldState, now)) &&
      (groups[0]?.fieldStates.length ?? 0) < most
    if (isAllDue) group.rows = groups.length === 0 ? 1 : 0
    for (let last = groups.at(-1); last !== undefined; last = groups.at(-1)) {
      if (last.rows + group.rows > most || last.rows > Math.max(SMALL_ROWS, group.rows * 2)) break
      for (const fieldState of group.fieldStates) last.fieldStates.push(fieldState)
      last.to = group.to
      last.rows += group.rows
      group = groups.pop() as CompactionGroup
    }
    groups.push(group)
  }
  return groups.map((group, i) => i === 0 ? { ...group, from: 0 } : group).filter((group, i) => {
    const shrinking = group.fieldStates.filter(fieldState =>
      fieldState.form === 'batch' || (group.from === 0 && isDue(fieldState, now))
    )
    // A batch between summaries would keep the later ones from becoming a span.
    const isBetween = i < groups.length - 1 && shrinking.some(({ form }) => form === 'batch')
    return group.rows <= Math.max(most, maxClaimsPerEntry) &&
      (isBetween || shrinking.some(isUrgent) ||
        isWorthCompacting(group.fieldStates.length, countRows(shrinking), limits))
  })
}

/** @param rows the number of rows in the states that compaction would shrink */
export function isWorthCompacting (
  fieldStates: number,
  rows: number,
  { minClaimsToCompact }: Limits
): boolean {
  return fieldStates + Math.max(0, rows - 1) / ROWS_PER_FIELD_STATE >= minClaimsToCompact
}

/** Whether this is a summary in which no row has to stay separate. */
function isDue ({ form, keepUntil, nextExpiry }: AggregateState, now: number): boolean {
  return form === 'summary' && keepUntil <= now && nextExpiry === Infinity
}

function countRows (fieldStates: readonly AggregateState[]): number {
  return fieldStates.reduce((sum, { count }) => sum + count, 0)
}

/** Groups overlapping states, in clock order. Summaries made by two nodes at once may overlap. */
function groupOverlapping (fieldStates: readonly AggregateState[]): CompactionGroup[] {
  const groups: CompactionGroup[] = []
  const sorted = fieldStates.map(claim => ({ claim, ...coveredBy(claim) }))
    .sort((a, b) => a.from - b.from)
  for (const { claim, from, to } of sorted) {
    const last = groups.at(-1)
    if (last === undefined || (last.to <= from && from > 0)) {
      groups.push({ fieldStates: [claim], from, to, rows: claim.count })
      continue
    }
    last.fieldStates.push(claim)
    last.to = Math.max(last.to, to)
    last.rows += claim.count
  }
  return groups
}

/**
 * Returns the states that replace a group: its summary and its identities, unless they are empty.
 * @param incarnation the incarnation of the replica that logs them
 */
export function summarize (
  { fieldStates, from, to }: Omit<CompactionGroup, 'rows'>,
  incarnation: number,
  times: CompactionTimes
): AggregateState[] {
  const [first] = fieldStates as [AggregateState]
  const { kind, field } = first
  const remembered: OperationRow[] = []
  let kept: Array<{ row: OperationRow, until: number }> = []
  for (const fieldState of fieldStates) {
    const { epoch, last, value = 0, covers } = fieldState
    const isInDoubt = fieldState.keepUntil <= (times.inDoubtUntil ?? -1)
    const isOneSpan = from === 0 && covers?.from !== 0 && isDue(fieldState, times.now)
    for (const row of isOneSpan ? [{ ...plainRow(epoch, value), last }] : rowsOf(fieldState)) {
      if (isRemembered(row)) remembered.push(row)
      else if (isInDoubt && row.identity === 'retry') remembered.push({ ...row, identity: 'id' })
      if (row.isEnded) continue
      const clock = from === 0 ? 0 : fieldState.form === 'batch' ? fieldState.clock : row.clock
      kept.push({
        row: { ...row, identity: 'none', writer: 0, sequence: 0, clock },
        until: separateUntil(row, fieldState, times)
      })
    }
  }
  kept.sort((a, b) => a.row.clock - b.row.clock || a.row.last - b.row.last)
  if (kind !== 'counter' && from === 0) kept = withoutDominated(kind, kept)
  const isInSpan = ({ until }: { until: number }): boolean => from === 0 && until <= times.now
  const separate = kept.filter(each => !isInSpan(each))
  const rows = [
    ...spanOf(kind, kept.filter(isInSpan).map(({ row }) => row)),
    ...joinEqualTimestamps(kind, separate.map(({ row }) => row))
  ]
  const revision = fieldStates.reduce((most, it) => Math.max(most, it.covers?.revision ?? 0), 0) + 1
  const covers = { of: coveredBy(first).of, from, to, revision }
  const keepUntil = separate.reduce((latest, { until }) => Math.max(latest, until), 0)
  const head = { ...headOf(kind, field, incarnation, keepUntil), form: 'summary', covers } as const
  return [
    ...rows.length > 0 ? [aggregateOf(head, rows)] : [],
    ...remembered.length > 0 ? [idsOf(field, incarnation, remembered)] : []
  ]
}

function separateUntil (
  { first, last, expires, isEvent }: OperationRow,
  { form, keepUntil }: AggregateState,
  { now, replayWindow, minAge }: CompactionTimes
): number {
  if (expires > 0) return Math.max(expires, now + 1)
  if (first < last) return 0
  if (!isEvent) return form === 'batch' ? last + minAge : Math.min(last + minAge, keepUntil)
  return form === 'batch' ? keepUntil + replayWindow : keepUntil
}

/**
 * Drops the rows that a later row matches or beats. No field clear can end the later one and spare
 * them.
 * @param rows sorted by `last`
 */
function withoutDominated<T extends { row: OperationRow }> (kind: 'max' | 'min', rows: T[]): T[] {
  let best: number | undefined
  return rows.toReversed().filter(({ row: { value } }) => {
    const before = best
    return (best = combine(kind, best, value)) !== before
  }).toReversed()
}

function spanOf (kind: AggregateState['kind'], rows: readonly OperationRow[]): OperationRow[] {
  const [first, ...others] = rows
  if (first === undefined) return []
  return [others.reduce((span, row) => ({
    ...span,
    first: Math.min(span.first, row.first),
    last: Math.max(span.last, row.last),
    value: combine(kind, span.value, row.value)
  }), { ...plainRow(first.first, first.value), last: first.last })]
}

function joinEqualTimestamps (
  kind: AggregateState['kind'],
  rows: readonly OperationRow[]
): OperationRow[] {
  const left: OperationRow[] = []
  for (const row of rows) {
    const last = left.at(-1)
    const isEqual = last?.last === row.last && last.clock === row.clock &&
      last.expires === row.expires && last.isEvent === row.isEvent
    if (!isEqual) left.push(row)
    else left[left.length - 1] = { ...row, value: combine(kind, last.value, row.value) }
  }
  return left
}
