/**
 * The snapshot of a shard in its store: the few bytes that make sense of its blocks.
 *
 *   snapshot   form, row, bytes of all blocks, directory, number of key pages, checksums
 *   row        state vector, floor, facts                          all that a cold shard keeps
 *   blocks     indexed blocks | key pages | late blocks            numbered from 0, in this order
 *
 * The state and the floor belong together. Without the floor, a state from which tombstones were
 * dropped would look like a state that never had them.
 */
import { decodeStateVector, encodeStateVector, type StateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { decodeFloor, encodeFloor, NO_FLOOR, type Floor } from '../garbage/floor.js'
import type { Limits } from '../limits.js'
import { readFacts, writeFacts, type FoldFacts } from './facts.js'

/** Raised with every change of a snapshot, a block or a key page. No older snapshot began so. */
const FORM = 4
/** It has fewer facts, and the same blocks. A file of schema 10 has it until the next fold. */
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

export function isKeyPage ({ directory, keyPages }: Snapshot, index: number): boolean {
  return index >= directory.length && index < directory.length + keyPages
}

export function writeShardRow (writer: ByteWriter, { stateVector, floor, facts }: ShardRow): void {
  writer.bytes(encodeStateVector(stateVector))
  if (floor.below.size === 0 && floor.newest === 0) writer.count(0)
  else writer.bytes(encodeFloor(floor))
  writeFacts(writer, facts)
}

/** @throws RangeError */
export function readShardRow (reader: ByteReader, limits: Limits, isOld = false): ShardRow {
  const stateVector = decodeStateVector(reader.bytes(), limits)
  const { bytes, from, to } = reader.piece()
  const floor = from === to ? NO_FLOOR : decodeFloor(bytes.subarray(from, to), limits)
  return { stateVector, floor, facts: readFacts(reader, isOld) }
}

/** Whether it has all facts that a cold shard needs. */
export function isCurrentSnapshot (bytes: Uint8Array): boolean {
  return bytes[0] === FORM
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
    const isOld = reader.byte() === OLD_FORM
    if (!isOld && !isCurrentSnapshot(bytes)) return null
    const { stateVector, floor, facts } = readShardRow(reader, limits, isOld)
    onRow?.(1, bytes.length - reader.left)
    const blockBytes = isOld ? 0 : reader.count()
    const directory = reader.list(() => ({
      incarnation: reader.count(),
      clock: reader.count(),
      entriesBefore: reader.count()
    }))
    const keyPages = reader.count()
    const checksums = reader.list(() => reader.count())
    const isWhole = reader.left === 0 && directory.length + keyPages <= checksums.length &&
      (keyPages === 0 ? directory.length === 1 : directory.length > 1)
    return isWhole
      ? { stateVector, floor, facts, blockBytes, directory, keyPages, checksums }
      : null
  } catch {
    return null
  }
}
