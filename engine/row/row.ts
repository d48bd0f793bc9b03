/**
 * The registers of an entry: the values as bytes behind each other, and the names that say which is
 * whose. A row is encoded once, in the process where its write enters, and is then copied as it is.
 * Only a name that a later write takes is cut out of it.
 */
import { objectWithCapacity } from '../base/copying.js'
import { checkFieldLists, type Fields, type Value } from '../base/values.js'
import type { Limits } from '../limits.js'
import { constructorOf } from './constructors.js'
import { NO_NAMES, shapeOf, type Shape } from './shape.js'
import { ValueReader } from './value-reader.js'
import { encodeValues } from './value-writer.js'

/** Registers by name. An unset register is present as undefined, because it hides older values. */
export type EntryFields = { readonly [name: string]: Value | undefined }

export interface Row {
  readonly shape: Shape
  /** The encoded values, as a string with one character for each byte. */
  readonly bytes: string
  /** Whether all its strings are known to be ASCII (check-row.ts). */
  readonly isAscii?: boolean
}

/** An approximate upper bound on the row's size in a message, where rows share their names. */
export function sizeOfRow ({ shape, bytes }: Row): number {
  return shape.nameBytes + bytes.length
}

export const NO_ROW: Row = Object.freeze({ shape: NO_NAMES, bytes: '' })

export function rowOf (fields: EntryFields): Row {
  const names: string[] = []
  const values: Value[] = []
  let unset: string[] | undefined
  for (const name in fields) {
    const value = fields[name]
    if (value === undefined) (unset ??= []).push(name)
    else {
      names.push(name)
      values.push(value)
    }
  }
  const set = names.length
  // A value may later become an unset, which needs a canonical position (record/meeting.ts).
  if (unset !== undefined) names.push(...set > 0 ? unset.sort() : unset)
  return names.length === 0 ? NO_ROW : { shape: shapeOf(names, set), bytes: encodeValues(values) }
}

/**
 * This is a class for the same reason as BareWrite. Once the objects of a literal have lived long,
 * as writes do in a failover, V8 allocates all later ones in the old generation.
 */
class CheckedRow implements Row {
  constructor (readonly shape: Shape, readonly bytes: string) {}
}

/** The next record usually has the same field names. */
let lastChecked = { names: NO_NAMES.names, shape: NO_NAMES }

/** Validates and encodes a caller's fields. @throws the errors of checkFields */
export function checkedRow (fields: unknown, limits: Limits): Row {
  const { names, values } = checkFieldLists(fields, limits)
  if (names !== lastChecked.names) lastChecked = { names, shape: shapeOf(names) }
  return new CheckedRow(lastChecked.shape, encodeValues(values))
}

/** Calls `take` for each field that has a value, in order. */
export function eachValue (
  { shape: { names, set }, bytes }: Row,
  take: (name: string, value: Value) => void
): void {
  const reader = new ValueReader(bytes)
  for (let i = 0; i < set; i++) take(names[i] as string, reader.next())
}

/** Decodes the fields into a new object. Unset fields are undefined in it. */
export function fieldsIn (row: Row): EntryFields {
  const construct = constructorOf(row.shape)
  if (construct !== undefined) return construct(new ValueReader(row.bytes, row.isAscii))
  const { names, set } = row.shape
  const fields = objectWithCapacity(names.length) as Record<string, Value | undefined>
  eachValue(row, (name, value) => {
    fields[name] = value
  })
  for (let i = set; i < names.length; i++) fields[names[i] as string] = undefined
  return fields
}

/** Decodes only the wanted fields. */
export function someFieldsIn ({ shape, bytes }: Row, wanted: ReadonlySet<string>): Fields {
  const fields: Record<string, Value> = {}
  const { names, set } = shape
  const reader = new ValueReader(bytes)
  let left = wanted.size
  for (let i = 0; i < set && left > 0; i++) {
    const name = names[i] as string
    if (wanted.has(name)) {
      fields[name] = reader.next()
      left--
    } else reader.skip()
  }
  return fields
}

/** Filters a row by field name. Returns the same object if all fields are kept. */
export function filterRow (row: Row, keeps: (name: string) => boolean): Row {
  const { shape, shape: { names, set }, bytes } = row
  const kept = names.filter(keeps)
  if (kept.length === names.length) return row
  if (kept.length === 0) return NO_ROW
  const reader = new ValueReader(bytes)
  let left = ''
  let cut = 0
  let keptFrom = 0
  for (let i = 0; i < set && cut < names.length - kept.length; i++) {
    const from = reader.at
    reader.skip()
    if (names[i] === kept[i - cut]) continue
    cut++
    left += bytes.slice(keptFrom, from)
    keptFrom = reader.at
  }
  left += bytes.slice(keptFrom)
  // A concatenation of substrings would keep the original string alive, so copy it.
  const whole = Buffer.from(left, 'latin1').toString('latin1')
  return { shape: shape.cutTo(kept, set - cut), bytes: whole }
}
