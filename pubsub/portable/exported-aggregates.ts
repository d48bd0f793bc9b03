/**
 * Counters, maxima and minima in an export. Dots mean nothing in another cache, so all operations
 * travel as summaries, and their identities beside them. A summary names its incarnation by a
 * number that follows from the whole field. So a second import of one export changes nothing.
 */
import { checksum32, hash32 } from '../../engine/base/hash.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import * as v from '../../engine/checks/schema.js'
import { aggregateOf, headOf, IMPORTED, WITHOUT_OPERATIONS, type AggregateClaim,
  type AggregateName } from '../../engine/fields/aggregate-claims.js'
import { valuesOf } from '../../engine/fields/claims.js'
import type { Claim } from '../../engine/fields/kinds.js'
import { plainRow, readRows } from '../../engine/fields/operation-rows.js'
import { coveredBy, summarize, type CompactionTimes } from '../../engine/fields/summaries.js'
import { DEFAULT_REPLAY_WINDOW_MS } from '../../engine/timing.js'

export interface ExportedAggregate {
  /** 'ids' has the identities of a counter's increments. */
  readonly kind: AggregateName | 'ids'
  /** Of the whole field, which may have many claims. */
  readonly value: number
  /** Opaque, like the next two. Without them, the claim is one operation of `value`. */
  readonly operations?: Uint8Array
  readonly fingerprint?: number
  readonly summary?: readonly [
    place: number,
    from: number,
    to: number,
    revision: number,
    keepUntil: number
  ]
}

type Exported = ExportedAggregate & { readonly field: string, readonly epoch: number }

/** More incarnations than a field ever has operations of. */
const PLACES = 2 ** 20

export const AggregateShape = v.strictObject({
  kind: v.picklist(['counter', 'max', 'min', 'ids']),
  field: v.string(),
  epoch: v.count,
  value: v.number(),
  operations: v.optional(v.bytes),
  fingerprint: v.optional(v.count),
  summary: v.optional(v.tuple([v.count, v.count, v.count, v.count, v.count]))
})

/** No operation is due at these times. The window of the target is not known here. */
const EXPORT_TIMES: CompactionTimes = {
  now: 0,
  replayWindow: DEFAULT_REPLAY_WINDOW_MS * VERSION_UNITS_PER_MS,
  minAge: 0
}

/** @param claims of one record. @returns what each of them becomes */
export function exportedAggregates (
  claims: readonly AggregateClaim[]
): Map<AggregateClaim, Exported[]> {
  const exported = new Map<AggregateClaim, Exported[]>()
  for (const [field, ofField] of Map.groupBy(claims, claim => claim.field)) {
    const value = Number(valuesOf(ofField).get(field)?.value ?? 0)
    const partsOf = new Map(ofField.map(claim => [
      claim,
      claim.form === 'batch'
        ? summarize({ claims: [claim], ...coveredBy(claim) }, claim.of, EXPORT_TIMES)
        : [claim]
    ]))
    const fingerprint = [...partsOf.values()].flat()
      .reduce((sum, part) => sum + checksum32(bytesOf(part)) >>> 0, 0)
    const places = new Map<number, number>()
    const exportedOf = (part: AggregateClaim): Exported => {
      const { kind, epoch, covers, keepUntil } = part
      const head = { field, epoch, value, operations: bytesOf(part), fingerprint }
      if (covers === undefined) return { kind: 'ids', ...head }
      const { of, from, to, revision } = covers
      const place = places.getOrInsert(of, places.size)
      return { kind, ...head, summary: [place, from, to, revision, keepUntil] }
    }
    for (const [claim, parts] of partsOf) {
      const { kind, epoch, covers, value: own = 0 } = claim
      const isUndated = kind !== 'counter' && covers?.revision === 0
      exported.set(claim, isUndated ? [{ kind, field, epoch, value: own }] : parts.map(exportedOf))
    }
  }
  return exported
}

function bytesOf ({ rows }: AggregateClaim): Uint8Array {
  return new Uint8Array(Buffer.from(rows, 'latin1'))
}

/** The whole counter that a claim of an export is a part of. */
export interface ExportedCounter {
  readonly value: number
  /** The number of its first incarnation. */
  readonly first: number
}

export function counterOf ({ value, fingerprint = hash32(`${value}`) }: Exported): ExportedCounter {
  return { value, first: IMPORTED + PLACES + (fingerprint >>> 0) * PLACES }
}

/** Whether an earlier import of the same counter has brought the claim. */
export function isPartOf ({ covers }: AggregateClaim, { first }: ExportedCounter): boolean {
  return covers !== undefined && covers.of >= first && covers.of < first + PLACES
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
  const [place, from, to, revision, keepUntil] = summary ?? [0, 0, 0, 0, 0]
  const covers = operations === undefined && kind !== 'counter'
    ? WITHOUT_OPERATIONS
    : { of: counterOf(given).first + place % PLACES, from, to, revision }
  const head = { ...headOf(kind, field, 1, keepUntil), form: 'summary', covers } as const
  return aggregateOf(head, rows) as Claim
}
