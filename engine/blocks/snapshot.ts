/**
 * The stored format of a shard: a sequence of blocks, and a small snapshot that describes them.
 *
 *   snapshot   format, metadata, bytes of all blocks, directory, number of key pages, checksums,
 *              directory of tombstone pages
 *   metadata   state vector, GC horizon, facts            all that a cold shard keeps in memory
 *   blocks     indexed blocks | key pages | tombstone pages | late blocks, numbered from 0
 *
 * The state and the GC horizon must be stored together. Without the GC horizon, a state whose
 * tombstones were purged would look like one that never had them.
 */
import { ByteReader, ByteWriter, MOST_BYTES_PER_UNIT } from '../base/bytes.js'
import { hash32 } from '../base/hash.js'
import { decodeStateVector, encodeStateVector, type StateVector } from '../base/state-vector.js'
import { nextExpiryIn } from '../fields/registry.js'
import type { Limits } from '../limits.js'
import type { ShardLog } from '../log/log.js'
import { encodeUpdate, runsOf, type Run } from '../log/update.js'
import { encodeEntry } from '../record/entry-codec.js'
import type { Entry } from '../record/entry.js'
import { isDeleted, mostBytesOfRecord } from '../record/reading.js'
import type { Shape } from '../row/shape.js'
import type { Shard } from '../shard.js'
import { archiveOf, EMPTY_ARCHIVE, joinArchives, readDirectory, readTable,
  writeDirectory } from '../tombstones/archive.js'
import { decodeHorizon, decodeSchema10Horizon, encodeHorizon, NO_HORIZON,
  type Horizon } from '../tombstones/horizon.js'
import { changedAt, isTombstone } from '../tombstones/purge-rules.js'

/*
 * The facts of a snapshot are statistics that answer questions without reading a block. A
 * compaction collects them from the entries that it writes. Some of those are superseded before it
 * ends, so the times and fields are conservative. The counts of keys and entries are exact, except
 * for the late blocks of a cold compaction.
 */

export interface ShardFacts {
  /** Includes the keys of deleted records. */
  keys: number
  liveEntries: number
  /** Records that exist, or have expired. There may be fewer unless `isExact`. */
  records: number
  isExact: boolean
  /** An upper bound on what any record counts toward limits.maxRecordBytes. */
  recordBytes: number
  /** No entry has a greater write time, or unsets a field that expired later. */
  newestStamp: number
  /** No entry has a greater version. */
  newestVersion: number
  /** No field expires before this time, in version units. Infinity if none expires. */
  nextExpiry: number
  /** No tombstone was written before this time, in version units. Infinity if there is none. */
  oldestTombstone: number
  /** The fields that may have field states. Null if there are more than limits.maxClaimedFields. */
  claimedFields: readonly string[] | null
}

/** Encodes Infinity. */
const NEVER = Number.MAX_SAFE_INTEGER

export function noFacts (): ShardFacts {
  return {
    keys: 0,
    liveEntries: 0,
    records: 0,
    isExact: true,
    recordBytes: 0,
    newestStamp: 0,
    newestVersion: 0,
    nextExpiry: Infinity,
    oldestTombstone: Infinity,
    claimedFields: []
  }
}

/** When the values of an entry expire; Infinity for never. */
export function dueTimeOf ({ extra, shape }: Entry): number {
  if (extra === null) return Infinity
  return extra.expires > 0 && shape.set > 0 ? extra.expires : nextExpiryIn(extra.fieldStates)
}

export function noteEntry (facts: ShardFacts, entry: Entry, { maxClaimedFields }: Limits): void {
  const { version, extra } = entry
  facts.newestStamp = Math.max(facts.newestStamp, changedAt(entry))
  if (version > facts.newestVersion) facts.newestVersion = version
  if (isTombstone(entry)) noteTombstone(facts, entry)
  if (extra === null) return
  facts.nextExpiry = Math.min(facts.nextExpiry, dueTimeOf(entry))
  for (const { field } of extra.fieldStates) {
    const { claimedFields: known } = facts
    if (known === null || known.includes(field)) continue
    facts.claimedFields = known.length < maxClaimedFields ? [...known, field] : null
  }
}

/** Adds the record of an entry to the facts. The record is counted only at its first entry. */
export function noteRecord (facts: ShardFacts, entry: Entry, { index }: Shard): void {
  const head = index.headOf(entry)
  if (head === entry && !isDeleted(entry)) facts.records++
  facts.recordBytes = Math.max(facts.recordBytes, mostBytesOfRecord(head))
}

