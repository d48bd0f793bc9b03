/**
 * The state of a counter, maximum or minimum is a set of dated operations, in claims of rows:
 *
 *   batch     the operations that a replica took between two flushes
 *   summary   stands for the batches of one incarnation in a range of its clock (summaries.ts)
 *   ids       the identities of summarized increments. It shows nothing, so it is purged like a
 *             tombstone, and the identities move to the archive on disk
 *
 * A claim loses rows as an entry loses fields: each replica removes them by itself, when the claim
 * meets a reset, an expiry, a summary or another copy of an increment.
 *
 *   invariants   which rows are left depends only on the set of entries admitted
 *                no two rows of a counter have the same identity
 *                only a summary from clock 0 has spans, so summaries that overlap can be cut apart
 */
import { contestBest } from './deciding.js'
import type { DottedClaim } from './kind.js'
import { hashOfIdentity, isRemembered, isSameIdentity, packRows, unpackRows, type Identity,
  type OperationRow } from './operation-rows.js'

export type AggregateName = 'counter' | 'max' | 'min'

export const FORMS = ['batch', 'summary', 'ids'] as const

/** The batches that an incarnation logged from clock `from` up to, and not including, `to`. */
export interface Covered {
  readonly of: number
  readonly from: number
  readonly to: number
  /** Greater than that of each summary that this one was made from. */
  readonly revision: number
}

/** The parts of a claim that do not follow from its rows. */
export interface AggregateHead<K extends AggregateName = AggregateName> {
  readonly kind: K
  readonly field: string
  readonly form: typeof FORMS[number]
  of: number
  clock: number
  /** Only of a summary. */
  readonly covers: Covered | undefined
  /** A version-time. Until then it is not compacted (batch), or would not shrink (summary). */
  readonly keepUntil: number
}

export interface AggregateClaim<K extends AggregateName = AggregateName>
  extends AggregateHead<K>, DottedClaim
{
  readonly kind: K
  /** A reset of a greater version ends a row. 0 if all rows have ended. */
  readonly epoch: number
  readonly rows: string
  readonly count: number
  /** Of the rows that have not ended; undefined for none. */
  readonly value: number | undefined
  /** The date of their latest operation. */
  readonly last: number
  /** When the first of them expires; Infinity for never. */
  readonly nextExpiry: number
  /** How many rows have an identity, and a filter of 30 bits over these. */
  readonly identities: number
  readonly identityBits: number
  /** The hash of the last of these, so that a single row need not be unpacked for it. */
  readonly lastHash: number
}

/** Ends the increments that expire up to its epoch, so that consumers hear of it. */
export interface ExpiryClaim {
  readonly kind: 'expiry'
  readonly field: string
  readonly epoch: number
}

export function combine (kind: AggregateName, a: number | undefined, b: number): number {
  if (a === undefined) return b
  return kind === 'counter' ? a + b : kind === 'max' ? Math.max(a, b) : Math.min(a, b)
}

export function isAggregate (claim: { readonly kind: string }): claim is AggregateClaim {
  return claim.kind === 'counter' || claim.kind === 'max' || claim.kind === 'min'
}

/** An import adds this to the incarnations that summaries name, which sets them apart. */
export const IMPORTED = 2 ** 32

/** For a value that came without its operations: from schema 10, or from an export of it. */
export const WITHOUT_OPERATIONS: Covered = { of: IMPORTED, from: 0, to: 0, revision: 0 }

export function isImported ({ covers }: AggregateClaim): boolean {
  return covers !== undefined && covers.of >= IMPORTED
}

