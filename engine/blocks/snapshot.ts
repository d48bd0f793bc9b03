/**
 * The snapshot of a shard in its store: the few bytes that make sense of its blocks.
 *
 *   snapshot   form, row, bytes of all blocks, directory, number of key pages, checksums,
 *              directory of tombstone pages
 *   row        state vector, floor, facts                          all that a cold shard keeps
 *   blocks     indexed blocks | key pages | tombstone pages | late blocks, numbered from 0
 *
 * The state and the floor belong together. Without the floor, a state from which tombstones were
 * dropped would look like a state that never had them.
 */
import { archiveOf, EMPTY_ARCHIVE, joinArchives } from '../archive/archive.js'
import { readDirectory, writeDirectory } from '../archive/pages.js'
import { readTable } from '../archive/table.js'
import { decodeStateVector, encodeStateVector, type StateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { decodeFloor, encodeFloor, NO_FLOOR, type Floor } from '../garbage/floor.js'
import { decodeSchema10Floor } from '../garbage/schema-10-floor.js'
import type { Limits } from '../limits.js'
import { readFacts, writeFacts, type FoldFacts } from './facts.js'

/** Raised with every change of a snapshot, a block or a key page. No older snapshot began so. */
const FORM = 5
/** It has another floor, and no tombstone pages. A file keeps it until the next fold. */
const UNPAGED_FORM = 4
/** It also has fewer facts. */
const OLD_FORM = 3

/** The dot at which an indexed block begins, and how many entries the blocks before it have. */
export interface BlockStart {
  readonly incarnation: number
  readonly clock: number
  readonly entriesBefore: number
}

/** All that is known of a shard without a look at its entries. */
export interface ShardRow {
  readonly stateVector: StateVector
  readonly floor: Floor
  readonly facts: FoldFacts
}

export interface Snapshot extends ShardRow {
  /** 0 where it is of the old form. */
  readonly blockBytes: number
  /** Of each indexed block. Incarnations descend, and the clocks of each ascend. */
  readonly directory: readonly BlockStart[]
  /** 0 where there is one indexed block. */
  readonly keyPages: number
  /** Of every block. They tell it from the block that has its number in another snapshot. */
  readonly checksums: readonly number[]
}

/** Whether a block is a key page or a tombstone page, and so has no entries. */
export function isPage (snapshot: Snapshot, index: number): boolean {
  return index >= snapshot.directory.length && index < firstLateBlock(snapshot)
}

export function firstLateBlock ({ directory, keyPages, floor }: Snapshot): number {
  return directory.length + keyPages + (floor.archive.pages?.firstHashes.length ?? 0)
}

/** The floor with its tombstone pages in memory, from all blocks. @throws RangeError */
export function floorWithBlocks ({ floor }: Snapshot, blocks: readonly Uint8Array[]): Floor {
  const { pages } = floor.archive
  if (pages === undefined) return floor
  const archive = blocks.slice(pages.firstBlock, pages.firstBlock + pages.firstHashes.length)
    .map(block => archiveOf(readTable(block))).reduce(joinArchives, EMPTY_ARCHIVE)
  return { ...floor, archive }
}

export function writeShardRow (writer: ByteWriter, { stateVector, floor, facts }: ShardRow): void {
  writer.bytes(encodeStateVector(stateVector))
  if (floor.below.size === 0 && floor.newest === 0) writer.count(0)
  else writer.bytes(encodeFloor({ ...floor, archive: { tables: floor.archive.tables } }))
  writeFacts(writer, facts)
}

/** @throws RangeError */
export function readShardRow (reader: ByteReader, limits: Limits, form = FORM): ShardRow {
  const stateVector = decodeStateVector(reader.bytes(), limits)
  const { bytes, from, to } = reader.piece()
  const decode = form === FORM ? decodeFloor : decodeSchema10Floor
  const floor = from === to ? NO_FLOOR : decode(bytes.subarray(from, to), limits)
  return { stateVector, floor, facts: readFacts(reader, form === OLD_FORM) }
}

/** Whether it has all facts that a cold shard needs. */
export function isCurrentSnapshot (bytes: Uint8Array): boolean {
  return bytes[0] === FORM || bytes[0] === UNPAGED_FORM
}

export function encodeSnapshot (snapshot: Snapshot): Uint8Array {
  const { blockBytes, directory, keyPages, checksums } = snapshot
  const writer = ByteWriter.begin()
  writer.byte(FORM)
  writeShardRow(writer, snapshot)
  writer.count(blockBytes)
  writer.list(directory, ({ incarnation, clock, entriesBefore }) => {
    writer.count(incarnation)
    writer.count(clock)
    writer.count(entriesBefore)
  })
  writer.count(keyPages)
  writer.list(checksums, checksum => writer.count(checksum))
  writeDirectory(writer, snapshot.floor.archive.pages)
  return writer.end()
}

/**
 * Null when the bytes are no snapshot that this release reads.
 * @param onRow is told where the bytes of the row lie
 */
export function decodeSnapshot (
  bytes: Uint8Array,
  limits: Limits,
  onRow?: (from: number, to: number) => void
): Snapshot | null {
  const reader = new ByteReader(bytes)
  try {
    const form = reader.byte()
    if (form !== OLD_FORM && !isCurrentSnapshot(bytes)) return null
    const { stateVector, floor: unpaged, facts } = readShardRow(reader, limits, form)
    onRow?.(1, bytes.length - reader.left)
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
    const floor = pages ? { ...unpaged, archive: { ...unpaged.archive, pages } } : unpaged
    const snapshot = { stateVector, floor, facts, blockBytes, directory, keyPages, checksums }
    const isWhole = reader.left === 0 && firstLateBlock(snapshot) <= checksums.length &&
      (keyPages === 0 ? directory.length === 1 : directory.length > 1)
    return isWhole ? snapshot : null
  } catch {
    return null
  }
}
