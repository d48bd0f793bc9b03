/**
 * How a record is read: as the fields of all its entries together, without those that have expired.
 *
 * Which entry wins a field was decided when the entries were admitted (record.ts). Where a record
 * has a register and claims of one name, the claims count. Nearly every record is one plain entry,
 * whose fields are the fields of the record.
 */
import { isAggregate } from '../fields/aggregate-claims.js'
import { kindThere, valuesOf } from '../fields/claims.js'
import type { Claim, FieldKind } from '../fields/kinds.js'
import { eachValue, fieldsIn, NO_ROW, rowOf, someFieldsIn, type Row } from '../row/row.js'
import { NO_NAMES, shapeOf } from '../row/shape.js'
import { lastOf, crowdOf } from './crowds.js'
import type { Entry } from './entry.js'
import { claimsAbout, claimsOf, plainEntriesOf, claimsBeside } from './record.js'
import type { Fields, Value } from '../base/values.js'
import { kindOf, kindOfOperation } from '../fields/lookup.js'
import type { Element } from '../fields/set.js'

/** Each order of a record's entries is a shape, and more entries have too many orders. */
export const MOST_JOINED = 4

/**
 * The current fields of a record as a fresh object, for a reader that comes once; undefined when
 * the record has no fields.
 * @param now the version-time: fields that expire by then read as absent. With 0 no field does
 */
export function fieldsOf (head: Entry, now = 0): Fields | undefined {
  if (head.isPlain) return head.shape === NO_NAMES ? undefined : fieldsIn(head) as Fields
  const row = joinedRow(head)
  if (row !== undefined) return row === NO_ROW ? undefined : fieldsIn(row) as Fields
  const merged: Record<string, Value> = {}
  let any = false
  const claims: Claim[] = []
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    claims.push(...claimsOf(entry))
    if (hasExpired(entry, now)) continue
    eachValue(entry, (name, value) => {
      merged[name] = value
      any = true
    })
  }
  if (claims.length > 0) {
    for (const [field, { value }] of valuesOf(claims, now)) {
      if (value === undefined) continue
      merged[field] = value
      any = true
    }
  }
  return any ? merged : undefined
}

/** The same as a row, which is that of the entry where there is only one; NO_ROW for none. */
export function currentRow (head: Entry, now = 0): Row {
  return head.isPlain ? head.row : joinedRow(head) ?? rowOfMany(head, now)
}

/** Registers are not decoded for it: they may be megabytes. */
function rowOfMany (head: Entry, now: number): Row {
  const names: string[] = []
  let bytes = ''
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.hasClaims) return rowOf(fieldsOf(head, now) ?? {})
    if (hasExpired(entry, now)) continue
    names.push(...entry.shape.names.slice(0, entry.shape.set))
    bytes += entry.bytes
  }
  return names.length === 0 ? NO_ROW : { shape: shapeOf(names), bytes }
}

/** A reader asks whether a set has an element; or, with neither, whether the record is there. */
export interface RecordPart {
  readonly field?: string | undefined
  readonly element?: Element | undefined
}

/** The part of a large record that its reader needs; undefined for all of it. */
export type LargeRead = (head: Entry, now: number) => Fields | undefined

/** Stands for any record. */
const THERE: Fields = Object.freeze({ there: true })

/** Fields that answer the question as the whole record would; undefined where there are none. */
export function partOfRecord (
  head: Entry,
  now: number,
  { field, element }: RecordPart
): Fields | undefined {
  if (field !== undefined && element !== undefined) return onlyElement(head, field, element)
  return isDeleted(head, now) ? undefined : THERE
}

/** A set with this element or without, and no other. Undefined where the field may be no set. */
function onlyElement (head: Entry, field: string, element: Element): Fields | undefined {
  const kind = kindOfOperation('add')
  const isSet = crowdOf(head)?.isOnly(field, kind) === true &&
    !plainEntriesOf(head, [field]).some(({ shape }) => shape.sets(field))
  return isSet
    ? { [field]: kind.read(claimsBeside(head, field, kind, element), 0) ?? [] }
    : undefined
}

/** A row with these fields of the record at least, as currentRow has them at the time 0. */
export function rowWith (head: Entry, fields: readonly string[]): Row {
  const row = head.isPlain ? head.row : joinedRow(head)
  if (row !== undefined) return row
  const found: Record<string, Value> = {}
  const wanted = new Set(fields)
  for (const entry of plainEntriesOf(head, fields)) {
    Object.assign(found, someFieldsIn(entry, wanted))
  }
  for (const [field, { value }] of valuesOf(fields.flatMap(name => claimsAbout(head, name)))) {
    if (value !== undefined) found[field] = value
  }
  return rowOf(found)
}

/** The rows of a few entries behind each other; undefined where one is more than its values. */
export function joinedRow (head: Entry): Row | undefined {
  let shape = NO_NAMES
  let bytes = ''
  let count = 0
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.extra !== null || ++count > MOST_JOINED) return undefined
    if (entry.shape === NO_NAMES) continue
    shape = shape === NO_NAMES ? entry.shape : shape.followedBy(entry.shape)
    bytes += entry.bytes
  }
  return shape === NO_NAMES ? NO_ROW : { shape, bytes }
}

/** The kind of a field of a record, or undefined when the record has no such field. */
export function kindIn (head: Entry, field: string, now: number): FieldKind | undefined {
  const claimed = kindThere(claimsAbout(head, field), now)
  if (claimed !== undefined) return claimed
  for (const entry of plainEntriesOf(head, [field])) {
    if (entry.shape.sets(field) && !hasExpired(entry, now)) return 'register'
  }
  return undefined
}

export function isSetIn (head: Entry | undefined, field: string): boolean {
  return head !== undefined && !head.isPlain && kindIn(head, field, 0) === 'set'
}

export function hasExpired (entry: Entry, now: number): boolean {
  const { extra } = entry
  return extra !== null && extra.expires !== 0 && extra.expires <= now
}

/** The greatest version among the record's live entries. */
export function versionOf (head: Entry): number {
  return lastOf(head).version
}

/** Whether nothing is left of a record. Its values are not decoded for that. */
export function isDeleted (head: Entry, now = 0): boolean {
  if (head.isPlain) return head.shape === NO_NAMES
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.shape.set > 0 && !hasExpired(entry, now)) return false
    for (const claim of claimsOf(entry)) {
      const kind = kindOf(claim)
      if (kind.isMute(claim)) continue
      const all = isAggregate(claim)
        ? [claim]
        : claimsBeside(head, claim.field, kind, kind.partOf(claim))
      if (kind.isThere(all, now)) return false
    }
  }
  return true
}
