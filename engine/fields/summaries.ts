/**
 * Compacts the operations that one incarnation took on one field (SPEC E32).
 *
 *   batch --all replicas have it--> rows of a summary --no delete can fall between--> one span
 *
 * Identities leave with the first step. A row stays separate while a delete that is dated just
 * before or after it may still arrive, or until it expires. Summaries of similar size are merged,
 * so a row is rewritten O(log n) times.
 */
import type { Limits } from '../limits.js'
import { aggregateOf, combine, headOf, idsOf, rowsOf, type AggregateClaim,
  type Covered } from './aggregate-claims.js'
import { isRemembered, MAX_ROW_BYTES, plainRow, type OperationRow } from './operation-rows.js'

/** Version-times, and lengths in their unit. */
export interface CompactionTimes {
  readonly now: number
  /** How long an operation with an event time stays separate after it has arrived. */
  readonly replayWindow: number
  /** The same for the others. */
  readonly minAge: number
  /**
   * The calls that ended up to this time may have been retried on a node that was given up since,
   * and may still return. Their identities are remembered like ids. Default: none.
   */
  readonly inDoubtUntil?: number
}

/** Claims that become one summary. */
export interface Group {
  readonly claims: AggregateClaim[]
  readonly from: number
  to: number
  /** No more rows remain in its summary. */
  rows: number
}

interface BatchChecks {
  /** Whether every replica has the batch, and no retry of it is under way. */
  readonly isReady: (batch: AggregateClaim) => boolean
  /** Whether it is to be compacted even by itself. */
  readonly isUrgent: (batch: AggregateClaim) => boolean
}

/** So many rows are rewritten with any new ones. */
const SMALL_ROWS = 64
/** A claim with its entry takes about as much memory as so many rows. */
const ROWS_PER_CLAIM = 32
/** Of an entry, for its key and the head of its claim. */
const HEAD_BYTES = 1024

/** The batches or the summary that a claim stands for. */
export function coveredBy ({ covers, of, clock }: AggregateClaim): Covered {
  return covers ?? { of, from: clock, to: clock + 1, revision: 0 }
}

/**
 * The groups that are worth a summary. Each summary is a change for consumers, so a few claims stay
 * as they are.
 * @param claims all batches and summaries of one incarnation and field
 */
export function groupsToCompact (
  claims: readonly AggregateClaim[],
  { isReady, isUrgent }: BatchChecks,
  { now }: CompactionTimes,
  limits: Limits
): Group[] {
  const { maxRowsPerSummary, maxEntryBytes, maxClaimsPerEntry } = limits
  const most = Math.min(maxRowsPerSummary, (maxEntryBytes - HEAD_BYTES) / MAX_ROW_BYTES)
  const groups: Group[] = []
  let isAllDue = true
  for (let group of inseparable(claims)) {
    if (!group.claims.every(claim => claim.form === 'summary' || isReady(claim))) break
    // The leading summaries that are due become one span, however many rows they have.
    isAllDue &&= group.claims.every(claim => isDue(claim, now)) &&
      (groups[0]?.claims.length ?? 0) < most
    if (isAllDue) group.rows = groups.length === 0 ? 1 : 0
    for (let last = groups.at(-1); last !== undefined; last = groups.at(-1)) {
      if (last.rows + group.rows > most || last.rows > Math.max(SMALL_ROWS, group.rows * 2)) break
      for (const claim of group.claims) last.claims.push(claim)
      last.to = group.to
      last.rows += group.rows
      group = groups.pop() as Group
    }
    groups.push(group)
  }
  return groups.map((group, i) => i === 0 ? { ...group, from: 0 } : group).filter((group, i) => {
    const shrinking = group.claims.filter(claim =>
      claim.form === 'batch' || (group.from === 0 && isDue(claim, now))
    )
    // A batch between summaries would keep those behind it from becoming a span.
    const isBetween = i < groups.length - 1 && shrinking.some(({ form }) => form === 'batch')
    return group.rows <= Math.max(most, maxClaimsPerEntry) &&
      (isBetween || shrinking.some(isUrgent) ||
        isWorthIt(group.claims.length, rowsIn(shrinking), limits))
  })
}

/** @param rows of those claims that compacting would shrink */
export function isWorthIt (claims: number, rows: number, { minClaimsToCompact }: Limits): boolean {
  return claims + Math.max(0, rows - 1) / ROWS_PER_CLAIM >= minClaimsToCompact
}