export function aggregateOf<K extends AggregateName> (
  { kind, field, form, of, clock, covers, keepUntil }: AggregateHead<K>,
  unpacked: readonly OperationRow[],
  rows = packRows(unpacked)
): AggregateClaim<K> {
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

/** The claim that remembers these identities. It gets its dot when it is logged. */
export function idsOf (
  field: string,
  incarnation: number,
  rows: readonly Identity[]
): AggregateClaim<'counter'> {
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

/** Of a batch that is about to be buffered. */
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

export function rowsOf ({ rows }: AggregateClaim): OperationRow[] {
  return unpackRows(rows)
}

export function findRow (claim: AggregateClaim, identity: Identity): OperationRow | undefined {
  if ((claim.identityBits & bitOf(hashOfIdentity(identity))) === 0) return undefined
  return rowsOf(claim).find(row => isSameIdentity(row, identity))
}

/** Two claims of one entry, field and form as one. The rows of `a` are not unpacked. */
export function joined (a: AggregateClaim, b: AggregateClaim): AggregateClaim {
  let { value } = a
  // Row by row, as a decoder adds them: the sum of fractions depends on the order.
  if (b.count === 1) value = b.value === undefined ? value : combine(a.kind, value, b.value)
  else for (const row of rowsOf(b)) if (!row.isEnded) value = combine(a.kind, value, row.value)
  const bothShow = a.value !== undefined && b.value !== undefined
  return {
    kind: a.kind,
    field: a.field,
    form: a.form,
    of: a.of,
    clock: a.clock,
    covers: undefined,
    keepUntil: Math.max(a.keepUntil, b.keepUntil),
    epoch: bothShow ? Math.min(a.epoch, b.epoch) : a.epoch + b.epoch,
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

/** @param now the version-time by which increments expire. With 0 none does */
export function valueAt (claim: AggregateClaim, now: number): number | undefined {
  if (claim.nextExpiry > now) return claim.value
  let value: number | undefined
  for (const row of rowsOf(claim)) {
    if (!row.isEnded && !hasExpired(row, now)) value = combine(claim.kind, value, row.value)
  }
  return value
}

export function hasExpired ({ expires }: OperationRow, now: number): boolean {
  return expires > 0 && expires <= now
}

/** A span of which a reset of this version could end only a part. */
export function spanAround (claim: AggregateClaim, version: number): OperationRow | undefined {
  if (claim.covers?.from !== 0 || claim.last < version) return undefined
  return rowsOf(claim).find(({ first, last }) => first < version && version <= last)
}

/**
 * The functions below give what is left of a claim: the same object if it loses nothing, and
 * undefined if it loses all.
 */
type Rest = AggregateClaim | undefined

export function afterReset (claim: AggregateClaim, version: number): Rest {
  if (claim.value === undefined || claim.epoch >= version) return claim
  return changed(claim, row => row.last < version ? ended(row) : row)
}

export function afterExpiry (claim: AggregateClaim, until: number): Rest {
  if (claim.nextExpiry > until) return claim
  return changed(claim, row => hasExpired(row, until) ? ended(row) : row)
}

/** @param isLater whether the entry of `claim` is later than that of `other` */
export function afterMeeting (
  claim: AggregateClaim,
  other: AggregateClaim,
  isLater: boolean
): Rest {
  if (isUndatedExtreme(claim) && isUndatedExtreme(other)) {
    const lead = (claim.value as number) - (other.value as number)
    const better = claim.kind === 'max' ? lead : -lead
    return contestBest(better, claim.epoch - other.epoch, isLater) < 0 ? undefined : claim
  }
  if (other.covers !== undefined) return afterSummary(claim, other.covers, isLater)
  if (claim.form === 'summary') return claim
  if (claim.of === other.of && claim.clock === other.clock && claim.form === other.form) {
    // One is a copy that writer compaction made, unless they are about to be joined.
    if (claim.clock !== Infinity) return isLater ? claim : undefined
  }
  if ((claim.identityBits & other.identityBits) === 0) return claim
  const theirs = Map.groupBy(rowsOf(other), ({ sequence }) => sequence)
  // Of the copies of an increment the earliest counts, so a delete that ends one ends all. Next
  // comes one that is remembered: a replica that is away may have only the other.
  const wins = (row: OperationRow, copy: OperationRow): boolean =>
    (Number(claim.form === 'ids') - Number(other.form === 'ids') || copy.first - row.first ||
      Number(isRemembered(row)) - Number(isRemembered(copy)) ||
      claim.of - other.of || (claim.clock === other.clock ? 0 : claim.clock - other.clock) ||
      (isLater ? 1 : -1)) > 0
  return changed(claim, row => {
    const copy = theirs.get(row.sequence)?.find(each => isSameIdentity(each, row))
    return copy === undefined || wins(row, copy) ? row : undefined
  })
}

/** These take each other's place as they did in schema 10, or migrated replicas would differ. */
function isUndatedExtreme ({ kind, covers }: AggregateClaim): boolean {
  return kind !== 'counter' && covers?.of === IMPORTED && covers.revision === 0
}

function afterSummary (claim: AggregateClaim, theirs: Covered, isLater: boolean): Rest {
  const { covers: own } = claim
  const isCovered = (clock: number): boolean => theirs.from <= clock && clock < theirs.to
  if (own === undefined) {
    const isSummarized = claim.form === 'batch' && claim.of === theirs.of && isCovered(claim.clock)
    return isSummarized ? undefined : claim
  }
  if (own.of !== theirs.of) return claim
  const reachOf = ({ from, to }: Covered): number => from === 0 ? to : -1
  const lead = reachOf(own) - reachOf(theirs) || own.revision - theirs.revision
  if (lead > 0 || (lead === 0 && isLater)) return claim
  if (theirs.from <= own.from && own.to <= theirs.to) return undefined
  if (own.to <= theirs.from || theirs.to <= own.from) return claim
  return changed(claim, row => isCovered(row.clock) ? undefined : row)
}

/** @param other the same claim, as another replica or another copy of its entry has it */
export function within (claim: AggregateClaim, other: AggregateClaim): Rest {
  if (claim.rows === other.rows) return claim
  const nameOf = (
    { identity, writer, sequence, first, last, value, expires, clock }: OperationRow
  ) => (identity === 'none' ? [first, last, value, expires, clock] : [writer, sequence]).join()
  const theirs = new Map(rowsOf(other).map(row => [nameOf(row), row]))
  return changed(claim, row => {
    const same = theirs.get(nameOf(row))
    return same?.isEnded === true ? ended(row) : same && row
  })
}

function ended (row: OperationRow): OperationRow | undefined {
  if (row.isEnded) return row
  return isRemembered(row) ? { ...row, value: 0, expires: 0, isEnded: true } : undefined
}

function changed (
  claim: AggregateClaim,
  change: (row: OperationRow) => OperationRow | undefined
): Rest {
  const left: OperationRow[] = []
  let isSame = true
  for (const row of rowsOf(claim)) {
    const rest = change(row)
    if (rest !== undefined) left.push(rest)
    isSame &&= rest === row
  }
  return isSame ? claim : left.length === 0 ? undefined : aggregateOf(claim, left)
}
