/**
 * Off-heap storage for the packed records of one shard: the page allocator, the hash index, and the
 * byte layout of an entry.
 *
 *   cell    id (4) | capacity (2) | bytes in use (2) | contents
 *   place   page number (18 bits) | offset / 8 (13 bits)
 *
 * Cells are appended to the current page. When that is full, a page that is at least a quarter
 * unused is compacted in place and becomes the current one. So no step copies more than a page, and
 * memory is reused without waiting for the garbage collector. A small shard has one page that
 * grows.
 *
 * Invariants:
 * - The cells of a page are contiguous.
 * - A released cell has the id 0.
 * - No place is 0.
 */
import { latin1Of, type WrittenBuffer } from '../base/bytes.js'
import { NO_FIELD_STATES } from '../fields/registry.js'
import { NO_ROW } from '../row/row.js'
import type { Cut, Shape } from '../row/shape.js'
import { Entry } from './entry.js'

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
interface Places {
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
      page = this.#ensureCapacity(capacity)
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
    if (number === this.#current) this.#ensureCapacity(0)
    for (let cell = ALIGNMENT; cell < page.top; cell += page.capacityOf(cell)) {
      const id = page.view.getInt32(cell, true)
      if (id !== 0) this.allocate(id, page.endOf(cell) - cell)
    }
    this.#setPage(number, undefined)
    return true
  }

  #ensureCapacity (capacity: number): Page {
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

/*
 * A hash table from key hashes to record ids, and from ids to places. It holds no keys, so the
 * caller compares them. An id stays the same for as long as its record exists.
 *
 * It uses linear hashing (Litwin, 1980): each new id splits one bucket, so there is never a pause
 * to rebuild the table. One array holds everything, in rows of four numbers. Row n has the hash,
 * the next id in the same bucket and the place of id n, and the first id in bucket n.
 */

const ROW = 4
const HASH = 0
const NEXT = 1
const PLACE = 2
const FIRST = 3

export class KeyIndex implements Places {
  size = 0
  /** An exclusive upper bound on the ids. It is also the number of buckets. */
  end = 1
  /** It starts at 64 bytes, the most that V8 allocates cheaply on its heap. */
  #rows = new Int32Array(4 * ROW)
  /** The greatest power of two up to `end`. */
  #level = 1
  /** Unused ids are linked through NEXT. */
  #free = 0

  get bytes (): number {
    return this.#rows.byteLength
  }

  /** 0 for an unused id. */
  placeOf (id: number): number {
    return this.#rows[id * ROW + PLACE] as number
  }

  setPlace (id: number, place: number): void {
    this.#rows[id * ROW + PLACE] = place
  }

  /** The next id with this hash, or 0. @param after 0 for the first */
  next (hash: number, after: number): number {
    const rows = this.#rows
    let id = rows[after === 0 ? this.#headOf(hash) : after * ROW + NEXT] as number
    while (id !== 0 && rows[id * ROW + HASH] !== hash) id = rows[id * ROW + NEXT] as number
    return id
  }

  /** @returns a new id, with the place 0 */
  add (hash: number): number {
    let id = this.#free
    if (id === 0) id = this.#grow()
    else this.#free = this.#rows[id * ROW + NEXT] as number
    this.#rows[id * ROW + HASH] = hash
    this.#link(id)
    this.size++
    return id
  }

  delete (id: number): void {
    const rows = this.#rows
    let link = this.#headOf(rows[id * ROW + HASH] as number)
    while (rows[link] !== id) link = (rows[link] as number) * ROW + NEXT
    rows[link] = rows[id * ROW + NEXT] as number
    rows[id * ROW + NEXT] = this.#free
    rows[id * ROW + PLACE] = 0
    this.#free = id
    this.size--
  }

  /** The index in `#rows` of the first id in the hash's bucket. */
  #headOf (hash: number): number {
    const bucket = hash & this.#level * 2 - 1
    return (bucket < this.end ? bucket : bucket - this.#level) * ROW + FIRST
  }

  #link (id: number): void {
    const rows = this.#rows
    const head = this.#headOf(rows[id * ROW + HASH] as number)
    rows[id * ROW + NEXT] = rows[head] as number
    rows[head] = id
  }

