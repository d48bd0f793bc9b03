/**
 * A sketch of the deletes that an earlier release had forgotten (SPEC E28). Only migrated stores
 * have one, and the replicas that have fetched from them. A cell stands for all names whose hashes
 * begin with the same bits, and holds the greatest version of their tombstones. A sketch with too
 * many cells drops a bit, which merges neighbouring cells. It is a count-min sketch with one row,
 * and with maxima in place of counts (Cormode and Muthukrishnan, 2005).
 *
 * A store of schema 1 has tombstones whose cell is unknown, because it kept a short hash of their
 * names or no name at all. Their greatest version is the `base`, which applies to every name.
 *
 * Invariants:
 * - No forgotten tombstone is newer than its cell, so the sketch errs only towards "deleted".
 * - The result of joining sketches does not depend on their order.
 */
import type { CompactedTombstone } from '../archive/table.js'
import type { ByteReader } from '../bytes/byte-reader.js'
import type { ByteWriter } from '../bytes/byte-writer.js'

export interface TombstoneSketch {
  /** How many leading bits of a hash select its cell. */
  readonly bits: number
  /** The cells in use, ascending. */
  readonly cells: Uint32Array
  readonly versions: Float64Array
  /** Absent unless the shard was migrated. Cell 0 is then in use, with at least this version. */
  readonly base?: number
}

export const SKETCH_CELL_BYTES = 12
const MOST_BITS = 32
/** No release wrote more by default. */
const MOST_CELLS = 4096
/** Added to the encoded `bits` if a base follows. */
const HAS_BASE = 0x80

export const NO_SKETCH: TombstoneSketch = {
  bits: MOST_BITS,
  cells: new Uint32Array(0),
  versions: new Float64Array(0)
}

type Cell = [cell: number, version: number]

/** Schema 1 hashed names to 32 bits. Its tombstones keep these hashes, with zeros above them. */
export function isShortHash (hash: bigint): boolean {
  return hash <= 0xffffffffn
}

export function sketchOf (
  purgedVersions: ReadonlyArray<Pick<CompactedTombstone, 'hash' | 'version'>>
): TombstoneSketch {
  if (purgedVersions.length === 0) return NO_SKETCH
  const cells = purgedVersions.map(({ hash, version }): Cell => [cellOf(hash, MOST_BITS), version])
  let base = -1
  for (const { hash, version } of purgedVersions) if (isShortHash(hash)) base = Math.max(base, version)
  return withBase(sketchOfCells(MOST_BITS, cells), base)
}

/** A sketch for tombstones with unknown names, none of which is newer than `version`. */
export function sketchOfUnknownNames (version: number): TombstoneSketch {
  return withBase(sketchOfCells(MOST_BITS, [[0, version]]), version)
}

/** @param base -1 for none */
function withBase (sketch: TombstoneSketch, base: number): TombstoneSketch {
  return base < 0 ? sketch : { ...sketch, base }
}

function cellOf (hash: bigint, bits: number): number {
  return Number(hash >> BigInt(64 - bits))
}

/** @param mostCells at least 1 */
export function joinSketches (a: TombstoneSketch, b: TombstoneSketch, mostCells = MOST_CELLS): TombstoneSketch {
  const bits = Math.min(a.bits, b.bits)
  const both = b === NO_SKETCH ? a : mergeSketches(a, b, bits)
  if (both.cells.length <= mostCells) return both
  return mergeSketches(both, NO_SKETCH, bitsFor(both, mostCells))
}

/** @param bits must not exceed the bits of either sketch */
function mergeSketches (a: TombstoneSketch, b: TombstoneSketch, bits: number): TombstoneSketch {
  const most = a.cells.length + b.cells.length
  const [cells, versions] = [new Uint32Array(most), new Float64Array(most)]
  const [widthOfA, widthOfB] = [2 ** (a.bits - bits), 2 ** (b.bits - bits)]
  let count = 0
  for (let i = 0, j = 0; i + j < most;) {
    const ofA = i < a.cells.length ? Math.floor((a.cells[i] as number) / widthOfA) : Infinity
    const ofB = j < b.cells.length ? Math.floor((b.cells[j] as number) / widthOfB) : Infinity
    const version = (ofA <= ofB ? a.versions[i++] : b.versions[j++]) as number
    if (count === 0 || cells[count - 1] !== Math.min(ofA, ofB)) cells[count++] = Math.min(ofA, ofB)
    versions[count - 1] = Math.max(versions[count - 1] as number, version)
  }
  const sketch = { bits, cells: cells.slice(0, count), versions: versions.slice(0, count) }
  return withBase(sketch, Math.max(a.base ?? -1, b.base ?? -1))
}

