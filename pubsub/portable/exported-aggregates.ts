/**
 * Counters, maxima and minima in an export. Dots mean nothing in another cache, so all operations
 * travel as summaries, which name their incarnation themselves. Two exports of one cache therefore
 * merge there as its replicas do.
 */
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { DEFAULT_REPLAY_WINDOW_MS } from '../../engine/timing.js'
import * as v from '../../engine/checks/schema.js'
import { aggregateOf, headOf, IMPORTED, isImported, type AggregateClaim,
  type AggregateName } from '../../engine/fields/aggregate-claims.js'
import type { Claim } from '../../engine/fields/kinds.js'
import { plainRow, readRows } from '../../engine/fields/operation-rows.js'
import { coveredBy, summarize, type CompactionTimes } from '../../engine/fields/summaries.js'

export interface ExportedAggregate {
  /** 'ids' has the identities of increments that were compacted or deleted. */
  readonly kind: AggregateName | 'ids'
  /** Of the whole field, which may have several claims. */
  readonly value: number
  /** Opaque, like `summary`. Without them, the claim is one operation of `value`. */
  readonly operations?: Uint8Array
  readonly summary?: readonly [of: number, from: number, to: number, revision: number, keep: number]
}

type Exported = ExportedAggregate & { readonly field: string, readonly epoch: number }

export const AggregateShape = v.strictObject({
  kind: v.picklist(['counter', 'max', 'min', 'ids']),
  field: v.string(),
  epoch: v.count,
  value: v.number(),
  operations: v.optional(v.bytes),
  summary: v.optional(v.tuple([v.count, v.count, v.count, v.count, v.count]))
})

/** The settings of the other cache are not known, so the operations get the default window. */
const NO_COMPACTION: CompactionTimes = {
  now: 0,
  replayWindow: DEFAULT_REPLAY_WINDOW_MS * VERSION_UNITS_PER_MS,
  minAge: 0
}

/** @param value of the whole field */
export function exportedAggregates (claim: AggregateClaim, value: number): Exported[] {
  const parts = claim.form === 'batch'
    ? summarize({ claims: [claim], ...coveredBy(claim) }, claim.of, NO_COMPACTION)
    : [claim]
  return parts.map(part => {
    const { kind, field, epoch, rows, covers, keepUntil } = part
    const head = { field, epoch, value, operations: new Uint8Array(Buffer.from(rows, 'latin1')) }
    if (covers === undefined) return { kind: 'ids', ...head }
    const { of, from, to, revision } = covers
    const summary = [isImported(part) ? of : IMPORTED + of, from, to, revision, keepUntil] as const
    return { kind, ...head, summary }
  })
}

/**
 * @param version of its entry
 * @throws RangeError if its operations are malformed
 */
export function importedAggregate (given: Exported, version: number): Claim {
  const { kind, field, epoch, value, operations, summary } = given
  const rows = operations === undefined
    ? [plainRow(Math.max(epoch, version), value)]
    : readRows(operations)
  if (kind === 'ids') return aggregateOf({ ...headOf('counter', field, 1), form: 'ids' }, rows)
  // A mere sum always gets the same range, so that several imports count once.
  const [of, from, to, revision, keepUntil] = summary ?? [0, 0, 0, 0, 0]
  const covers = { of: Math.max(IMPORTED, of), from, to, revision }
  return aggregateOf(
    { ...headOf(kind, field, 1, keepUntil), form: 'summary', covers },
    rows
  ) as Claim
}

/** Whether the counter came from exports that had its operations, so that more of them merge. */
export function isMergeable (claim: AggregateClaim): boolean {
  return claim.form === 'ids' || (isImported(claim) && claim.covers?.of !== IMPORTED)
}
