/**
 * Reading a record: its fields are those of all its entries together, without the expired ones.
 *
 * Which entry wins a field was decided when the entries were admitted (record.ts). If a record has
 * both a register and field states of one name, the field states win. Nearly every record is one
 * plain entry, whose fields are the fields of the record.
 */
import type { Fields, Value } from '../base/values.js'
import { isAggregate } from '../fields/aggregates.js'
import { kindOf, kindOfOperation, valuesOf, visibleKindOf, type FieldKind,
  type FieldState } from '../fields/registry.js'
import type { Element } from '../fields/set.js'
import { eachValue, fieldsIn, NO_ROW, rowOf, someFieldsIn, type Row } from '../row/row.js'
import { NO_NAMES, shapeOf } from '../row/shape.js'
import { bytesOfEntry, type Entry } from './entry.js'
import { fieldStatesOf, plainEntriesOf, statesOfField, statesOfPart } from './record.js'
import { lastOf, wideRecordOf } from './wide-record.js'

/**
 * The most entries that joinedRow joins. Each order of entries is a layout, so more yield too many.
 */
export const MOST_JOINED = 4

/**
 * Returns the current fields of a record as a new object, or undefined if it has none.
 * @param now fields that expire by this time read as absent. With 0, none does
 */
export function fieldsOf (head: Entry, now = 0): Fields | undefined {
  if (head.isPlain) return head.shape === NO_NAMES ? undefined : fieldsIn(head) as Fields
  const row = joinedRow(head)
  if (row !== undefined) return row === NO_ROW ? undefined : fieldsIn(row) as Fields
  const merged: Record<string, Value> = {}
  let any = false
  const fieldStates: FieldState[] = []
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    fieldStates.push(...fieldStatesOf(entry))
    if (hasExpired(entry, now)) continue
    eachValue(entry, (name, value) => {
      merged[name] = value
      any = true
    })
  }
  if (fieldStates.length > 0) {
    for (const [field, { value }] of valuesOf(fieldStates, now)) {
      if (value === undefined) continue
      merged[field] = value
      any = true
    }
  }
  return any ? merged : undefined
}

/** Like fieldsOf, but returns encoded values, or NO_ROW if the record has no fields. */
export function currentRow (head: Entry, now = 0): Row {
  return head.isPlain ? head.row : joinedRow(head) ?? rowOfMany(head, now)
}

/** Concatenates the registers without decoding them, because they may be megabytes. */
function rowOfMany (head: Entry, now: number): Row {
  const names: string[] = []
  let bytes = ''
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.hasFieldStates) return rowOf(fieldsOf(head, now) ?? {})
    if (hasExpired(entry, now)) continue
    names.push(...entry.shape.names.slice(0, entry.shape.set))
    bytes += entry.bytes
  }
  return names.length === 0 ? NO_ROW : { shape: shapeOf(names), bytes }
}

/** Asks whether a set has an element or, if both are absent, whether the record exists. */
export interface RecordPart {
  readonly field?: string | undefined
  readonly element?: Element | undefined
}

/** Returns the part of a large record that a reader needs, or undefined if it needs all of it. */
export type LargeRead = (head: Entry, now: number) => Fields | undefined

/** A placeholder for a record that exists. */
const EXISTS: Fields = Object.freeze({ there: true })

/** Returns fields that answer the request as the whole record would, or undefined if none do. */
export function partOfRecord (
  head: Entry,
  now: number,
  { field, element }: RecordPart
): Fields | undefined {
  if (field !== undefined && element !== undefined) return onlyElement(head, field, element)
  return isDeleted(head, now) ? undefined : EXISTS
}

/** Returns the set reduced to this one element, or undefined if the field may not be a set. */
function onlyElement (head: Entry, field: string, element: Element): Fields | undefined {
  const kind = kindOfOperation('add')
  const isSet = wideRecordOf(head)?.isOnly(field, kind) === true &&
    !plainEntriesOf(head, [field]).some(({ shape }) => shape.sets(field))
  return isSet
    ? { [field]: kind.read(statesOfPart(head, field, kind, element), 0) ?? [] }
    : undefined
}

/** Like `currentRow(head, 0)`, but it may omit the fields that are not listed. */
export function rowWith (head: Entry, fields: readonly string[]): Row {
  const row = head.isPlain ? head.row : joinedRow(head)
  if (row !== undefined) return row
  const found: Record<string, Value> = {}
  const wanted = new Set(fields)
  for (const entry of plainEntriesOf(head, fields)) {
    Object.assign(found, someFieldsIn(entry, wanted))
  }
  for (const [field, { value }] of valuesOf(fields.flatMap(name => statesOfField(head, name)))) {
    if (value !== undefined) found[field] = value
  }
  return rowOf(found)
}

/** Concatenates the rows of a few entries. Undefined if there are more, or one has an Extra. */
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
  const stateKind = visibleKindOf(statesOfField(head, field), now)
  if (stateKind !== undefined) return stateKind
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

/** Whether a record has no visible fields. This does not decode its values. */
export function isDeleted (head: Entry, now = 0): boolean {
  if (head.isPlain) return head.shape === NO_NAMES
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    if (entry.shape.set > 0 && !hasExpired(entry, now)) return false
    for (const fieldState of fieldStatesOf(entry)) {
      const kind = kindOf(fieldState)
      if (kind.onlyHides(fieldState)) continue
      const all = isAggregate(fieldState)
        ? [fieldState]
        : statesOfPart(head, fieldState.field, kind, kind.partOf(fieldState))
      if (kind.isThere(all, now)) return false
    }
  }
  return true
}

/* The size of a whole record, measured as in bytesOfEntry. */

/** An upper bound. For a wide record it needs no scan, but may be far too high. */
export function mostBytesOfRecord (head: Entry): number {
  const wideRecord = wideRecordOf(head)
  if (wideRecord !== undefined) return wideRecord.mostBytes
  let bytes = 0
  for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
    bytes += bytesOfEntry(entry)
  }
  return bytes
}

/** Always false for a record with a single entry. */
export function isLargerThan (head: Entry, bytes: number): boolean {
  return head.next !== null && mostBytesOfRecord(head) > bytes &&
    (wideRecordOf(head)?.countBytes() ?? Infinity) > bytes
}
