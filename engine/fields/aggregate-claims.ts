/**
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
import { decideWinner } from './deciding.js'
import type { DottedFieldState } from './kind.js'
import { hashOfIdentity, isRemembered, isSameIdentity, packRows, unpackRows, type Identity,
  type OperationRow } from './operation-rows.js'

export type AggregateName = 'counter' | 'max' | 'min'

export const FORMS = ['batch', 'summary', 'ids'] as const

/** The batches that an incarnation logged from clock `from` up to, and not including, `to`. */
export interface CoveredRange {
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
export interface ExpiryState {
  readonly kind: 'expiry'
  readonly field: string
  readonly epoch: number
}

export function combine (kind: AggregateName, a: number | undefined, b: number): number {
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

export function findRow (fieldState: AggregateState, identity: Identity): OperationRow | undefined {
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
export function valueAt (fieldState: AggregateState, now: number): number | undefined {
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

export function afterExpiry (fieldState: AggregateState, until: number): Remainder {
  if (fieldState.nextExpiry > until) return fieldState
  return mapRows(fieldState, row => hasExpired(row, until) ? endedRow(row) : row)
}

/** @param isLater whether the entry of `fieldState` is later than that of `other` */
export function afterMerge (
  fieldState: AggregateState,
  other: AggregateState,
  isLater: boolean
): Remainder {
  if (isLegacyExtreme(fieldState) && isLegacyExtreme(other)) {
    const lead = (fieldState.value as number) - (other.value as number)
    const better = fieldState.kind === 'max' ? lead : -lead
    return decideWinner(better, fieldState.epoch - other.epoch, isLater) < 0 ? undefined : fieldState
  }
  if (other.covers !== undefined) return afterSummary(fieldState, other.covers, isLater)
  if (fieldState.form === 'summary') return fieldState
  if (fieldState.of === other.of && fieldState.clock === other.clock && fieldState.form === other.form) {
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
      fieldState.of - other.of || (fieldState.clock === other.clock ? 0 : fieldState.clock - other.clock) ||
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

function afterSummary (fieldState: AggregateState, theirs: CoveredRange, isLater: boolean): Remainder {
  const { covers: own } = fieldState
  const isCovered = (clock: number): boolean => theirs.from <= clock && clock < theirs.to
  if (own === undefined) {
    const isSummarized = fieldState.form === 'batch' && fieldState.of === theirs.of && isCovered(fieldState.clock)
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