  /** Adds a row, and splits a bucket for it. @returns its id */
  #grow (): number {
    const id = this.end++
    if (id * ROW === this.#rows.length) {
      const larger = new Int32Array(Math.max(16, Math.ceil(id * GROWTH)) * ROW)
      larger.set(this.#rows)
      this.#rows = larger
    }
    const [rows, split] = [this.#rows, (id - this.#level) * ROW + FIRST]
    if (this.end === this.#level * 2) this.#level *= 2
    let moving = rows[split] as number
    rows[split] = 0
    while (moving !== 0) {
      const next = rows[moving * ROW + NEXT] as number
      this.#link(moving)
      moving = next
    }
    return id
  }
}

/*
 * A part is one entry of a packed record.
 *
 *   part   head (4) | incarnation (4) | clock (6) | version (8) | more numbers (8 each) | values
 *   head   length of the values (14 bits) | flags (5 bits) | number of the field layout (13 bits)
 *
 * The optional numbers are the stamp if it differs from the version, the expiry, the write time of
 * a put with a position, and the three numbers of a copy's lineage. These bytes never leave memory,
 * so their layout may change freely.
 */

const LENGTH_MASK = 0x3fff
const CLEARS = 1 << 14
const HAS_STAMP = 1 << 15
const EXPIRES = 1 << 16
const IS_COPY = 1 << 17
const HAS_WRITTEN = 1 << 18
const FLAGS = CLEARS | HAS_STAMP | EXPIRES | IS_COPY | HAS_WRITTEN
const SHAPE_SHIFT = 19
const INCARNATION_AT = 4
const CLOCK_AT = 8
const VERSION_AT = 14
export const PART_HEADER_BYTES = 22
const NUMBER_BYTES = 8
const HALF = 2 ** 32

/**
 * Whether the entry can be packed: it has values, has no unsets, and its version was not raised.
 */
export function isPackable ({ shape, extra }: Entry): boolean {
  return shape.set > 0 && shape.set === shape.names.length && (extra === null || extra.late === 0)
}

function flagsOf (entry: Entry): number {
  return (entry.clears ? CLEARS : 0) | (entry.stamp === entry.version ? 0 : HAS_STAMP) |
    ((entry.extra?.expires ?? 0) > 0 ? EXPIRES : 0) | (entry.copied === null ? 0 : IS_COPY) |
    (entry.extra?.written === undefined ? 0 : HAS_WRITTEN)
}

function valuesOffset (head: number): number {
  return PART_HEADER_BYTES +
    NUMBER_BYTES * ((head >> 15 & 1) + (head >> 16 & 1) + (head >> 17 & 1) * 3 + (head >> 18 & 1))
}

export function sizeOfPart (entry: Entry): number {
  return valuesOffset(flagsOf(entry)) + entry.bytes.length
}

/** Reads the head of a part, which the functions below take as `head`. */
export function headAt ({ view }: Page, at: number): number {
  return view.getInt32(at, true)
}

export function isExpiring (head: number): boolean {
  return (head & EXPIRES) !== 0
}

export function lengthOf (head: number): number {
  return valuesOffset(head) + (head & LENGTH_MASK)
}

export function shapeNumberOf (head: number): number {
  return head >>> SHAPE_SHIFT
}

export function clears (head: number): boolean {
  return (head & CLEARS) !== 0
}

/** 0 while the entry is pending. */
export function incarnationAt ({ view }: Page, at: number): number {
  return view.getUint32(at + INCARNATION_AT, true)
}

export function clockAt ({ view }: Page, at: number): number {
  const [low, high] = [view.getUint32(at + CLOCK_AT, true), view.getUint16(at + CLOCK_AT + 4, true)]
  return high === 0 ? low : high * HALF + low
}

export function setDot ({ view }: Page, at: number, incarnation: number, clock: number): void {
  view.setUint32(at + INCARNATION_AT, incarnation, true)
  view.setUint32(at + CLOCK_AT, clock, true)
  view.setUint16(at + CLOCK_AT + 4, clock / HALF, true)
}

/** Above 0 if a write of this version and stamp is later than the part, and 0 if they tie. */
export function orderAgainst ({ view }: Page, at: number, version: number, stamp: number): number {
  const own = view.getFloat64(at + VERSION_AT, true)
  if (version !== own) return version > own ? 1 : -1
  const hasStamp = (view.getInt32(at, true) & HAS_STAMP) !== 0
  return Math.sign(stamp - (hasStamp ? view.getFloat64(at + PART_HEADER_BYTES, true) : own))
}

/** @returns where the part ends */
export function writePart (page: Page, at: number, entry: Entry, shapeNumber: number): number {
  const [{ view }, { bytes, copied }, flags] = [page, entry, flagsOf(entry)]
  view.setInt32(at, shapeNumber << SHAPE_SHIFT | flags | bytes.length, true)
  setDot(page, at, entry.incarnation, entry.clock)
  view.setFloat64(at + VERSION_AT, entry.version, true)
  let end = at + PART_HEADER_BYTES
  if ((flags & HAS_STAMP) !== 0) end = writeNumber(view, end, entry.stamp)
  if ((flags & EXPIRES) !== 0) end = writeNumber(view, end, entry.extra?.expires ?? 0)
  if ((flags & HAS_WRITTEN) !== 0) end = writeNumber(view, end, entry.writtenAt)
  if (copied !== null) {
    for (const number of [copied.of, copied.clock, copied.copies]) {
      end = writeNumber(view, end, number)
    }
  }
  return end + (page.bytes as WrittenBuffer).latin1Write(bytes, end, bytes.length)
}

function writeNumber (view: DataView, at: number, number: number): number {
  view.setFloat64(at, number, true)
  return at + NUMBER_BYTES
}

/** A range of a page as a Latin-1 string, so that one native call serves all parts of a record. */
export interface PageText {
  readonly text: string
  readonly from: number
}

/** @param text a string that contains the part. Without it, the values get their own string */
export function readPart (
  page: Page,
  at: number,
  key: string,
  shape: Shape,
  text?: PageText
): Entry {
  const { view } = page
  const [head, version] = [view.getInt32(at, true), view.getFloat64(at + VERSION_AT, true)]
  const stamp = (head & HAS_STAMP) === 0 ? version : view.getFloat64(at + PART_HEADER_BYTES, true)
  const incarnation = incarnationAt(page, at)
  const entry = new Entry(key, version, stamp, NO_ROW, clears(head), incarnation, clockAt(page, at))
  const from = at + valuesOffset(head)
  entry.shape = shape
  const to = from + (head & LENGTH_MASK)
  entry.bytes = text?.text.slice(from - text.from, to - text.from) ??
    latin1Of({ bytes: page.bytes, from, to })
  if ((head & (EXPIRES | HAS_WRITTEN)) !== 0) {
    const after = (flags: number): number => view.getFloat64(at + valuesOffset(head & flags), true)
    const expires = (head & EXPIRES) === 0 ? 0 : after(HAS_STAMP)
    entry.extra = (head & HAS_WRITTEN) === 0
      ? { expires, late: 0, fieldStates: NO_FIELD_STATES }
      : { expires, late: 0, written: after(HAS_STAMP | EXPIRES), fieldStates: NO_FIELD_STATES }
  }
  if ((head & IS_COPY) !== 0) {
    const before = (numbers: number): number => view.getFloat64(from - numbers * NUMBER_BYTES, true)
    entry.copied = { of: before(3), clock: before(2), copies: before(1) }
  }
  return entry
}

/**
 * Moves a part down to `to`, with only the values that the cut keeps.
 * @param shapeNumber the number of the cut's field layout
 * @returns the new end of the part
 */
export function cutPart (
  page: Page,
  at: number,
  to: number,
  cut: Cut,
  shapeNumber: number
): number {
  const [{ bytes, view }, head] = [page, headAt(page, at)]
  const start = to + valuesOffset(head)
  let [from, end] = [at + valuesOffset(head), start]
  if (to !== at) bytes.copyWithin(to, at, from)
  for (const isKept of cut.keeps) {
    const next = endOfValue(bytes, from)
    if (isKept && end === from) end = next
    else if (isKept) { while (from < next) bytes[end++] = bytes[from++] as number }
    from = next
  }
  view.setInt32(to, shapeNumber << SHAPE_SHIFT | head & FLAGS | end - start, true)
  return end
}

/** Skips one CBOR value, which was checked when it arrived. */
function endOfValue (bytes: Buffer, from: number): number {
  let at = from
  for (let items = 1; items > 0; items--) {
    const head = bytes[at++] as number
    const [major, info] = [head >> 5, head & 31]
    const width = info < 24 ? 0 : 1 << info - 24
    const count = major < 2 || major === 7 ? 0 : width === 0 ? info : bytes.readUIntBE(at, width)
    at += width
    if (major < 4) at += count
    else items += major === 5 ? count * 2 : count
  }
  return at
}