/** The most bits with which the sketch has at most `mostCells` cells. */
function bitsFor ({ bits, cells }: TombstoneSketch, mostCells: number): number {
  /** For each bit, the number of neighbouring cells that first differ in it. */
  const splitsAtBit = new Uint32Array(bits)
  for (let i = 1; i < cells.length; i++) {
    const bit = Math.clz32((cells[i] as number) ^ (cells[i - 1] as number)) - (MOST_BITS - bits)
    splitsAtBit[bit] = (splitsAtBit[bit] as number) + 1
  }
  let count = 1
  return splitsAtBit.findIndex(more => (count += more) > mostCells)
}

function sketchOfCells (bits: number, given: Cell[]): TombstoneSketch {
  const kept = given.sort((a, b) => a[0] - b[0] || b[1] - a[1])
    .filter((pair, i) => i === 0 || pair[0] !== given[i - 1]?.[0])
  const cells = new Uint32Array(kept.map(pair => pair[0]))
  return { bits, cells, versions: new Float64Array(kept.map(pair => pair[1])) }
}

/** An upper bound on the versions of the name's forgotten tombstones, or -1 if it had none. */
export function sketchedVersion (sketch: TombstoneSketch, hash: bigint): number {
  const { bits, cells, versions, base = -1 } = sketch
  const wanted = cellOf(hash, bits)
  for (let from = 0, to = cells.length; from < to;) {
    const middle = (from + to) >>> 1
    const cell = cells[middle] as number
    if (cell === wanted) return Math.max(base, versions[middle] as number)
    if (cell < wanted) from = middle + 1
    else to = middle
  }
  return base
}

/** An upper bound on the versions of all forgotten tombstones, or 0 if there are none. */
export function newestSketched ({ versions }: TombstoneSketch): number {
  let newest = 0
  for (let i = 0; i < versions.length; i++) newest = Math.max(newest, versions[i] as number)
  return newest
}

/** [number of cells, bits if there are any, base if there is one, cell and version of each] */
export function writeSketch (writer: ByteWriter, sketch: TombstoneSketch): void {
  const { bits, cells, versions, base } = sketch
  writer.count(cells.length)
  if (cells.length > 0) writer.byte(base === undefined ? bits : bits + HAS_BASE)
  if (base !== undefined) writer.count(base)
  cells.forEach((cell, i) => {
    writer.count(cell)
    writer.count(versions[i] as number)
  })
}

/** @throws RangeError when the bytes are not one canonical sketch */
export function readSketch (reader: ByteReader): TombstoneSketch {
  const count = reader.count()
  if (count === 0) return NO_SKETCH
  const head = reader.byte()
  const bits = head & ~HAS_BASE
  const base = head === bits ? -1 : reader.count()
  if (count > reader.left || bits > MOST_BITS) {
    throw new RangeError(`a filter of purged tombstones has ${count} cells and ${bits} bits`)
  }
  const [cells, versions] = [new Uint32Array(count), new Float64Array(count)]
  for (let i = 0, previous = -1; i < count; i++) {
    const cell = reader.count()
    if (cell <= previous || cell >= 2 ** bits) {
      throw new RangeError(`a filter of purged tombstones is malformed at cell ${cell}`)
    }
    cells[i] = previous = cell
    versions[i] = reader.count()
  }
  if (base >= 0 && (cells[0] !== 0 || (versions[0] as number) < base)) {
    throw new RangeError(
      `a filter of purged tombstones is malformed: its first cell lacks the base ${base}`
    )
  }
  return withBase({ bits, cells, versions }, base)
}
