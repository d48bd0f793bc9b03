/**
 * Tables: compacted tombstones as fixed-size rows, sorted by hash. The same bytes are held in
 * memory, stored and sent, so a tombstone costs no object and a lookup is a binary search.
 *
 *   row   hash (8 bytes), version (8), stamp (8), second of the purge (4), route (4), flags (1)
 *
 * A table never changes once it is built.
 */
export interface Timestamped {
  readonly version: number
  readonly stamp: number
}

export interface CompactedTombstone extends Timestamped {
  /** The hash of the deleted name: a key, a field of a key, or an element of a set. */
  readonly hash: bigint
  /** When it was purged, in seconds since 1970. Retention counts from then. */
  readonly sinceS: number
  /** The routing hash of its key. Rows from earlier releases lack it. */
  readonly route?: number
  /**
   * Set if the name expired and was never deleted, or is the identity of an increment. Such rows
   * are kept for a limited time.
   */
  readonly isExpiry?: true
  /**
   * Set for a source position. When the row is dropped, its version (the offset) moves to the row
   * whose hash is its stamp (garbage/identities.ts).
   */
  readonly isPosition?: true
}

export interface TombstoneTable {
  readonly size: number
  readonly rows: DataView
}

/** Two values of `sinceS`: one for deletes and one for expiries. */
export interface PurgeTimes {
  readonly deleteS: number
  readonly expiryS: number
}

export const ROW_BYTES = 33
export const LAST_SECOND = 0xffffffff
/** Sorts before every hash. */
export const BEFORE_ALL = -1n

const [VERSION_AT, STAMP_AT, SINCE_AT, ROUTE_AT, FLAGS_AT] = [8, 16, 24, 28, 32]
const IS_EXPIRY = 1
const HAS_ROUTE = 2
const IS_POSITION = 4

const MAX_INTERPOLATION_STEPS = 8
const halves = new DataView(new ArrayBuffer(8))

export const EMPTY_TABLE: TombstoneTable = tableOver(new Uint8Array(0))

export function isAfter (a: Timestamped, b: Timestamped): boolean {
  return a.version === b.version ? a.stamp > b.stamp : a.version > b.version
}

/** Merges two tombstones of the same name. The result does not depend on their order. */
export function combineTombstones (a: CompactedTombstone, b: CompactedTombstone): CompactedTombstone {
  const { hash, version, stamp } = isAfter(b, a) ? b : a
  const route = Math.max(a.route ?? -1, b.route ?? -1)
  return {
    hash,
    version,
    stamp,
    sinceS: Math.max(a.sinceS, b.sinceS),
    ...route >= 0 && { route },
    ...a.isExpiry && b.isExpiry && { isExpiry: true },
    ...a.isPosition && b.isPosition && { isPosition: true }
  }
}

export function tableOf (tombstones: Iterable<CompactedTombstone>): TombstoneTable {
  const byHash = new Map<bigint, CompactedTombstone>()
  for (const each of tombstones) {
    const other = byHash.get(each.hash)
    byHash.set(each.hash, other === undefined ? each : combineTombstones(each, other))
  }
  const table = tableOver(new Uint8Array(byHash.size * ROW_BYTES))
  BigUint64Array.from(byHash.keys()).sort().forEach((hash, row) => {
    setRow(table, row, byHash.get(hash) as CompactedTombstone)
  })
  return table
}

function tableOver (bytes: Uint8Array): TombstoneTable {
  const rows = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  return { size: bytes.length / ROW_BYTES, rows }
}

function setRow ({ rows }: TombstoneTable, row: number, tombstone: CompactedTombstone): void {
  const { hash, version, stamp, sinceS, route, isExpiry, isPosition } = tombstone
  const at = row * ROW_BYTES
  rows.setBigUint64(at, hash)
  rows.setFloat64(at + VERSION_AT, version)
  rows.setFloat64(at + STAMP_AT, stamp)
  rows.setUint32(at + SINCE_AT, Math.min(sinceS, LAST_SECOND))
  rows.setUint32(at + ROUTE_AT, route ?? 0)
  rows.setUint8(
    at + FLAGS_AT,
    (isExpiry ? IS_EXPIRY : 0) | (route === undefined ? 0 : HAS_ROUTE) |
      (isPosition ? IS_POSITION : 0)
  )
}

