/** Requests the checksums of a shard from one replica, and waits while it computes them. */
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { MillpondError } from '../../engine/errors.js'
import { SUM_BYTES, type ChecksumParams } from '../../engine/scrub/tally.js'
import { intervals } from '../../engine/timing.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import type { ShardSums } from '../peers/scrub-protocol.js'
import type { ScrubContext } from './scrub-context.js'

export interface SumsQuery {
  readonly shard: number
  readonly terms: ChecksumParams
  /** The buckets whose entries are asked for. Default: none. */
  readonly wanted?: readonly number[]
}

/**
 * @returns null if the replica cannot be compared at this cut, or `silent` if asking again is
 *   useless because it has left, does not reply, or fails
 */
export async function requestSums (
  { client, self, pace, ports: { clock }, nextId }: ScrubContext,
  peer: NodeIncarnation,
  { shard, terms: { cut, buckets, leftOut }, wanted = [] }: SumsQuery
): Promise<ShardSums | 'silent' | null> {
  const request = {
    from: self.id,
    id: nextId(),
    shard,
    cut: encodeStateVector(cut),
    buckets,
    leftOut: [...leftOut],
    wanted: [...wanted]
  }
  const endMs = clock.monotonicMs() + intervals.scrubPassMs
  try {
    while (!pace.isClosed && clock.monotonicMs() < endMs) {
      const answer = await client.ask(peer, 'sums', request)
      if (answer === 'later') continue
      return answer === null || answer.sums.length === buckets * SUM_BYTES ? answer : 'silent'
    }
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
  }
  return 'silent'
}
