/**
 * An update as data that can be bent: read leniently, written without any check. This has the
 * layout of engine/log/update.ts and none of its rules, nor any of its code, so a forgery is any
 * change to this data.
 */

export interface WireShape {
  names: string[]
  set: number
}

export interface WireEntry {
  /** Say which of the parts are written. */
  marks: number
  key: Uint8Array
  /** Of a copy: incarnation, clock, copies. */
  lineage?: number[]
  /** The distance from the base, and that of the stamp from the version. */
  version: number
  stamp: number
  shape: number
  row: Uint8Array
  extra: Uint8Array
}

export interface WireRun {
  length: number
  /** Null for superseded entries. */
  entries: WireEntry[] | null
}

export interface WireSection {
  incarnation: number
  clock: number
  runs: WireRun[]
  count?: number
}

export interface WireUpdate {
  form: number
  shapes: WireShape[]
  shapeCount?: number
  base: number
  sections: WireSection[]
  count?: number
}

export const MARKS = { clears: 1, stamp: 2, row: 4, extra: 8, copy: 16 } as const
export const FORM = 0xe2

class Reader {
  #at = 0
  constructor (readonly bytes: Uint8Array) {}

  byte (): number {
    const byte = this.bytes[this.#at++]
    if (byte === undefined) throw new RangeError('no writer made this')
    return byte
  }

  number (): number {
    for (let sum = 0, weight = 1;; weight *= 128) {
      const byte = this.byte()
      sum += (byte & 127) * weight
      if (byte < 128) return sum
    }
  }

  signed (): number {
    const number = this.number()
    return number % 2 === 0 ? number / 2 : -(number + 1) / 2
  }

  part (): Uint8Array {
    const length = this.number()
    return this.bytes.slice(this.#at, this.#at += length)
  }
}

/** Reads an update that a writer made. */
export function readWire (bytes: Uint8Array): WireUpdate {
  const reader = new Reader(bytes)
  const form = reader.byte()
  const shapes = times(reader.number(), (): WireShape => {
    const count = reader.number()
    const set = reader.number()
    return { set, names: times(count, () => textOf(reader.part())) }
  })
  const base = reader.number()
  const sections = times(reader.number(), (): WireSection => ({
    incarnation: reader.number(),
    clock: reader.number(),
    runs: times(reader.number(), () => {
      const head = reader.number()
      const length = Math.floor(head / 2)
      return { length, entries: head % 2 === 0 ? null : times(length, () => readEntry(reader)) }
    })
  }))
  return { form, shapes, base, sections }
}

function readEntry (reader: Reader): WireEntry {
  const marks = reader.byte()
  const has = (mark: number): boolean => (marks & mark) !== 0
  return {
    marks,
    key: reader.part(),
    lineage: has(MARKS.copy) ? [reader.number(), reader.number(), reader.number()] : [],
    version: reader.signed(),
    stamp: has(MARKS.stamp) ? reader.signed() : 0,
    shape: has(MARKS.row) ? reader.number() : 0,
    row: has(MARKS.row) ? reader.part() : new Uint8Array(0),
    extra: has(MARKS.extra) ? reader.part() : new Uint8Array(0)
  }
}

export function writeWire (wire: WireUpdate): Uint8Array {
  const { form, shapes, shapeCount = shapes.length, base, sections, count = sections.length } = wire
  const parts: Uint8Array[] = [Uint8Array.of(form), numberBytes(shapeCount)]
  for (const { names, set } of shapes) {
    parts.push(
      numberBytes(names.length),
      numberBytes(set),
      ...names.map(name => sized(bytesOf(name)))
    )
  }
  parts.push(numberBytes(base), numberBytes(count))
  for (const { incarnation, clock, runs, count: announced = runs.length } of sections) {
    parts.push(numberBytes(incarnation), numberBytes(clock), numberBytes(announced))
    for (const { length, entries } of runs) {
      parts.push(numberBytes(length * 2 + (entries === null ? 0 : 1)))
      parts.push(...(entries ?? []).map(entryBytes))
    }
  }
  return Uint8Array.from(Buffer.concat(parts))
}

function entryBytes (
  { marks, key, lineage = [], version, stamp, shape, row, extra }: WireEntry
): Uint8Array {
  const has = (mark: number): boolean => (marks & mark) !== 0
  return Buffer.concat([Uint8Array.of(marks), sized(key), ...lineage.map(it => numberBytes(it)),
    signedBytes(version), ...has(MARKS.stamp) ? [signedBytes(stamp)] : [],
    ...has(MARKS.row) ? [numberBytes(shape), sized(row)] : [],
    ...has(MARKS.extra) ? [sized(extra)] : []])
}

/** NaN becomes a number that never ends and is worth nothing. */
function numberBytes (number: number): Uint8Array {
  if (Number.isNaN(number)) return new Uint8Array(160).fill(0x80, 0, 159)
  const bytes: number[] = []
  let left = number
  for (; left > 127; left = Math.floor(left / 128)) bytes.push(left % 128 + 128)
  return Uint8Array.from([...bytes, left])
}

function signedBytes (number: number): Uint8Array {
  return numberBytes(number < 0 ? -2 * number - 1 : 2 * number)
}

export function sized (bytes: Uint8Array): Uint8Array {
  return Buffer.concat([numberBytes(bytes.length), bytes])
}

export const bytesOf = (text: string): Uint8Array => Uint8Array.from(Buffer.from(text))
export const textOf = (bytes: Uint8Array): string => Buffer.from(bytes).toString()

/** The put of one field with this value in CBOR: `row` may be anything. */
export function putOf (row: Uint8Array, version = 1): WireEntry {
  const nothing = new Uint8Array(0)
  return { marks: MARKS.row, key: bytesOf('k'), version, stamp: 0, shape: 0, row, extra: nothing }
}

/** A whole update of some entries, behind each other, or of superseded ones. */
export function updateOf (
  incarnation: number,
  clock: number,
  entries: readonly WireEntry[] | number,
  shapes: readonly WireShape[] = [{ names: ['x'], set: 1 }],
  base = 0
): Uint8Array {
  const isDead = typeof entries === 'number'
  const run = { length: isDead ? entries : entries.length, entries: isDead ? null : [...entries] }
  return writeWire({
    form: FORM,
    shapes: isDead ? [] : [...shapes],
    base,
    sections: [{ incarnation, clock, runs: [run] }]
  })
}

function times<T> (count: number, make: () => T): T[] {
  return Array.from({ length: count }, make)
}
