/**
 * Counters, maxima and minima in an export. Dots mean nothing in another cache, so all operations
 * are exported as summaries, with their identities beside them. The incarnation of a summary is
 * derived from the contents of the whole field, so importing the same export twice changes nothing.
 */
import { checksum32, hash32 } from '../../engine/base/hash.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import * as v from '../../engine/checks/schema.js'
import { aggregateOf, headOf, IMPORTED, WITHOUT_OPERATIONS, type AggregateState,
  type AggregateName } from '../../engine/fields/aggregate-claims.js'
import { valuesOf } from '../../engine/fields/claims.js'
import type { FieldState } from '../../engine/fields/kinds.js'
import { plainRow, readRows } from '../../engine/fields/operation-rows.js'
import { coveredBy, summarize, type CompactionTimes } from '../../engine/fields/summaries.js'
import { DEFAULT_REPLAY_WINDOW_MS } from '../../engine/timing.js'

export interface ExportedAggregate {
  /** 'ids' has the identities of a counter's increments. */
  readonly kind: AggregateName | 'ids'
  /** The value of the whole field, which may consist of many field states. */
  readonly value: number
  /** Opaque, like the next two. Without them, the field state is a single operation of `value`. */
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

type ExportedAggregateField = ExportedAggregate & { readonly field: string, readonly epoch: number }

/** More incarnations than a field ever has operations of. */
const PLACES = 2 ** 20

export const AggregateSchema = v.strictObject({
  kind: v.picklist(['counter', 'max', 'min', 'ids']),
  field: v.string(),
  epoch: v.count,
  value: v.number(),
  operations: v.optional(v.bytes),
  fingerprint: v.optional(v.count),
  summary: v.optional(v.tuple([v.count, v.count, v.count, v.count, v.count]))
})

/**
 * With these times no operation is due for compaction. The replay window of the target is not known
 * here.
 */
const EXPORT_TIMES: CompactionTimes = {
  now: 0,
  replayWindow: DEFAULT_REPLAY_WINDOW_MS * VERSION_UNITS_PER_MS,
  minAge: 0
}

/**
 * @param fieldStates the field states of one record
 * @returns the exported form of each
 */
export function exportedAggregates (
  fieldStates: readonly AggregateState[]
): Map<AggregateState, ExportedAggregateField[]> {
  const exported = new Map<AggregateState, ExportedAggregateField[]>()
  for (const [field, ofField] of Map.groupBy(fieldStates, fieldState => fieldState.field)) {
    const value = Number(valuesOf(ofField).get(field)?.value ?? 0)
    const partsOf = new Map(ofField.map(fieldState => [
      fieldState,
      fieldState.form === 'batch'
        ? summarize({ fieldStates: [fieldState], ...coveredBy(fieldState) }, fieldState.of, EXPORT_TIMES)
        : [fieldState]
    ]))
    const fingerprint = [...partsOf.values()].flat()
      .reduce((sum, part) => sum + checksum32(bytesOf(part)) >>> 0, 0)
    const places = new Map<number, number>()
    const exportPart = (part: AggregateState): ExportedAggregateField => {
      const { kind, epoch, covers, keepUntil } = part
      const head = { field, epoch, value, operations: bytesOf(part), fingerprint }
      if (covers === undefined) return { kind: 'ids', ...head }
      const { of, from, to, revision } = covers
      const place = places.getOrInsert(of, places.size)
      return { kind, ...head, summary: [place, from, to, revision, keepUntil] }
    }
    for (const [fieldState, parts] of partsOf) {
      const { kind, epoch, covers, value: own = 0 } = fieldState
      const isUndated = kind !== 'counter' && covers?.revision === 0
      exported.set(fieldState, isUndated ? [{ kind, field, epoch, value: own }] : parts.map(exportPart))
    }
  }
  return exported
}

function bytesOf ({ rows }: AggregateState): Uint8Array {
  return new Uint8Array(Buffer.from(rows, 'latin1'))
}

/** The whole counter to which an exported field state belongs. */
export interface ExportedCounter {
  readonly value: number
  /** The number of its first incarnation. */
  readonly first: number
}

export function counterOf ({ value, fingerprint = hash32(`${value}`) }: ExportedAggregateField): ExportedCounter {
  return { value, first: IMPORTED + PLACES + (fingerprint >>> 0) * PLACES }
}

/** Whether the field state came from an earlier import of the same counter. */
export function isPartOf ({ covers }: AggregateState, { first }: ExportedCounter): boolean {
  return covers !== undefined && covers.of >= first && covers.of < first + PLACES
}

/**
 * @param version the version of the entry that holds it
 * @throws RangeError if its operations are malformed
 */
export function importedAggregate (given: ExportedAggregateField, version: number): FieldState {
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
  return aggregateOf(head, rows) as FieldState
}
