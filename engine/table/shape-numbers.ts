/**
 * The field layouts that the packed records of a shard use, by number. Uses are counted, so a feed
 * with ever new field names does not fill the table.
 */
import type { Shape } from '../row/shape.js'

export const SHAPE_BITS = 13
/** So many are searched one by one. Most shards have no more, and save a Map. */
const FEW = 16
/** A shape with its text, and each name in it beside its characters. */
const SHAPE_BYTES = 230
const NAME_BYTES = 16

export class ShapeNumbers {
  readonly #shapes: Array<Shape | undefined> = []
  readonly #uses: number[] = []
  #numbers: Map<Shape, number> | undefined
  #size = 0

  hasRoom (count: number): boolean {
    return this.#size + count <= 2 ** SHAPE_BITS
  }

  *[Symbol.iterator] (): Generator<Shape, void> {
    for (const shape of this.#shapes) if (shape !== undefined) yield shape
  }

  at (number: number): Shape {
    return this.#shapes[number] as Shape
  }

  /** Counts a use. @returns the number of the shape */
  use (shape: Shape): number {
    let number = this.#numbers === undefined
      ? this.#shapes.indexOf(shape)
      : this.#numbers.get(shape) ?? -1
    if (number === -1) number = this.#add(shape)
    this.#uses[number] = this.#uses[number] as number + 1
    return number
  }

  release (number: number): void {
    if ((this.#uses[number] = this.#uses[number] as number - 1) > 0) return
    this.#numbers?.delete(this.at(number))
    this.#shapes[number] = undefined
    this.#size--
  }

  #add (shape: Shape): number {
    const shapes = this.#shapes
    const number = this.#size++ < shapes.length ? shapes.indexOf(undefined) : shapes.length
    shapes[number] = shape
    this.#uses[number] = 0
    if (number >= FEW) this.#numbers ??= new Map(shapes.map((each, at) => [each as Shape, at]))
    this.#numbers?.set(shape, number)
    return number
  }
}

/** About what a shape takes of the heap. */
export function heapOfShape ({ names, nameBytes }: Shape): number {
  return SHAPE_BYTES + names.length * NAME_BYTES + 2 * nameBytes
}
