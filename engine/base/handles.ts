/** An unused handle takes a slot in each of two arrays, plus their spare capacity. */
const FREE_HANDLE_BYTES = 20

/** Assigns small positive integers to objects, so that typed arrays can refer to them. */
export class Handles<T> {
  #items: Array<T | undefined> = []
  #free: number[] = []

  get size (): number {
    return this.#items.length - this.#free.length
  }

  /** The memory of unused handles, which is released only when no handle is in use. */
  get spareBytes (): number {
    return this.#free.length * FREE_HANDLE_BYTES
  }

  add (item: T): number {
    const handle = this.#free.pop() ?? this.#items.length + 1
    this.#items[handle - 1] = item
    return handle
  }

  get (handle: number): T {
    return this.#items[handle - 1] as T
  }

  set (handle: number, item: T): void {
    this.#items[handle - 1] = item
  }

  delete (handle: number): void {
    this.#items[handle - 1] = undefined
    if (this.#free.push(handle) < this.#items.length) return
    this.#items = []
    this.#free = []
  }
}
