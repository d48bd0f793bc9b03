/**
 * The snapshot of a shard in its store: the few bytes that make sense of its blocks.
 *
 *   snapshot   form, row, bytes of all blocks, directory, number of key pages, checksums,
 *              directory of tombstone pages
 *   row        state vector, GC horizon, facts                          all that a cold shard keeps
 *   blocks     indexed blocks | key pages | tombstone pages | late blocks, numbered from 0
 *
 * The state and the GC horizon belong together. Without the GC horizon, a state from which
 * tombstones were dropped would look like a state that never had them.
 */
import { archiveOf, EMPTY_ARCHIVE, joinArchives } from '../archive/archive.js'
import { readDirectory, writeDirectory } from '../archive/pages.js'
import { readTable } from '../archive/table.js'
import { decodeStateVector, encodeStateVector, type StateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { decodeHorizon, encodeHorizon, NO_HORIZON, type Horizon } from '../garbage/floor.js'
import { decodeSchema10Horizon } from '../garbage/schema-10-floor.js'
import type { Limits } from '../limits.js'
import { readFacts, writeFacts, type ShardFacts } from './facts.js'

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

export function writeShardMetadata (writer: ByteWriter, { stateVector, horizon, facts }: ShardMetadata): void {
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
