/**
 * Rows. A row holds the registers of an entry: their encoded values, one after another, and the
 * field layout that names them. It is encoded once, in the process where the write enters, and from
 * then on its bytes are only copied. The only change is that a field is cut out when a later write
 * wins it.
 */
import { ByteReader, latin1Of, type ByteWriter } from '../base/bytes.js'
import { checkFieldLists, objectWithCapacity, type Fields, type Value } from '../base/values.js'
import { isName } from '../checks/decoded-values.js'
import type { Limits } from '../limits.js'
import { constructorOf, NO_NAMES, shapeOf, type Shape } from './shape.js'
import { kindOfRow, ValueReader } from './value-reader.js'
import { encodeValues } from './value-writer.js'

/** Registers by name. An unset register is present as undefined, because it hides older values. */
export type EntryFields = { readonly [name: string]: Value | undefined }

export interface Row {
  readonly shape: Shape
  /** The encoded values, as a string with one character for each byte. */
  readonly bytes: string
  /** Whether all its strings are known to be ASCII (value-reader.ts). */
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
  // A value may later become an unset, which needs a canonical position (engine/record/record.ts).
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

/* Rows in a message or blob. Their field layouts are listed once, and numbered by first use. */

/** Decoded layouts by the bytes of their names. Each delta of a feed repeats the same layouts. */
const decodedShapes = new Map<string, Shape>()
/** These bound the cache to a few megabytes. Layouts that do not fit only take longer to read. */
const MOST_SHAPES = 512
const MOST_BYTES_PER_SHAPE = 512

export class ShapeTable {
  /** Both maps are created with the second layout, because most tables have only one. */
  #numbers: Map<Shape, number> | undefined
  /** Equal layouts may be different objects (shape.ts). */
  #byText: Map<string, number> | undefined
  readonly #shapes: Shape[] = []

  add (shape: Shape): void {
    if (shape === NO_NAMES) return
    const first = this.#shapes[0] ??= shape
    if (shape === first || (this.#numbers ??= new Map()).has(shape)) return
    this.#byText ??= new Map([[first.text, 0]])
    let number = this.#byText.get(shape.text)
    if (number === undefined) {
      number = this.#shapes.push(shape) - 1
      this.#byText.set(shape.text, number)
    }
    this.#numbers.set(shape, number)
  }

  /** @throws TypeError if the layout was not added, since its row would be read with a wrong one */
  numberOf (shape: Shape): number {
    const number = shape === this.#shapes[0] ? 0 : this.#numbers?.get(shape)
    if (number === undefined) throw new TypeError(`the field layout ${shape.text} was not added`)
    return number
  }

  /** Writes the number of the row's layout, and then the row. readRow reverses this. */
  writeRow (writer: ByteWriter, { shape, bytes }: Row): void {
    writer.count(this.numberOf(shape))
    writer.row(bytes)
  }

  write (writer: ByteWriter): void {
    writer.count(this.#shapes.length)
    for (const { names, set } of this.#shapes) {
      writer.count(names.length)
      writer.count(set)
      for (const name of names) writer.text(name)
    }
  }
}

/**
 * @param most the limit on names per layout. The default is that of a write; a record may have more
 * @throws RangeError if the bytes are truncated or invalid
 */
export function readShapes (
  reader: ByteReader,
  limits: Limits,
  most = limits.maxFieldsPerWrite * 2
): Shape[] {
  const count = reader.count()
  if (count > reader.left) {
    throw new RangeError(`expected ${count} field layouts, but only ${reader.left} bytes are left`)
  }
  const shapes: Shape[] = []
  const seen = new Set<string>()
  for (let i = 0; i < count; i++) {
    const length = reader.count()
    const set = reader.count()
    if (length === 0 || length > Math.min(most, reader.left) || set > length) {
      throw new RangeError(`an invalid field layout of ${length} names, ${set} with values`)
    }
    const shape = readShape(reader, length, set)
    if (shape === null || !shape.names.every(name => isName(name, limits))) {
      throw new RangeError('a field layout has invalid names')
    }
    if (seen.has(shape.text)) throw new RangeError('a field layout is listed twice')
    seen.add(shape.text)
    shapes.push(shape)
  }
  return shapes
}

/** Returns null if a name occurs twice. */
function readShape (reader: ByteReader, length: number, set: number): Shape | null {
  const { bytes, from, to } = reader.pieces(length)
  const text = latin1Of({ bytes, from, to })
  const known = decodedShapes.get(text)
  if (known?.set === set) return known
  const again = new ByteReader(bytes.subarray(from, to))
  const names = Array.from({ length }, () => again.text())
  if (new Set(names).size < length) return null
  const shape = shapeOf(names, set)
  if (decodedShapes.size >= MOST_SHAPES) decodedShapes.clear()
  if (text.length <= MOST_BYTES_PER_SHAPE) decodedShapes.set(text, shape)
  return shape
}

/**
 * Reads the next row, or returns null if it is invalid.
 * @param into the object that receives the row. If it is an entry, it must be a new one
 */
export function readRow (
  reader: ByteReader,
  shapes: readonly Shape[],
  limits: Limits,
  into = { shape: NO_NAMES, bytes: '' }
): Row | null {
  const shape = shapes[reader.count()]
  const chunk = reader.chunk()
  if (shape === undefined || kindOfRow(chunk, reader.view, shape.set, limits) === 'none') {
    return null
  }
  into.shape = shape
  into.bytes = latin1Of(chunk)
  return into
}

/**
 * Like readRow, for a caller that decodes the row at once. A row that unsets a field is invalid.
 */
export function readRecordRow (
  reader: ByteReader,
  shapes: readonly Shape[],
  limits: Limits
): Row | null {
  const shape = shapes[reader.count()]
  const chunk = reader.chunk()
  if (shape === undefined || shape.set < shape.names.length) return null
  const kind = kindOfRow(chunk, reader.view, shape.set, limits)
  return kind === 'none' ? null : { shape, bytes: latin1Of(chunk), isAscii: kind === 'ascii' }
}
