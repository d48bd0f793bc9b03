/**
 * Fetches a diff that is too large for one reply, block by block (engine/blocks/transfer.ts, SPEC
 * R28). Repair and regions both use this loop. Each brings its own requests, and decides whether to
 * resume after a failure and how to merge the result.
 */
import { decodeStateVector, type StateVector } from '../../engine/base/state-vector.js'
import type { IncomingDiff, TransferRestartReason } from '../../engine/blocks/transfer.js'
import { NewerReleaseError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Run } from '../../engine/log/update.js'
import type { UpdateOrRuns } from '../../engine/shard.js'
import { timeSlicerOf } from '../../engine/time-slices.js'
import type { TombstoneArchive } from '../../engine/tombstones/archive.js'
import type { CacheContext } from '../contexts.js'
import { decodeOrRefuse } from '../groups/sketches.js'
import { fetchTombstones, type ShardBlocks, type ShardDiff,
  type TombstoneChunk } from './peer-protocol.js'

/** A complete diff of one shard, whether it came in one reply or in blocks. */
export interface FetchedDiff extends Omit<ShardDiff, 'update'> {
  readonly update: UpdateOrRuns
  /** The compacted tombstones of its GC horizon, if they were fetched separately. */
  readonly archive?: TombstoneArchive
}

/** @template Stop the reasons for which the caller may end a fetch early */
export interface BlockSource<Stop extends string> {
  readonly shard: number
  /** Requests the blocks at the position that the incoming diff has reached. */
  readonly blocks: () => Promise<ShardBlocks | Stop>
  readonly tombstones: (after: string | null) => Promise<TombstoneChunk | null>
  /** Called for each reply but the last, once its blocks are kept. */
  readonly onKept?: (reply: ShardBlocks) => void
}

export type BlockFetchResult<Stop> =
  /** `known` is the sender's state vector. */
  | {
    readonly kind: 'complete',
    readonly diff: FetchedDiff & { readonly update: Run[] },
    readonly known: StateVector
  }
  /** The update of `diff` is the block that this release cannot read. */
  | { readonly kind: 'newer release', readonly diff: FetchedDiff, readonly error: Error }
  | { readonly kind: 'restart', readonly reason: TransferRestartReason }
  | { readonly kind: 'stopped', readonly reason: Stop }

/**
 * If a request throws, another call with the same `incoming` resumes the transfer.
 * @throws whatever the source, IncomingDiff.keep or fetchTombstones throws; EnvelopeError
 */
export async function fetchBlocks<Stop extends string = never> (
  { limits, ports }: Pick<CacheContext, 'limits' | 'ports'>,
  incoming: IncomingDiff,
  source: BlockSource<Stop>
): Promise<BlockFetchResult<Stop>> {
  for (;;) {
    const reply = await source.blocks()
    if (typeof reply === 'string') return { kind: 'stopped', reason: reply }
    const { incarnation, purged, isRest, blocks, end } = reply
    const known = vectorIn(reply.known, limits)
    const sender = { incarnation, known, below: vectorIn(reply.below, limits), purged }
    const reason = incoming.checkReply({ sender, isRest, isLast: end !== null })
    if (reason !== null) return { kind: 'restart', reason }
    const head = { shard: source.shard, known: reply.known, floor: null, retired: [] }
    for (const block of blocks) {
      try {
        await timeSlicerOf(ports).runWithPriority(() => incoming.keep(block))
      } catch (error) {
        if (!(error instanceof NewerReleaseError)) throw error
        return { kind: 'newer release', diff: { ...head, update: block }, error }
      }
    }
    if (end === null) {
      source.onKept?.(reply)
      continue
    }
    const archive = reply.lacksArchive && await fetchTombstones(source.tombstones, incarnation)
    const diff = { ...head, ...end, ...archive && { archive }, update: incoming.runs(known) }
    return { kind: 'complete', diff, known }
  }
}

/** Decodes a state vector that another node has sent. @throws EnvelopeError */
export function vectorIn (bytes: Uint8Array, limits: Limits): StateVector {
  return decodeOrRefuse('a state vector', () => decodeStateVector(bytes, limits))
}