export function rowAt (table: TombstoneTable, row: number): CompactedTombstone {
  const [{ rows }, at, route] = [table, row * ROW_BYTES, routeAt(table, row)]
  return {
    hash: hashAt(table, row),
    version: rows.getFloat64(at + VERSION_AT),
    stamp: rows.getFloat64(at + STAMP_AT),
    sinceS: rows.getUint32(at + SINCE_AT),
    ...route !== undefined && { route },
    ...isExpiryAt(table, row) && { isExpiry: true },
    ...isPositionAt(table, row) && { isPosition: true }
  }
}

export function* rowsOf (table: TombstoneTable): Generator<CompactedTombstone, void> {
  for (let row = 0; row < table.size; row++) yield rowAt(table, row)
}

export function hashAt ({ rows }: TombstoneTable, row: number): bigint {
  return rows.getBigUint64(row * ROW_BYTES)
}

export function routeAt ({ rows }: TombstoneTable, row: number): number | undefined {
  const at = row * ROW_BYTES
  return (rows.getUint8(at + FLAGS_AT) & HAS_ROUTE) === 0
    ? undefined
    : rows.getUint32(at + ROUTE_AT)
}

function isExpiryAt ({ rows }: TombstoneTable, row: number): boolean {
  return (rows.getUint8(row * ROW_BYTES + FLAGS_AT) & IS_EXPIRY) !== 0
}

export function isPositionAt ({ rows }: TombstoneTable, row: number): boolean {
  return (rows.getUint8(row * ROW_BYTES + FLAGS_AT) & IS_POSITION) !== 0
}

export function isPurgedBefore (table: TombstoneTable, row: number, times: PurgeTimes): boolean {
  const sinceS = table.rows.getUint32(row * ROW_BYTES + SINCE_AT)
  return sinceS < (isExpiryAt(table, row) ? times.expiryS : times.deleteS)
}

/** The earliest purge times of deletes and of expiries. Each is LAST_SECOND if there are none. */
export function oldestIn (table: TombstoneTable): PurgeTimes {
  const oldest = { deleteS: LAST_SECOND, expiryS: LAST_SECOND }
  for (let row = 0; row < table.size; row++) {
    const sinceS = table.rows.getUint32(row * ROW_BYTES + SINCE_AT)
    if (isExpiryAt(table, row)) oldest.expiryS = Math.min(oldest.expiryS, sinceS)
    else oldest.deleteS = Math.min(oldest.deleteS, sinceS)
  }
  return oldest
}

export function findRow (table: TombstoneTable, hash: bigint): CompactedTombstone | undefined {
  const row = rowsUpTo(table, hash) - 1
  return row >= 0 && hashAt(table, row) === hash ? rowAt(table, row) : undefined
}

/** How many rows have this hash or a smaller one. */
export function rowsUpTo ({ size, rows }: TombstoneTable, hash: bigint): number {
  // Comparing two numbers is faster than making one bigint.
  halves.setBigInt64(0, hash)
  const high = hash < 0n ? -1 : halves.getUint32(0)
  const low = halves.getUint32(4)
  let from = 0
  for (let to = size, guesses = 0; from < to; guesses++) {
    // Hashes are uniform, so a few interpolation steps save most cache misses of a binary search.
    const least = rows.getUint32(from * ROW_BYTES)
    const most = rows.getUint32((to - 1) * ROW_BYTES)
    const share = guesses < MAX_INTERPOLATION_STEPS && least < most ? (high - least) / (most - least) : 0.5
    const middle = from + Math.floor(Math.max(0, Math.min(1, share)) * (to - 1 - from))
    const at = middle * ROW_BYTES
    if ((rows.getUint32(at) - high || rows.getUint32(at + 4) - low) <= 0) from = middle + 1
    else to = middle
  }
  return from
}

