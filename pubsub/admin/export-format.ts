/**
 * The format of an export (SPEC I6): a header, the entries of all records, and an end marker. The
 * compacted tombstones of a shard follow its records.
 *
 * An entry is the part of one write that is still in effect, with its timestamps. It has no dot and
 * no shard, so any cache can import it. The entries of one record are consecutive, the oldest
 * first.
 */
import { checksum32, hash32 } from '../../engine/base/hash.js'
import { VERSION_UNITS_PER_MS } from '../../engine/base/hlc.js'
import { checkFields, checkKey, checkUnset, type Fields,
  type Value } from '../../engine/base/values.js'
import * as v from '../../engine/checks/schema.js'
import { ValueError } from '../../engine/errors.js'
import { aggregateOf, coveredBy, headOf, IMPORTED, isAggregate, summarize, WITHOUT_OPERATIONS,
  type AggregateName, type AggregateState,
  type CompactionTimes } from '../../engine/fields/aggregates.js'
import { isDocumentState, type DocumentState } from '../../engine/fields/document.js'
import { plainRow, readRows } from '../../engine/fields/operation-rows.js'
import { valuesOf, type FieldState } from '../../engine/fields/registry.js'
import type { Element } from '../../engine/fields/set.js'
import type { Limits } from '../../engine/limits.js'
import { decodeEntry, encodeEntry } from '../../engine/record/entry-codec.js'
import { Entry } from '../../engine/record/entry.js'
import { fieldStatesOf } from '../../engine/record/record.js'
import { rowOf } from '../../engine/row/row.js'
import { DEFAULT_REPLAY_WINDOW_MS } from '../../engine/timing.js'
import { readTable, type TombstoneTable } from '../../engine/tombstones/archive.js'

/*
 * Counters, maxima and minima in an export. Dots mean nothing in another cache, so all operations
 * are exported as summaries, with their identities beside them. The incarnation of a summary is
 * derived from the contents of the whole field, so importing the same export twice changes nothing.
 */

