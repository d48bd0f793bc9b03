/**
 * Numbers for the field layouts of a shard's packed records. They are reference counted, so a feed
 * that keeps inventing field names does not fill the table.
 */
import type { Shape } from '../row/shape.js'

export const SHAPE_BITS = 13
/** Up to this many layouts are searched linearly. Most shards have no more, and need no Map. */
const FEW = 16
/** The heap overhead of a layout with its `text`, and of each name apart from its characters. */
const SHAPE_BYTES = 230
const NAME_BYTES = 16

export class ShapeNumbers {
  readonly #shapes: Array<Shape | undefined> = []
  readonly #uses: number[] = []
  #numbers: Map<Shape, number> | undefined
  #size = 0

  hasCapacity (count: number): boolean {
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

/** The approximate heap size of a field layout. */
export function heapOfShape ({ names, nameBytes }: Shape): number {
  return SHAPE_BYTES + names.length * NAME_BYTES + 2 * nameBytes
}
