/**
 * The items of an export (SPEC I6): a head, the entries of all records, the compacted tombstones
 * behind the records of their shard, and an end. An entry is one
 * write as far as it still stands, with its times. It has no dot and no shard, so that any cache
 * can take it. The entries of one record follow each other, the oldest first.
 */
import { readTable, type TombstoneTable } from '../../engine/archive/table.js'
import { groupedBy } from '../../engine/base/grouped.js'
import { checkFields, checkKey, checkUnset, type Fields,
  type Value } from '../../engine/base/values.js'
import * as v from '../../engine/checks/schema.js'
import { ValueError } from '../../engine/errors.js'
import { counter, type CounterClaim } from '../../engine/fields/counter.js'
import type { Claim } from '../../engine/fields/kinds.js'
import type { Element } from '../../engine/fields/set.js'
import type { Limits } from '../../engine/limits.js'
import { decodeEntry, encodeEntry } from '../../engine/record/entry-bytes.js'
import { Entry } from '../../engine/record/entry.js'
import { claimsOf } from '../../engine/record/record.js'
import { rowOf } from '../../engine/row/row.js'

/** Raised with every change of the form. Form 1 has no compacted tombstones. */
export const EXPORT_FORM = 2

export interface ExportHead {
  readonly millpondExport: number
  readonly cache: string
  /** The consumer groups whose positions are included. */
  readonly groups: readonly string[]
  /** Set if the export resumes after this key. */
  readonly after?: string
}

/**
 * Part of the state of a counter, set, maximum, minimum or sequenced field. A delete, replace,
 * unset or put of the field with a version above `epoch` clears it.
 */
export type ExportedClaim =
  & { readonly field: string, readonly epoch: number }
  & (
    | { readonly kind: 'counter' | 'max' | 'min', readonly value: number }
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
  /** No delete among them is later. */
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

/** The increments of a counter become one sum, in the last entry that had a part of it. */
export function exportedOf (entries: readonly Entry[]): ExportedEntry[] {
  const parts = groupedBy(entries.flatMap(claimsOf).filter(isOfCounter), ({ field }) => field)
  return entries.flatMap(entry => {
    const { key, version, stamp, clears, shape: { names, set }, extra } = entry
    const claims = claimsOf(entry).flatMap((claim): ExportedClaim[] => {
      if (!isOfCounter(claim)) return [withoutUndefined(claim) as ExportedClaim]
      const all = parts.get(claim.field) ?? []
      if (claim !== all.at(-1)) return []
      const epoch = all.reduce((latest, each) => Math.max(latest, each.epoch), 0)
      return [{ kind: 'counter', field: claim.field, epoch, value: counter.read(all) ?? 0 }]
    })
    if (entry.hasClaims && claims.length === 0) return []
    return [withoutUndefined({
      key,
      version,
      stamp: stamp === version ? undefined : stamp,
      clears: clears || undefined,
      fields: set === 0 ? undefined : withoutUndefined(entry.fields),
      unset: set === names.length ? undefined : names.slice(set),
      expires: extra?.expires || undefined,
      late: extra?.late || undefined,
      claims: claims.length === 0 ? undefined : claims
    }) as ExportedEntry]
  })
}

function isOfCounter (claim: Claim): claim is CounterClaim {
  return claim.kind === 'counter' || claim.kind === 'once'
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
const ClaimShape = v.variant('kind', [
  v.strictObject({ kind: v.picklist(['counter', 'max', 'min']), ...about, value: v.number() }),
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
const EntryShape = v.strictObject({
  key: v.string(),
  version: v.count,
  stamp: v.optional(v.count),
  clears: v.optional(v.literal(true)),
  fields: v.optional(v.unknown()),
  unset: v.optional(v.array(v.string())),
  expires: v.optional(v.count),
  late: v.optional(v.count),
  claims: v.optional(v.array(ClaimShape)),
  seenBy: v.optional(v.array(v.string()))
})

/**
 * A sum is imported as one increment with an id (engine/fields/counter.ts). The id is always the
 * same, so that the copies of several imports count once.
 */
const IMPORTED_SUM = { kind: 'once', writer: 1, sequence: 0, at: 0, of: 1, clock: 0 } as const

/** In an update, the version of an entry and the epoch of a claim may take so many bytes more. */
const NUMBER_BYTES = 10

/**
 * The entry without a dot, checked by the rule of every decoder, and its bytes at most.
 * @throws TypeError, ValueError, LimitError naming what is wrong
 */
export function entryOf (given: ExportedEntry, limits: Limits): { entry: Entry, bytes: number } {
  const parsed = v.safeParse(EntryShape, given)
  if (!parsed.success) {
    const [{ path = [], message }] = parsed.issues
    throw new ValueError(`${path.map(({ key }) => String(key)).join('.')}: ${message}`)
  }
  const { version, stamp = version, clears = false, unset, expires = 0, late = 0 } = given
  const key = checkKey(given.key, limits)
  const set = given.fields === undefined ? {} : checkFields(given.fields, limits)
  const names = unset === undefined ? [] : checkUnset(unset, set, limits)
  const row = rowOf({ ...set, ...Object.fromEntries(names.map(name => [name, undefined])) })
  const claims = (given.claims ?? []).map(claim =>
    claim.kind === 'counter' ? { ...claim, ...IMPORTED_SUM, by: claim.value } : claim
  ) as Claim[]
  const bytes = encodeEntry(
    new Entry(key, version, stamp, row, clears, 0, 0, { expires, late, claims })
  )
  const entry = decodeEntry(bytes, { of: 1, clock: 0 }, limits)
  if (entry === null) throw new ValueError('the entry is invalid or too large')
  return { entry, bytes: bytes.length + (1 + claims.length) * NUMBER_BYTES }
}

const TombstonesShape = v.strictObject({
  tombstones: v.bytes,
  newest: v.count,
  shard: v.tuple([v.count, v.pipe(v.count, v.minValue(1))])
})

export interface TombstonesToImport extends Omit<ExportedTombstones, 'tombstones'> {
  readonly table: TombstoneTable
}

/** @throws ValueError, RangeError */
export function tombstonesIn (item: unknown): TombstonesToImport {
  const parsed = v.safeParse(TombstonesShape, item)
  if (!parsed.success) throw new ValueError('it is not a list of compacted tombstones')
  const { tombstones, ...rest } = parsed.output
  return { ...rest, table: readTable(tombstones) }
}
