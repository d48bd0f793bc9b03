/**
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
import type { StateVector } from '../base/state-vector.js'
import { ByteReader } from '../bytes/byte-reader.js'
import { ByteWriter, MOST_BYTES_PER_UNIT } from '../bytes/byte-writer.js'
import type { Limits } from '../limits.js'
import type { ShardLog } from '../log/log.js'
import { runsOf, type Run } from '../log/run.js'
import { encodeUpdate } from '../log/update.js'
import { encodeEntry } from '../record/entry-bytes.js'
import type { Entry } from '../record/entry.js'
import type { Shape } from '../row/shape.js'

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
