/**
 * Memory for the packed records of one shard, outside the JavaScript heap.
 *
 *   cell    id (4) | capacity (2) | bytes in use (2) | contents
 *   place   page number (18 bits) | offset / 8 (13 bits)
 *
 * Cells are appended to the current page. When that is full, a page that is at least a quarter
 * unused is compacted in place and becomes the current one. So no step copies more than a page,
 * and memory is reused without waiting for the garbage collector. A small shard has one page that
 * grows.
 *
 *   invariants   the cells of a page lie back to back; a released cell has the id 0; no place is 0
 */
const PAGE_BYTES = 65_536
const MIN_PAGE_BYTES = 256
const ALIGNMENT = 8
const OFFSET_BITS = 13
const CAPACITY_AT = 4
const USED_AT = 6
/** A page with at most this share in use is worth compacting. */
const SPARSE = 0.75
const GROWTH = 1.5
/** The size of the heap objects of a page. */
const PAGE_OVERHEAD_BYTES = 330

export const CELL_HEADER_BYTES = 8
/** A cell of this size fits into any sparse page. */
export const MAX_CELL_BYTES = PAGE_BYTES * (1 - SPARSE) - ALIGNMENT

export class Page {
  readonly bytes: Buffer
  readonly view: DataView
  top = ALIGNMENT
  liveBytes = 0
  isQueued = false

  constructor (length: number) {
    this.bytes = Buffer.allocUnsafeSlow(length)
    this.view = new DataView(this.bytes.buffer)
  }

  /** Where the contents of a cell end. */
  endOf (cell: number): number {
    return cell + this.view.getUint16(cell + USED_AT, true)
  }

  setEnd (cell: number, end: number): void {
    this.view.setUint16(cell + USED_AT, end - cell, true)
  }

  capacityOf (cell: number): number {
    return this.view.getUint16(cell + CAPACITY_AT, true)
  }
}

/** The offset of a cell in its page. */
export function offsetOf (place: number): number {
  return (place & (1 << OFFSET_BITS) - 1) * ALIGNMENT
}

function aligned (bytes: number): number {
  return bytes + ALIGNMENT - 1 & -ALIGNMENT
}

/** Maps the id of each cell to its place. */
export interface Places {
  placeOf(id: number): number
  setPlace(id: number, place: number): void
}

export class Pages {
  /** The total memory of all pages. */
  bytes = 0
  liveBytes = 0
  readonly #places: Places
  #pages: Array<Page | undefined> = []
  #current = 0
  /** A FIFO queue of the pages that were sparse when one of their cells was released. */
  readonly #sparse: number[] = []

  constructor (places: Places) {
    this.#places = places
  }

  pageOf (place: number): Page {
    return this.#pages[place >>> OFFSET_BITS] as Page
  }

  /**
   * Gives an id a cell of at least this size, with the contents of its old cell if it has one.
   * Other cells may move. @returns its place
   */
  allocate (id: number, bytes: number): number {
    const capacity = aligned(bytes)
    let page = this.#pages[this.#current]
    if (page === undefined || page.top + capacity > page.bytes.length) {
      page = this.#makeRoom(capacity)
    }
    const [cell, old] = [page.top, this.#places.placeOf(id)]
    if (old > 0) {
      const [source, from] = [this.pageOf(old), offsetOf(old)]
      source.bytes.copy(page.bytes, cell, from, source.endOf(from))
      this.release(old)
    }
    this.liveBytes += capacity
    return this.#append(page, this.#current, id, capacity)
  }

  #append (page: Page, number: number, id: number, capacity: number): number {
    const place = number << OFFSET_BITS | page.top / ALIGNMENT
    page.view.setInt32(page.top, id, true)
    page.view.setUint16(page.top + CAPACITY_AT, capacity, true)
    page.top += capacity
    page.liveBytes += capacity
    this.#places.setPlace(id, place)
    return place
  }