/** @param isExact whether the shard stayed unchanged while its entries were noted */
export function withCounts (facts: ShardFacts, shard: Shard, isExact: boolean): ShardFacts {
  const { index: { size: keys }, liveEntries } = shard
  return { ...facts, keys, liveEntries, isExact, records: isExact ? facts.records : keys }
}

export function noteTombstone (facts: ShardFacts, { writtenAt }: Entry): void {
  facts.oldestTombstone = Math.min(facts.oldestTombstone, writtenAt)
}

function writeFacts (writer: ByteWriter, facts: ShardFacts): void {
  const { keys, liveEntries, newestVersion, nextExpiry, oldestTombstone, claimedFields } = facts
  for (const count of [keys, liveEntries, newestVersion, nextExpiry, oldestTombstone]) {
    writer.count(Math.min(count, NEVER))
  }
  writer.byte(claimedFields === null ? 0 : 1)
  if (claimedFields !== null) writer.list(claimedFields, field => writer.text(field))
  writer.count(facts.records)
  writer.byte(Number(facts.isExact))
  writer.count(facts.newestStamp)
  writer.count(Math.ceil(facts.recordBytes))
}

/**
 * @param isOld whether the facts are in the old format, which ends before `records`
 * @throws RangeError if the bytes end too early
 */
function readFacts (reader: ByteReader, isOld = false): ShardFacts {
  const keys = reader.count()
  return {
    keys,
    liveEntries: reader.count(),
    newestVersion: reader.count(),
    nextExpiry: readTime(reader),
    oldestTombstone: readTime(reader),
    claimedFields: reader.byte() === 0 ? null : reader.list(() => reader.text()),
    records: isOld ? keys : reader.count(),
    isExact: !isOld && reader.byte() === 1,
    newestStamp: isOld ? 0 : reader.count(),
    recordBytes: isOld ? NEVER : reader.count()
  }
}

function readTime (reader: ByteReader): number {
  const count = reader.count()
  return count === NEVER ? Infinity : count
}

/**
 * Increase this with every change to the format of a snapshot, a block or a key page. No older
 * snapshot begins with this byte.
 */
const FORM = 5
/**
 * An older format, with another encoding of the GC horizon and no tombstone pages. A store keeps it
 * until the next compaction.
 */
const UNPAGED_FORM = 4
/** A still older format, which also has fewer facts. */
const OLD_FORM = 3

/** The dot at which an indexed block begins, and how many entries the blocks before it have. */
export interface BlockStart {
  readonly incarnation: number
  readonly clock: number
  readonly entriesBefore: number
}

/** All that is known about a shard without reading its entries. */
export interface ShardMetadata {
  readonly stateVector: StateVector
  readonly horizon: Horizon
  readonly facts: ShardFacts
}

export interface Snapshot extends ShardMetadata {
  /** 0 in the old format. */
  readonly blockBytes: number
  /** The start of each indexed block. Incarnations descend, and the clocks of each ascend. */
  readonly directory: readonly BlockStart[]
  /** 0 if there is only one indexed block. */
  readonly keyPages: number
  /**
   * The checksum of every block. It also distinguishes a block from the one with the same number in
   * another snapshot.
   */
  readonly checksums: readonly number[]
}

/** Whether a block is a key page or a tombstone page, and so has no entries. */
export function isPage (snapshot: Snapshot, index: number): boolean {
  return index >= snapshot.directory.length && index < firstLateBlock(snapshot)
}

export function firstLateBlock ({ directory, keyPages, horizon }: Snapshot): number {
  return directory.length + keyPages + (horizon.archive.pages?.firstHashes.length ?? 0)
}

/**
 * The GC horizon with its tombstone pages loaded, given all blocks.
 * @throws RangeError
 */
export function horizonWithBlocks ({ horizon }: Snapshot, blocks: readonly Uint8Array[]): Horizon {
  const { pages } = horizon.archive
  if (pages === undefined) return horizon
  const archive = blocks.slice(pages.firstBlock, pages.firstBlock + pages.firstHashes.length)
    .map(block => archiveOf(readTable(block))).reduce(joinArchives, EMPTY_ARCHIVE)
  return { ...horizon, archive }
}

export function writeShardMetadata (
  writer: ByteWriter,
  { stateVector, horizon, facts }: ShardMetadata
): void {
  writer.bytes(encodeStateVector(stateVector))
  if (horizon.below.size === 0 && horizon.newest === 0) writer.count(0)
  else writer.bytes(encodeHorizon({ ...horizon, archive: { tables: horizon.archive.tables } }))
  writeFacts(writer, facts)
}

