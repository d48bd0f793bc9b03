/**
 * The records of one shard, by key. A record has one of two forms, and keeps its id in both.
 *
 *   packed    one cell of a page (packed-storage.ts): key length (2) | key | its entries, as parts
 *   objects   a linked list of entries (record.ts)
 *
 * Records of plain values are packed, so the heap does not grow with them. Records with tombstones,
 * counters or sets are objects, and so are very large or wide ones.
 *
 * `put` merges the usual write directly into the bytes. In every other case the caller unpacks the
 * record, applies the general rules, and packs it again. Readers get copies of packed entries.
 *
 * The parts of a record are in ascending order, and share no field.
 */
import { latin1Of, textOf } from '../base/bytes.js'
import { Handles } from '../base/collections.js'
import { hashOfKey } from '../base/hash.js'
import type { Limits } from '../limits.js'
import { cutOf, NO_NAMES, type Shape } from '../row/shape.js'
import { bytesOfRow, type Entry } from './entry.js'
import { CELL_HEADER_BYTES, clears, clockAt, cutPart, headAt, incarnationAt, isExpiring, isPackable,
  KeyIndex, lengthOf, MAX_CELL_BYTES, offsetOf, orderAgainst, Pages, readPart, setDot,
  shapeNumberOf, sizeOfPart, writePart, type Page, type PageText } from './packed-storage.js'

/*
 * Numbers for the field layouts of a shard's packed records. They are reference counted, so a feed
 * that keeps inventing field names does not fill the table.
 */

export const SHAPE_BITS = 13
/** Up to this many layouts are searched linearly. Most shards have no more, and need no Map. */
const FEW = 16
/** The heap overhead of a layout with its `text`, and of each name apart from its characters. */
const SHAPE_BYTES = 230
const NAME_BYTES = 16

class ShapeNumbers {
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

/** This is limited because each write scans all parts of its record. */
const MAX_PARTS = 32
const SMALL_CELL_BYTES = 1024
const KEY_AT = CELL_HEADER_BYTES + 2

/** Read access to a shard's records. Packed ones are copied, so changing them has no effect. */
export interface Records extends Iterable<[key: string, head: Entry]> {
  readonly size: number
  /** The first entry of a record. */
  get(key: string): Entry | undefined
  /** The first entry of the record that an entry of the log belongs to. */
  headOf(entry: Entry): Entry
  has(key: string): boolean
  /** An iteration visits each record that exists throughout it exactly once. */
  keys(): IterableIterator<string>
  values(): IterableIterator<Entry>
}

export interface PartSink {
  /** Reports that a part has lost its last field. The incarnation is 0 if it was pending. */
  onSuperseded(incarnation: number, clock: number): void
}

/**
 * Caches the last lookup, because a write looks up its key several times. All tables share it,
 * since a caller's key may keep a long string alive (see detachedText).
 */
const last = { index: undefined as KeyIndex | undefined, key: '', hash: 0, id: 0 }

export class RecordTable implements Records {
  /** A negative place is the negated handle of the first entry of an unpacked record. */
  readonly #index = new KeyIndex()
  readonly #pages = new Pages(this.#index)
  readonly #shapes = new ShapeNumbers()
  readonly #objects = new Handles<Entry>()
  readonly #limits: Pick<Limits, 'maxRecordBytes'>
  readonly #seed: number

  /** @param seed should be random, so that callers cannot choose colliding keys */
  constructor (limits: Pick<Limits, 'maxRecordBytes'>, seed: number) {
    this.#limits = limits
    this.#seed = seed | 0
  }

  get size (): number {
    return this.#index.size
  }

  /** The memory of its pages and its index. */
  get bytes (): number {
    return this.#pages.bytes + this.#index.bytes + this.#objects.spareBytes
  }

  /** The bytes of the packed records alone. */
  get packedBytes (): number {
    return this.#pages.liveBytes
  }

  get shapes (): Iterable<Shape> {
    return this.#shapes
  }

