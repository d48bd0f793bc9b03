/**
 * The snapshot of a shard in its store: the few bytes that make sense of its blocks (ADR 32).
 *
 *   snapshot   form, state vector, floor, facts, directory, number of key pages, checksums
 *   blocks     indexed blocks | key pages | late blocks            numbered from 0, in this order
 *
 * The state and the floor belong together. Without the floor, a state from which tombstones were
 * dropped would look like a state that never had them.
 */
import { decodeStateVector, encodeStateVector, type StateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter } from '../bytes/byte-writer.js'
import { decodeFloor, encodeFloor, type Floor } from '../garbage/floor.js'
import type { Limits } from '../limits.js'
import { readFacts, writeFacts, type FoldFacts } from './facts.js'

/** Raised with every change of a snapshot, a block or a key page. No older snapshot began so. */
const FORM = 3

/** The dot at which an indexed block begins, and how many entries the blocks before it have. */
export interface BlockStart {
  readonly incarnation: number
  readonly clock: number
  readonly entriesBefore: number
}

export interface Snapshot {
  readonly stateVector: StateVector
  readonly floor: Floor
  readonly facts: FoldFacts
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

export function encodeSnapshot (snapshot: Snapshot): Uint8Array {
  const { stateVector, floor, facts, directory, keyPages, checksums } = snapshot
  const writer = ByteWriter.begin()
  writer.byte(FORM)
  writer.bytes(encodeStateVector(stateVector))
  writer.bytes(encodeFloor(floor))
  writeFacts(writer, facts)
  writer.list(directory, ({ incarnation, clock, entriesBefore }) => {
    writer.count(incarnation)
    writer.count(clock)
    writer.count(entriesBefore)
  })
  writer.count(keyPages)
  writer.list(checksums, checksum => writer.count(checksum))
  return writer.end()
}

/** Null when the bytes are not a snapshot of this release. */
export function decodeSnapshot (bytes: Uint8Array, limits: Limits): Snapshot | null {
  const reader = new ByteReader(bytes)
  try {
    if (reader.byte() !== FORM) return null
    const stateVector = decodeStateVector(reader.bytes(), limits)
    const floor = decodeFloor(reader.bytes(), limits)
    const facts = readFacts(reader)
    const directory = reader.list(() => ({
      incarnation: reader.count(),
      clock: reader.count(),
      entriesBefore: reader.count()
    }))
    const keyPages = reader.count()
    const checksums = reader.list(() => reader.count())
    const isWhole = reader.left === 0 && directory.length + keyPages <= checksums.length &&
      (keyPages === 0 ? directory.length === 1 : directory.length > 1)
    return isWhole ? { stateVector, floor, facts, directory, keyPages, checksums } : null
  } catch {
    return null
  }
}