/** A view, which shares the memory of the table. */
export function sliceOf (table: TombstoneTable, from: number, to: number): TombstoneTable {
  return tableOver(bytesOfTable(table).subarray(from * ROW_BYTES, to * ROW_BYTES))
}

export function bytesOfTable ({ rows }: TombstoneTable): Uint8Array {
  return new Uint8Array(rows.buffer, rows.byteOffset, rows.byteLength)
}

export function mergeTables (a: TombstoneTable, b: TombstoneTable): TombstoneTable {
  if (a.size === 0 || b.size === 0) return a.size === 0 ? b : a
  const merged = tableOver(new Uint8Array((a.size + b.size) * ROW_BYTES))
  let [i, j, size] = [0, 0, 0]
  while (i < a.size || j < b.size) {
    const order = i === a.size ? 1 : j === b.size ? -1 : compareRows(a, i, b, j)
    if (order < 0) copyRow(a, i++, merged, size++)
    else if (order > 0) copyRow(b, j++, merged, size++)
    else setRow(merged, size++, combineTombstones(rowAt(a, i++), rowAt(b, j++)))
  }
  return trimmed(merged, size)
}

/** @returns the same table if all rows are kept */
export function filterTable (
  table: TombstoneTable,
  keeps: (row: number) => boolean
): TombstoneTable {
  const kept = tableOver(new Uint8Array(table.size * ROW_BYTES))
  let size = 0
  for (let row = 0; row < table.size; row++) if (keeps(row)) copyRow(table, row, kept, size++)
  return size === table.size ? table : trimmed(kept, size)
}

function trimmed (table: TombstoneTable, size: number): TombstoneTable {
  return size === table.size ? table : tableOver(bytesOfTable(table).slice(0, size * ROW_BYTES))
}

function compareRows (a: TombstoneTable, i: number, b: TombstoneTable, j: number): number {
  return a.rows.getUint32(i * ROW_BYTES) - b.rows.getUint32(j * ROW_BYTES) ||
    a.rows.getUint32(i * ROW_BYTES + 4) - b.rows.getUint32(j * ROW_BYTES + 4)
}

function copyRow (from: TombstoneTable, i: number, to: TombstoneTable, j: number): void {
  for (let at = 0; at < FLAGS_AT; at += 4) {
    to.rows.setInt32(j * ROW_BYTES + at, from.rows.getInt32(i * ROW_BYTES + at))
  }
  to.rows.setUint8(j * ROW_BYTES + FLAGS_AT, from.rows.getUint8(i * ROW_BYTES + FLAGS_AT))
}

/**
 * The table gets its own copy, because the bytes may be part of a large message.
 * @throws RangeError unless the bytes are valid rows in ascending order
 */
export function readTable (bytes: Uint8Array): TombstoneTable {
  const table = tableOver(new Uint8Array(bytes))
  if (!Number.isInteger(table.size)) throw new RangeError('a compacted tombstone is cut off')
  for (let row = 0; row < table.size; row++) {
    if (!isValidRow(table, row) || (row > 0 && compareRows(table, row - 1, table, row) >= 0)) {
      throw new RangeError(`the list of compacted tombstones is malformed at row ${row}`)
    }
  }
  return table
}

function isValidRow ({ rows }: TombstoneTable, row: number): boolean {
  const at = row * ROW_BYTES
  const flags = rows.getUint8(at + FLAGS_AT)
  return isTime(rows.getFloat64(at + VERSION_AT)) && isTime(rows.getFloat64(at + STAMP_AT)) &&
    flags <= (IS_EXPIRY | HAS_ROUTE | IS_POSITION) &&
    ((flags & HAS_ROUTE) !== 0 || rows.getUint32(at + ROUTE_AT) === 0)
}

export function isTime (time: number): boolean {
  return Number.isSafeInteger(time) && time >= 0 && !Object.is(time, -0)
}