/** Whether it is a summary of which no row has to stay separate. */
function isDue ({ form, keepUntil, nextExpiry }: AggregateClaim, now: number): boolean {
  return form === 'summary' && keepUntil <= now && nextExpiry === Infinity
}

function rowsIn (claims: readonly AggregateClaim[]): number {
  return claims.reduce((sum, { count }) => sum + count, 0)
}

/** In the order of their clocks. Summaries that two nodes made at once may overlap. */
function inseparable (claims: readonly AggregateClaim[]): Group[] {
  const groups: Group[] = []
  const sorted = claims.map(claim => ({ claim, ...coveredBy(claim) }))
    .sort((a, b) => a.from - b.from)
  for (const { claim, from, to } of sorted) {
    const last = groups.at(-1)
    if (last === undefined || (last.to <= from && from > 0)) {
      groups.push({ claims: [claim], from, to, rows: claim.count })
      continue
    }
    last.claims.push(claim)
    last.to = Math.max(last.to, to)
    last.rows += claim.count
  }
  return groups
}

/**
 * The claims that take the place of a group: its summary and its identities, each if it has rows.
 * @param incarnation of the replica that logs them
 */
export function summarize (
  { claims, from, to }: Omit<Group, 'rows'>,
  incarnation: number,
  times: CompactionTimes
): AggregateClaim[] {
  const [first] = claims as [AggregateClaim]
  const { kind, field } = first
  const remembered: OperationRow[] = []
  let kept: Array<{ row: OperationRow, until: number }> = []
  for (const claim of claims) {
    const { epoch, last, value = 0, covers } = claim
    const isInDoubt = claim.keepUntil <= (times.inDoubtUntil ?? -1)
    const isOneSpan = from === 0 && covers?.from !== 0 && isDue(claim, times.now)
    for (const row of isOneSpan ? [{ ...plainRow(epoch, value), last }] : rowsOf(claim)) {
      if (isRemembered(row)) remembered.push(row)
      else if (isInDoubt && row.identity === 'retry') remembered.push({ ...row, identity: 'id' })
      if (row.isEnded) continue
      const clock = from === 0 ? 0 : claim.form === 'batch' ? claim.clock : row.clock
      kept.push({
        row: { ...row, identity: 'none', writer: 0, sequence: 0, clock },
        until: separateUntil(row, claim, times)
      })
    }
  }
  kept.sort((a, b) => a.row.clock - b.row.clock || a.row.last - b.row.last)
  if (kind !== 'counter' && from === 0) kept = withoutBeaten(kind, kept)
  const isInSpan = ({ until }: { until: number }): boolean => from === 0 && until <= times.now
  const separate = kept.filter(each => !isInSpan(each))
  const rows = [
    ...spanOf(kind, kept.filter(isInSpan).map(({ row }) => row)),
    ...withEqualDatesJoined(kind, separate.map(({ row }) => row))
  ]
  const revision = claims.reduce((most, it) => Math.max(most, it.covers?.revision ?? 0), 0) + 1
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
  { form, keepUntil }: AggregateClaim,
  { now, replayWindow, minAge }: CompactionTimes
): number {
  if (expires > 0) return Math.max(expires, now + 1)
  if (first < last) return 0
  if (!isEvent) return form === 'batch' ? last + minAge : Math.min(last + minAge, keepUntil)
  return form === 'batch' ? keepUntil + replayWindow : keepUntil
}

/** No reset can end a later operation and leave an earlier one. @param rows by their last date */
function withoutBeaten<T extends { row: OperationRow }> (kind: 'max' | 'min', rows: T[]): T[] {
  let best: number | undefined
  return rows.toReversed().filter(({ row: { value } }) => {
    const before = best
    return (best = combine(kind, best, value)) !== before
  }).toReversed()
}

function spanOf (kind: AggregateClaim['kind'], rows: readonly OperationRow[]): OperationRow[] {
  const [first, ...others] = rows
  if (first === undefined) return []
  return [others.reduce((span, row) => ({
    ...span,
    first: Math.min(span.first, row.first),
    last: Math.max(span.last, row.last),
    value: combine(kind, span.value, row.value)
  }), { ...plainRow(first.first, first.value), last: first.last })]
}

function withEqualDatesJoined (
  kind: AggregateClaim['kind'],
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
