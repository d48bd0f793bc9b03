/** The shapes that a piece of bytes uses, numbered by their first use, and the rows in it. */
import { isName } from '../checks/decoded-values.js'
import type { Limits } from '../limits.js'
import { ByteReader, latin1Of } from '../bytes/byte-reader.js'
import type { ByteWriter } from '../bytes/byte-writer.js'
import { kindOfRow } from './check-row.js'
import type { Row } from './row.js'
import { NO_NAMES, shapeOf, type Shape } from './shape.js'

/** By the bytes of their names: each delta of a feed brings the same shapes again. */
const readBefore = new Map<string, Shape>()
/** Together a few megabytes at most. Other shapes only take longer to read. */
const MOST_SHAPES = 512
const MOST_BYTES_PER_SHAPE = 512

export class ShapeTable {
  /** Both are made for the second shape: most tables have one. */
  #numbers: Map<Shape, number> | undefined
  /** Equal shapes may be several objects (shape.ts). */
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

  /** @throws TypeError when the shape was not added: its row would pass for one of another shape */
  numberOf (shape: Shape): number {
    const number = shape === this.#shapes[0] ? 0 : this.#numbers?.get(shape)
    if (number === undefined) throw new TypeError(`the field layout ${shape.text} was not added`)
    return number
  }

  /** A row behind the number of its shape; readRow reads it. */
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
 * @param most names that a shape may have. Default: those of one write; a record may have more
 * @throws RangeError when the bytes end too early, or no writer could have made them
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
  const met = new Set<string>()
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
    if (met.has(shape.text)) throw new RangeError('a field layout is listed twice')
    met.add(shape.text)
    shapes.push(shape)
  }
  return shapes
}

/** Null where a name comes twice. */
function readShape (reader: ByteReader, length: number, set: number): Shape | null {
  const { bytes, from, to } = reader.pieces(length)
  const text = latin1Of({ bytes, from, to })
  const known = readBefore.get(text)
  if (known?.set === set) return known
  const again = new ByteReader(bytes.subarray(from, to))
  const names = Array.from({ length }, () => again.text())
  if (new Set(names).size < length) return null
  const shape = shapeOf(names, set)
  if (readBefore.size >= MOST_SHAPES) readBefore.clear()
  if (text.length <= MOST_BYTES_PER_SHAPE) readBefore.set(text, shape)
  return shape
}

/**
 * The next row of a piece of bytes with these shapes; null when no writer could have made it.
 * @param into the object that becomes the row. An entry must be new: its decoded fields would stay
 */
export function readRow (
  reader: ByteReader,
  shapes: readonly Shape[],
  limits: Limits,
  into = { shape: NO_NAMES, bytes: '' }
): Row | null {
  const shape = shapes[reader.count()]
  const piece = reader.piece()
  if (shape === undefined || kindOfRow(piece, reader.view, shape.set, limits) === 'none') {
    return null
  }
  into.shape = shape
  into.bytes = latin1Of(piece)
  return into
}

/** As readRow, for a reader that decodes it at once. Null also where it unsets a field. */
export function readRecordRow (
  reader: ByteReader,
  shapes: readonly Shape[],
  limits: Limits
): Row | null {
  const shape = shapes[reader.count()]
  const piece = reader.piece()
  if (shape === undefined || shape.set < shape.names.length) return null
  const kind = kindOfRow(piece, reader.view, shape.set, limits)
  return kind === 'none' ? null : { shape, bytes: latin1Of(piece), isAscii: kind === 'ascii' }
}