  /** The id of a record, or 0. */
  find (key: string): number {
    if (last.index === this.#index && last.key === key) return last.id
    const hash = hashOfKey(key, this.#seed)
    let id = this.#index.next(hash, 0)
    while (id !== 0 && !this.#hasKey(id, key)) id = this.#index.next(hash, id)
    last.index = this.#index
    last.key = key
    last.hash = hash
    return last.id = id
  }

  #hasKey (id: number, key: string): boolean {
    const place = this.#index.placeOf(id)
    if (place < 0) return this.#objects.get(-place).key === key
    const [page, cell] = [this.#pages.pageOf(place), offsetOf(place)]
    const [{ bytes }, from] = [page, cell + KEY_AT]
    let isSame = partsAt(page, cell) - from === key.length
    for (let i = 0; isSame && i < key.length; i++) {
      const unit = key.charCodeAt(i)
      isSame = unit < 0x80 && unit === bytes[from + i]
    }
    return isSame || keyIn(page, cell) === key
  }

  /** Allocates an id for the key that `find` has just missed. */
  #newId (): number {
    return last.id = this.#index.add(last.hash)
  }

  isPacked (id: number): boolean {
    return this.#index.placeOf(id) > 0
  }

  has (key: string): boolean {
    return this.find(key) !== 0
  }

  get (key: string): Entry | undefined {
    const id = this.find(key)
    return id === 0 ? undefined : this.headAt(id, key)
  }

  headOf (entry: Entry): Entry {
    return entry.first ?? this.get(entry.key) as Entry
  }

  /** The first entry of a record. */
  headAt (id: number, knownKey?: string): Entry {
    const place = this.#index.placeOf(id)
    if (place < 0) return this.#objects.get(-place)
    const [page, cell] = [this.#pages.pageOf(place), offsetOf(place)]
    const text = textOfCell(page, cell)
    return this.#readAll(page, cell, knownKey ?? keyIn(page, cell, text), text)
  }

  #readAll (page: Page, cell: number, key: string, text?: PageText): Entry {
    const end = page.endOf(cell)
    let at = partsAt(page, cell)
    const first = this.#read(page, at, key, text)
    first.first = first
    for (let entry = first; (at += lengthOf(headAt(page, at))) < end;) {
      entry = entry.next = this.#read(page, at, key, text)
      entry.first = first
    }
    return first
  }

  #read (page: Page, at: number, key: string, text?: PageText): Entry {
    return readPart(page, at, key, this.#shapes.at(shapeNumberOf(headAt(page, at))), text)
  }

  *#ids (): Generator<number, void> {
    for (let id = 1; id < this.#index.end; id++) if (this.#index.placeOf(id) !== 0) yield id
  }

  *keys (): IterableIterator<string> {
    for (const id of this.#ids()) {
      const place = this.#index.placeOf(id)
      yield place < 0
        ? this.#objects.get(-place).key
        : keyIn(this.#pages.pageOf(place), offsetOf(place))
    }
  }

  *values (): IterableIterator<Entry> {
    for (const id of this.#ids()) yield this.headAt(id)
  }

  *[Symbol.iterator] (): IterableIterator<[string, Entry]> {
    for (const head of this.values()) yield [head.key, head]
  }

  /** Like `values`, but yields null for each packed record. */
  *objects (): IterableIterator<Entry | null> {
    for (const id of this.#ids()) yield this.isPacked(id) ? null : this.headAt(id)
  }

  /** Whether the record is absent, or is packed and entirely older than this write. */
  isLatest (key: string, version: number, stamp: number): boolean {
    const id = this.find(key)
    const place = this.#index.placeOf(id)
    if (place <= 0) return id === 0
    const [page, cell] = [this.#pages.pageOf(place), offsetOf(place)]
    for (let at = partsAt(page, cell); at < page.endOf(cell); at += lengthOf(headAt(page, at))) {
      if (orderAgainst(page, at, version, stamp) <= 0) return false
    }
    return true
  }

  /**
   * The fast path of a write. It applies if the entry loses nothing, and the record is new or
   * packed and can stay packed. The result equals that of `admit` in record.ts. The entry
   * object is not retained.
   * @returns the id of the record, or 0 if the fast path does not apply and nothing has changed
   */
  put (entry: Entry, sink: PartSink): number {
    if (!isPackable(entry) || !this.#shapes.hasCapacity(MAX_PARTS)) return 0
    const [id, size] = [this.find(entry.key), sizeOfPart(entry)]
    if (id === 0) return this.#store(0, entry, size)
    const place = this.#index.placeOf(id)
    if (place < 0) return 0
    let [page, cell] = [this.#pages.pageOf(place), offsetOf(place)]
    const laterBytes = this.#laterBytes(page, cell, entry, size)
    if (laterBytes === -1) return 0
    this.#takeFromOlder(page, cell, entry, laterBytes, sink)
    const used = page.endOf(cell) - cell
    const capacity = page.capacityOf(cell)
    if (used + size > capacity || (used + size) * 2 < capacity) {
      const moved = this.#pages.allocate(id, used + size)
      page = this.#pages.pageOf(moved)
      cell = offsetOf(moved)
    }
    const at = cell + used - laterBytes
    if (laterBytes > 0) page.bytes.copyWithin(at + size, at, cell + used)
    writePart(page, at, entry, this.#shapes.use(entry.shape))
    page.setEnd(cell, cell + used + size)
    return id
  }

  /** The bytes of the parts that are later than the entry; -1 if `put` cannot merge it. */
  #laterBytes (page: Page, cell: number, entry: Entry, size: number): number {
    const [{ version, stamp, shape }, end] = [entry, page.endOf(cell)]
    let [laterBytes, parts, recordBytes] = [0, 1, bytesOfRow(entry) + end - cell]
    for (let at = partsAt(page, cell), head; at < end; at += lengthOf(head), parts++) {
      head = headAt(page, at)
      const [other, order] = [this.#shapes.at(shapeNumberOf(head)),
        orderAgainst(page, at, version, stamp)]
      if (order === 0) return -1 // the dots break the tie
      if (order < 0) {
        if (clears(head) || cutOf(other, shape).shape !== other) return -1
        laterBytes += lengthOf(head)
      } else if (entry.isExpiring && !isExpiring(head) && (entry.clears || shape.meets(other))) {
        return -1 // the part remains as a tombstone
      } else if (clears(head) && !entry.clears && cutOf(other, shape).shape === NO_NAMES) {
        return -1 // a replacement without fields is a tombstone
      }
      recordBytes += other.nameBytes * 2
    }
    const fits = parts <= MAX_PARTS && end - cell + size <= MAX_CELL_BYTES &&
      recordBytes <= this.#limits.maxRecordBytes
    return fits ? laterBytes : -1
  }

  #takeFromOlder (
    page: Page,
    cell: number,
    entry: Entry,
    laterBytes: number,
    sink: PartSink
  ): void {
    const end = page.endOf(cell)
    let to = partsAt(page, cell)
    for (let at = to, next; at < end; at = next) {
      const head = headAt(page, at)
      const [number, other] = [shapeNumberOf(head), this.#shapes.at(shapeNumberOf(head))]
      const cut = cutOf(other, entry.clears && at < end - laterBytes ? other : entry.shape)
      next = at + lengthOf(head)
      if (cut.shape === other) {
        if (to !== at) page.bytes.copyWithin(to, at, next)
        to += next - at
        continue
      }
      if (cut.shape === NO_NAMES) sink.onSuperseded(incarnationAt(page, at), clockAt(page, at))
      else to = cutPart(page, at, to, cut, this.#shapes.use(cut.shape))
      this.#shapes.release(number)
    }
    page.setEnd(cell, to)
  }

  /**
   * Writes linked entries into a new cell.
   * @param known the id of their unpacked record, or 0 for a new record
   * @param partBytes the packed size of all entries
   * @returns the id, or 0 if they are too large
   */
  #store (known: number, head: Entry, partBytes: number): number {
    const keyBytes = isAscii(head.key) ? head.key.length : Buffer.byteLength(head.key)
    if (KEY_AT + keyBytes + partBytes > MAX_CELL_BYTES) return 0
    const id = known === 0 ? this.#newId() : known
    if (known !== 0) this.#objects.delete(-this.#index.placeOf(id))
    const place = this.#pages.allocate(id, KEY_AT + keyBytes + partBytes)
    const [page, cell] = [this.#pages.pageOf(place), offsetOf(place)]
    page.view.setUint16(cell + CELL_HEADER_BYTES, keyBytes, true)
    let at = cell + KEY_AT
    if (keyBytes > head.key.length) at += page.bytes.write(head.key, at)
    else for (let i = 0; i < keyBytes; i++) page.bytes[at++] = head.key.charCodeAt(i)
    for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
      at = writePart(page, at, entry, this.#shapes.use(entry.shape))
    }
    page.setEnd(cell, at)
    return id
  }

  /** Gives consecutive dots to the pending parts of a record, and appends copies to `logged`. */
  assignDots (id: number, incarnation: number, firstClock: number, logged: Entry[]): void {
    const place = this.#index.placeOf(id)
    if (place <= 0) return
    const [page, cell] = [this.#pages.pageOf(place), offsetOf(place)]
    const text = textOfCell(page, cell)
    const key = keyIn(page, cell, text)
    let clock = firstClock
    for (let at = partsAt(page, cell); at < page.endOf(cell); at += lengthOf(headAt(page, at))) {
      if (incarnationAt(page, at) !== 0) continue
      setDot(page, at, incarnation, clock++)
      logged.push(this.#read(page, at, key, text))
    }
  }

  /** Turns a packed record into objects. @returns its first entry */
  unpack (id: number): Entry {
    const place = this.#index.placeOf(id)
    const [page, cell] = [this.#pages.pageOf(place), offsetOf(place)]
    const head = this.#readAll(page, cell, keyIn(page, cell))
    for (let at = partsAt(page, cell); at < page.endOf(cell); at += lengthOf(headAt(page, at))) {
      this.#shapes.release(shapeNumberOf(headAt(page, at)))
    }
    for (let entry: Entry | null = head; entry !== null; entry = entry.next) entry.first = null
    this.#pages.release(place)
    this.#index.setPlace(id, -this.#objects.add(head))
    return head
  }

  /**
   * Packs a record if possible. @returns its first entry, now a copy, or undefined if it did not
   */
  pack (id: number): Entry | undefined {
    if (this.#index.placeOf(id) >= 0 || !this.#shapes.hasCapacity(MAX_PARTS)) return undefined
    const head = this.headAt(id)
    let [parts, bytes] = [0, 0]
    for (let entry: Entry | null = head; entry !== null; entry = entry.next) {
      if (!isPackable(entry) || ++parts > MAX_PARTS) return undefined
      bytes += sizeOfPart(entry)
    }
    if (this.#store(id, head, bytes) === 0) return undefined
    for (let entry: Entry | null = head; entry !== null; entry = entry.next) entry.first = head
    return head
  }

  /** Sets the first entry of a new or unpacked record. @returns its id */
  setObjects (head: Entry): number {
    const id = this.find(head.key) || this.#newId()
    const place = this.#index.placeOf(id)
    if (place === 0) this.#index.setPlace(id, -this.#objects.add(head))
    else this.#objects.set(-place, head)
    return id
  }

  /** Removes an unpacked record. */
  deleteObjects (key: string): void {
    const id = this.find(key)
    this.#objects.delete(-this.#index.placeOf(id))
    this.#index.delete(id)
    last.id = 0
  }

  /**
   * Releases memory if much of it is unused. The work is bounded by what was freed since last time.
   */
  shrink (): void {
    while (this.#pages.shrink()) continue
  }
}

function isAscii (text: string): boolean {
  let all = 0
  for (let i = 0; i < text.length; i++) all |= text.charCodeAt(i)
  return all < 0x80
}

/** Where the first part of a cell begins. */
function partsAt ({ view }: Page, cell: number): number {
  return cell + KEY_AT + view.getUint16(cell + CELL_HEADER_BYTES, true)
}

/** Returns undefined for a large cell, because any substring would keep all of it in memory. */
function textOfCell (page: Page, cell: number): PageText | undefined {
  const from = cell + KEY_AT
  if (page.endOf(cell) - from > SMALL_CELL_BYTES) return undefined
  return { text: latin1Of({ bytes: page.bytes, from, to: page.endOf(cell) }), from }
}

/** @param text the cell as a string, from which the key can be sliced */
function keyIn (page: Page, cell: number, text?: PageText): string {
  const [{ bytes }, from, to] = [page, cell + KEY_AT, partsAt(page, cell)]
  let all = text === undefined ? 0x80 : 0
  for (let at = from; all < 0x80 && at < to; at++) all |= bytes[at] as number
  return text !== undefined && all < 0x80 ? text.text.slice(0, to - from) : textOf(bytes, from, to)
}
