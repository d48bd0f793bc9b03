/**
 * Compaction of the operations that one incarnation accepted on one field (SPEC E32).
 *
 *   batch --all replicas have it--> rows of a summary --no delete can fall between--> one span
 *
 * The first step strips the identities. A row stays separate while a delete with a timestamp just
 * before or after it may still arrive, or until it expires. Summaries of similar size are merged,
 * so a row is rewritten O(log n) times.
 */
import type { Limits } from '../limits.js'
import { aggregateOf, combine, headOf, idsOf, rowsOf, type AggregateState,
  type CoveredRange } from './aggregate-claims.js'
import { isRemembered, MAX_ROW_BYTES, plainRow, type OperationRow } from './operation-rows.js'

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
    if (!group.fieldStates.every(fieldState => fieldState.form === 'summary' || isReady(fieldState))) break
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
export function isWorthCompacting (fieldStates: number, rows: number, { minClaimsToCompact }: Limits): boolean {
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