/** @throws RangeError */
export function readShardMetadata (reader: ByteReader, limits: Limits, form = FORM): ShardMetadata {
  const stateVector = decodeStateVector(reader.bytes(), limits)
  const { bytes, from, to } = reader.chunk()
  const decode = form === FORM ? decodeHorizon : decodeSchema10Horizon
  const horizon = from === to ? NO_HORIZON : decode(bytes.subarray(from, to), limits)
  return { stateVector, horizon, facts: readFacts(reader, form === OLD_FORM) }
}

/** Whether it has all facts that a cold shard needs. */
export function isCurrentSnapshot (bytes: Uint8Array): boolean {
  return bytes[0] === FORM || bytes[0] === UNPAGED_FORM
}

export function encodeSnapshot (snapshot: Snapshot): Uint8Array {
  const { blockBytes, directory, keyPages, checksums } = snapshot
  const writer = ByteWriter.begin()
  writer.byte(FORM)
  writeShardMetadata(writer, snapshot)
  writer.count(blockBytes)
  writer.list(directory, ({ incarnation, clock, entriesBefore }) => {
    writer.count(incarnation)
    writer.count(clock)
    writer.count(entriesBefore)
  })
  writer.count(keyPages)
  writer.list(checksums, checksum => writer.count(checksum))
  writeDirectory(writer, snapshot.horizon.archive.pages)
  return writer.end()
}

/**
 * Returns null if the bytes are not a snapshot that this release can read.
 * @param onMetadata receives the byte range of the shard metadata
 */
export function decodeSnapshot (
  bytes: Uint8Array,
  limits: Limits,
  onMetadata?: (from: number, to: number) => void
): Snapshot | null {
  const reader = new ByteReader(bytes)
  try {
    const form = reader.byte()
    if (form !== OLD_FORM && !isCurrentSnapshot(bytes)) return null
    const { stateVector, horizon: unpaged, facts } = readShardMetadata(reader, limits, form)
    onMetadata?.(1, bytes.length - reader.left)
    const blockBytes = form === OLD_FORM ? 0 : reader.count()
    const directory = reader.list(() => ({
      incarnation: reader.count(),
      clock: reader.count(),
      entriesBefore: reader.count()
    }))
    const keyPages = reader.count()
    const checksums = reader.list(() => reader.count())
    const paged = form === FORM ? readDirectory(reader) : undefined
    const pages = paged && { ...paged, firstBlock: directory.length + keyPages, checksums, from: 0 }
    const horizon = pages ? { ...unpaged, archive: { ...unpaged.archive, pages } } : unpaged
    const snapshot = { stateVector, horizon, facts, blockBytes, directory, keyPages, checksums }
    const isWhole = reader.left === 0 && firstLateBlock(snapshot) <= checksums.length &&
      (keyPages === 0 ? directory.length === 1 : directory.length > 1)
    return isWhole ? snapshot : null
  } catch {
    return null
  }
}

/*
 * A block is a range of a shard's log that can be decoded by itself. It has at most
 * limits.maxBlockBytes, or a single entry.
 *
 *   block   retired incarnations, positions, update
 *
 * `positions` lists, counted from 0, the entries whose records have other entries too. For all
 * others a poll needs no further block. Blocks must be merged all together, because an entry may be
 * encoded as superseded in one block due to an entry in another.
 *
 * The first block of a compaction lists the incarnations that have left the log, with their ends.
 * If the snapshot is lost, that shows a salvage which entries of older blobs are dead (salvage.ts).
 */

/**
 * The most bytes for the numbers of an entry, including its position and two runs, or for those of
 * a section.
 */
const HEAD_BYTES = 44
/** The most bytes for an `extra` without field states, or for a lineage. */
const EXTRA_BYTES = 32

/** The most bytes for one retired incarnation. */
export const INCARNATION_BYTES = 12

export interface Block {
  readonly retired: ReadonlyArray<readonly [incarnation: number, end: number]>
  readonly notAlone: readonly number[]
  readonly update: Uint8Array
}