  release (place: number): void {
    const [page, cell] = [this.pageOf(place), offsetOf(place)]
    const capacity = page.capacityOf(cell)
    page.view.setInt32(cell, 0, true)
    page.liveBytes -= capacity
    this.liveBytes -= capacity
    if (page.isQueued || page.liveBytes > PAGE_BYTES * SPARSE) return
    page.isQueued = true
    this.#sparse.push(place >>> OFFSET_BITS)
  }

  /** Frees a page if a third of the memory is unused. @returns whether it did */
  shrink (): boolean {
    if (this.liveBytes === 0 && this.bytes > 0) {
      this.#pages = []
      this.#sparse.length = this.#current = this.bytes = 0
      return true
    }
    const number = this.bytes > this.liveBytes * GROWTH + PAGE_BYTES * 2
      ? this.#nextSparse()
      : undefined
    if (number === undefined) return false
    const page = this.#pages[number] as Page
    page.isQueued = true // it must not become the current page meanwhile
    if (number === this.#current) this.#makeRoom(0)
    for (let cell = ALIGNMENT; cell < page.top; cell += page.capacityOf(cell)) {
      const id = page.view.getInt32(cell, true)
      if (id !== 0) this.allocate(id, page.endOf(cell) - cell)
    }
    this.#setPage(number, undefined)
    return true
  }

  #makeRoom (capacity: number): Page {
    const only = this.#pages.length === 1 ? this.#pages[0] : undefined
    const wanted = aligned((this.liveBytes + capacity + ALIGNMENT) * GROWTH)
    if (this.bytes === 0 || (only !== undefined && only.bytes.length < PAGE_BYTES)) {
      const isRoomy = only !== undefined &&
        this.liveBytes + capacity + ALIGNMENT <= only.bytes.length * SPARSE
      const page = isRoomy ? only : new Page(Math.min(PAGE_BYTES, Math.max(MIN_PAGE_BYTES, wanted)))
      this.#sparse.length = 0
      page.isQueued = false
      this.#setPage(0, page)
      if (only !== undefined) this.#compact(only, page, 0)
      if (page.top + capacity <= page.bytes.length) return page
    }
    const sparse = this.#nextSparse()
    if (sparse !== undefined) {
      const page = this.#pages[this.#current = sparse] as Page
      this.#compact(page, page, sparse)
      return page
    }
    const [unused, page] = [this.#pages.indexOf(undefined), new Page(PAGE_BYTES)]
    this.#setPage(this.#current = unused === -1 ? this.#pages.length : unused, page)
    return page
  }

  #nextSparse (): number | undefined {
    for (let number; (number = this.#sparse.shift()) !== undefined;) {
      const page = this.#pages[number] as Page
      page.isQueued = false
      if (page.liveBytes <= PAGE_BYTES * SPARSE) return number
    }
    return undefined
  }

  #setPage (number: number, page: Page | undefined): void {
    const sizeOf = (it?: Page): number =>
      it === undefined ? 0 : it.bytes.length + PAGE_OVERHEAD_BYTES
    this.bytes += sizeOf(page) - sizeOf(this.#pages[number])
    this.#pages[number] = page
  }

  /** Moves the live cells to the start of `target`, which may be the same page. */
  #compact (source: Page, target: Page, number: number): void {
    const { top } = source
    this.liveBytes -= source.liveBytes
    target.top = ALIGNMENT
    target.liveBytes = 0
    for (let cell = ALIGNMENT, next; cell < top; cell = next) {
      next = cell + source.capacityOf(cell)
      const [id, end] = [source.view.getInt32(cell, true), source.endOf(cell)]
      if (id === 0) continue
      if (target !== source) source.bytes.copy(target.bytes, target.top, cell, end)
      else if (cell !== target.top) target.bytes.copyWithin(target.top, cell, end)
      this.#append(target, number, id, aligned(end - cell))
    }
    this.liveBytes += target.liveBytes
  }
}
