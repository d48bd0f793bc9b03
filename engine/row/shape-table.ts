/** Rows in a message or blob. Their field layouts are listed once, and numbered by first use. */
import { isName } from '../checks/decoded-values.js'
import type { Limits } from '../limits.js'
import { ByteReader, latin1Of } from '../bytes/byte-reader.js'
import type { ByteWriter } from '../bytes/byte-writer.js'
import { kindOfRow } from './check-row.js'
import type { Row } from './row.js'
import { NO_NAMES, shapeOf, type Shape } from './shape.js'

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