/** The runs of the next block: from `from` on, in dot order, and not beyond `until`. */
export function cutBlock (
  log: Pick<ShardLog, 'eachLive'>,
  from: StateVector,
  until: StateVector,
  { maxBlockBytes }: Pick<Limits, 'maxBlockBytes'>
): Run[] {
  const runs: Run[] = []
  const shapes = new Set<Shape>()
  let capacity = maxBlockBytes - HEAD_BYTES
  const open = [...until].filter(([incarnation, end]) => (from.get(incarnation) ?? 0) < end)
  for (const [incarnation, last] of open.sort(([a], [b]) => b - a)) {
    capacity -= HEAD_BYTES
    if (capacity < 0 && runs.length > 0) break
    const start = from.get(incarnation) ?? 0
    const live: Entry[] = []
    let end = last
    log.eachLive(incarnation, start, entry => {
      if (entry.clock >= last) return false
      capacity -= mostBytesOf(entry, shapes)
      const fits = capacity >= 0 || runs.length + live.length === 0
      if (fits) live.push(entry)
      else end = entry.clock
      return fits
    })
    for (const run of runsOf(incarnation, start, end, live)) runs.push(run)
  }
  return runs
}

/**
 * An upper bound on the bytes that an entry adds to a block.
 * @param shapes the field layouts of the block so far. That of the entry is added
 */
export function mostBytesOf (entry: Entry, shapes: Set<Shape>): number {
  if (entry.hasFieldStates) return HEAD_BYTES + encodeEntry(entry).length
  const { key, bytes, shape, extra, copied } = entry
  const size = HEAD_BYTES + key.length * MOST_BYTES_PER_UNIT + bytes.length +
    (extra === null ? 0 : EXTRA_BYTES) + (copied === null ? 0 : EXTRA_BYTES)
  if (shapes.has(shape)) return size
  shapes.add(shape)
  return size + shape.nameBytes
}

export function encodeBlock (
  runs: readonly Run[],
  { retired, notAlone }: Omit<Block, 'update'>
): Uint8Array {
  const writer = ByteWriter.begin()
  writer.list(retired, incarnation => incarnation.forEach(number => writer.count(number)))
  writer.list(notAlone, place => writer.count(place))
  writer.bare(encodeUpdate(runs))
  return writer.end()
}

/**
 * The update is validated only when it is decoded.
 * @throws RangeError if the bytes end too early
 */
export function decodeBlock (bytes: Uint8Array): Block {
  const reader = new ByteReader(bytes)
  const retired = reader.list(() => [reader.count(), reader.count()] as const)
  const notAlone = reader.list(() => reader.count())
  return { retired, notAlone, update: bytes.subarray(bytes.length - reader.left) }
}

/*
 * Key pages: an on-disk hash table from a key to its entries in the indexed blocks.
 *
 *   page   (hash of the key, number of the entry), ...       4 bytes each, little-endian
 *
 * The hash also selects the page, so one page has all entries of a record. A page is not sorted,
 * because scanning it is faster than reading it. Hashes may collide.
 */

/** Differs from the routing seed, because the keys of one shard share much of that hash. */
const SEED = 0x6b657973
const PAIR_BYTES = 8

export class KeyPages {
  /** Hashes and entry numbers, alternating. Hashes are signed so that V8 does not box them. */
  readonly #pages: number[][]

  /** @param entries the most that will be added. A page gets about a quarter of a block */
  constructor (entries: number, maxBlockBytes: number) {
    const length = Math.max(1, Math.ceil(entries * PAIR_BYTES * 4 / maxBlockBytes))
    this.#pages = Array.from({ length }, () => [])
  }

  get length (): number {
    return this.#pages.length
  }

  add (key: string, entry: number): void {
    const hash = hash32(key, SEED)
    this.#pages[hash % this.#pages.length]?.push(hash | 0, entry)
  }

  encode (page: number): Uint8Array {
    const numbers = this.#pages[page] ?? []
    const view = new DataView(new ArrayBuffer(numbers.length * 4))
    numbers.forEach((number, i) => view.setInt32(i * 4, number, true))
    return new Uint8Array(view.buffer)
  }
}

/** Whether the bytes are pairs whose numbers ascend. */
export function mayBeKeyPage (bytes: Uint8Array): boolean {
  if (bytes.length % PAIR_BYTES !== 0) return false
  const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length)
  for (let at = PAIR_BYTES + 4; at < bytes.length; at += PAIR_BYTES) {
    if (view.getUint32(at, true) <= view.getUint32(at - PAIR_BYTES, true)) return false
  }
  return true
}

export function pageOfKey (key: string, pages: number): number {
  return hash32(key, SEED) % pages
}

/** The numbers of the entries that may be those of the key, ascending. */
export function entriesInPage (page: Uint8Array, key: string): number[] {
  const hash = hash32(key, SEED)
  const view = new DataView(page.buffer, page.byteOffset, page.length)
  const found: number[] = []
  for (let at = 0; at + PAIR_BYTES <= page.length; at += PAIR_BYTES) {
    if (view.getUint32(at, true) === hash) found.push(view.getUint32(at + 4, true))
  }
  return found
}