interface ExportedAggregate {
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

const AggregateSchema = v.strictObject({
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
function exportedAggregates (
  fieldStates: readonly AggregateState[]
): Map<AggregateState, ExportedAggregateField[]> {
  const exported = new Map<AggregateState, ExportedAggregateField[]>()
  for (const [field, ofField] of Map.groupBy(fieldStates, fieldState => fieldState.field)) {
    const value = Number(valuesOf(ofField).get(field)?.value ?? 0)
    const partsOf = new Map(ofField.map(fieldState => [
      fieldState,
      fieldState.form === 'batch'
        ? summarize(
          { fieldStates: [fieldState], ...coveredBy(fieldState) },
          fieldState.of,
          EXPORT_TIMES
        )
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
      exported.set(
        fieldState,
        isUndated ? [{ kind, field, epoch, value: own }] : parts.map(exportPart)
      )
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

function counterOf (
  { value, fingerprint = hash32(`${value}`) }: ExportedAggregateField
): ExportedCounter {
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
function importedAggregate (given: ExportedAggregateField, version: number): FieldState {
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

/**
 * Incremented with every change of the format. Format 1 has no compacted tombstones and no
 * operations.
 */
export const EXPORT_FORMAT = 2

export interface ExportHead {
  readonly millpondExport: number
  readonly cache: string
  /** The consumer groups whose positions are included. */
  readonly groups: readonly string[]
  /** Set if the export resumes after this key. */
  readonly after?: string
}

/**
 * Part of the state of a counter, set, maximum, minimum, sequenced field or document. A delete,
 * replace, unset or put of the field with a version above `epoch` clears it.
 */
export type ExportedClaim =
  & { readonly field: string, readonly epoch: number }
  & (
    | ExportedAggregate
    | DocumentState
    | { readonly kind: 'sequenced', readonly sequence: number, readonly value?: Value }
    | {
      readonly kind: 'add' | 'remove',
      readonly element: Element,
      readonly writer: number,
      readonly sequence: number
    }
  )

/** One write to a record. All times are microseconds since 1970. */
export interface ExportedEntry {
  readonly key: string
  /** The event time of the write, or the time at which it was made. */
  readonly version: number
  /** The time at which the write was made. Default: `version`. */
  readonly stamp?: number
  /**
   * Set for a put with a source position. It then holds the write time, and `stamp` holds the
   * offset.
   */
  readonly written?: number
  /** Set if the write hides all older ones: a delete, or a replace if it has fields. */
  readonly clears?: true
  readonly fields?: Fields
  readonly unset?: readonly string[]
  readonly expires?: number
  /** The original event time of a backfilled write whose version had to be raised. */
  readonly late?: number
  readonly claims?: readonly ExportedClaim[]
  /** The groups listed in the header that have committed this state of the record. */
  readonly seenBy?: readonly string[]
}

/** Deletes of which the cache has kept only a hash and a time. */
export interface ExportedTombstones {
  /** Opaque. */
  readonly tombstones: Uint8Array
  /** An upper bound on the times of these deletes. */
  readonly newest: number
  /** Their shard and the number of shards, both as they were before any split. */
  readonly shard: readonly [shard: number, shards: number]
}

export interface ExportEnd {
  /** The number of items between the head and the end. */
  readonly end: number
  /** Consumer groups that have to read everything again. */
  readonly resets: readonly string[]
  /** The time of the latest delete that is missing because an earlier release had forgotten it. */
  readonly deletedUntil?: number
}

export type Exported = ExportHead | ExportedEntry | ExportedTombstones | ExportEnd

/** The identities of increments become an entry of their own, so that it can be purged. */
export function exportedOf (entries: readonly Entry[]): ExportedEntry[] {
  const aggregates = exportedAggregates(entries.flatMap(fieldStatesOf).filter(isAggregate))
  return entries.flatMap(entry => {
    const { key, version, stamp, clears, shape: { names, set }, extra } = entry
    const fieldStates = fieldStatesOf(entry).flatMap((fieldState): ExportedClaim[] => {
      if (fieldState.kind === 'expiry') return []
      if (!isAggregate(fieldState)) {
        // A new kind fails to compile here. Add it to FieldStateSchema too, or import refuses it.
        return [withoutUndefined(fieldState satisfies Pick<ExportedClaim, 'kind'>) as ExportedClaim]
      }
      return aggregates.get(fieldState) ?? []
    })
    const parts = entry.hasFieldStates
      ? [...Map.groupBy(fieldStates, ({ kind }) => kind === 'ids').values()]
      : [undefined]
    return parts.map(some =>
      withoutUndefined({
        key,
        version,
        stamp: stamp === version ? undefined : stamp,
        written: extra?.written,
        clears: clears || undefined,
        fields: set === 0 ? undefined : withoutUndefined(entry.fields),
        unset: set === names.length ? undefined : names.slice(set),
        expires: extra?.expires || undefined,
        late: extra?.late || undefined,
        claims: some
      }) as ExportedEntry
    )
  })
}

function withoutUndefined (object: object): object {
  const defined: Record<string, unknown> = {}
  for (const name in object) {
    const value = (object as Record<string, unknown>)[name]
    if (value !== undefined) defined[name] = value
  }
  return defined
}

const about = { field: v.string(), epoch: v.count }
const ofSeries = { ...about, origin: v.count, last: v.count, round: v.count }
const FieldStateSchema = v.variant('kind', [
  AggregateSchema,
  v.strictObject({ kind: v.literal('merged'), ...ofSeries }),
  v.strictObject({
    kind: v.literal('update'),
    ...ofSeries,
    first: v.count,
    part: v.count,
    parts: v.count,
    bytes: v.bytes
  }),
  v.strictObject({
    kind: v.literal('sequenced'),
    ...about,
    sequence: v.count,
    value: v.optional(v.unknown())
  }),
  v.strictObject({
    kind: v.picklist(['add', 'remove']),
    ...about,
    element: v.unknown(),
    writer: v.count,
    sequence: v.count
  })
])
const EntrySchema = v.strictObject({
  key: v.string(),
  version: v.count,
  stamp: v.optional(v.count),
  written: v.optional(v.count),
  clears: v.optional(v.literal(true)),
  fields: v.optional(v.unknown()),
  unset: v.optional(v.array(v.string())),
  expires: v.optional(v.count),
  late: v.optional(v.count),
  claims: v.optional(v.array(FieldStateSchema)),
  seenBy: v.optional(v.array(v.string()))
})

/**
 * In an update, the version of an entry and the epoch of a field state can each take this many
 * extra bytes.
 */
const NUMBER_BYTES = 10

export interface EntryToImport {
  /** The entry has no dot yet. */
  readonly entry: Entry
  /** An upper bound on its size in an update. */
  readonly bytes: number
  /** By field, the counters of which the entry holds a part. */
  readonly counters: ReadonlyMap<string, ExportedCounter> | undefined
}

/**
 * Validates the entry by encoding and decoding it, so the rules are those of every decoder.
 * @throws TypeError, ValueError or LimitError that names what is wrong
 */
export function entryOf (
  given: ExportedEntry,
  limits: Limits,
  form = EXPORT_FORMAT
): EntryToImport {
  const parsed = v.safeParse(EntrySchema, given)
  if (!parsed.success) {
    const [{ path = [], message }] = parsed.issues
    throw new ValueError(`${path.map(({ key }) => String(key)).join('.')}: ${message}`)
  }
  const { version, stamp = version, clears = false, unset, expires = 0, late = 0 } = given
  const { written } = given
  const key = checkKey(given.key, limits)
  const set = given.fields === undefined ? {} : checkFields(given.fields, limits)
  const names = unset === undefined ? [] : checkUnset(unset, set, limits)
  const row = rowOf({ ...set, ...Object.fromEntries(names.map(name => [name, undefined])) })
  const claims = (given.claims ?? []).map(fieldState => {
    if (isDocumentState(fieldState)) return fieldState
    if (!('sequence' in fieldState)) return importedAggregate(fieldState, version)
    // Sequenced values of an earlier release have no dates, so any delete in the target would end
    // them. In form 2, only those of fields that were never cleared can be recognized.
    const isUndated = fieldState.kind === 'sequenced' && (form === 1 || fieldState.epoch === 0)
    return (isUndated
      ? { ...fieldState, epoch: Math.max(fieldState.epoch, version) }
      : fieldState) as FieldState
  })
  const extra = { expires, late, fieldStates: claims, ...written !== undefined && { written } }
  const bytes = encodeEntry(new Entry(key, version, stamp, row, clears, 0, 0, extra))
  const entry = decodeEntry(bytes, { of: 1, clock: 0 }, limits)
  if (entry === null) throw new ValueError('the entry is invalid or too large')
  const counters = given.claims && new Map(
    given.claims.flatMap(it =>
      it.kind === 'counter' || it.kind === 'ids' ? [[it.field, counterOf(it)]] : []
    )
  )
  return { entry, bytes: bytes.length + (1 + claims.length) * NUMBER_BYTES, counters }
}

const TombstonesSchema = v.strictObject({
  tombstones: v.bytes,
  newest: v.count,
  shard: v.tuple([v.count, v.pipe(v.count, v.minValue(1))])
})

export interface TombstonesToImport extends Omit<ExportedTombstones, 'tombstones'> {
  readonly table: TombstoneTable
}

/** @throws ValueError, RangeError */
export function tombstonesIn (item: unknown): TombstonesToImport {
  const parsed = v.safeParse(TombstonesSchema, item)
  if (!parsed.success) throw new ValueError('it is not a list of compacted tombstones')
  const { tombstones, ...rest } = parsed.output
  return { ...rest, table: readTable(tombstones) }
}
