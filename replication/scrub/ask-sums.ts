/** Asks one holder for the sums of a shard, for as long as its pass takes. */
import { encodeStateVector } from '../../engine/base/state-vector.js'
import { MillpondError } from '../../engine/errors.js'
import { SUM_BYTES, type TallyTerms } from '../../engine/scrub/tally.js'
import { intervals } from '../../engine/timing.js'
import type { NodeLife } from '../membership/heartbeat.js'
import type { ShardSums } from '../peers/scrub-protocol.js'
import type { ScrubContext } from './scrub-context.js'

export interface SumsOrder {
  readonly shard: number
  readonly terms: TallyTerms
  /** The buckets whose entries are asked for. Default: none. */
  readonly wanted?: readonly number[]
}

/**
 * @returns null where the holder cannot be compared at this cut. `silent` where to ask again is of
 *   no use: it has left, does not answer, or fails
 */
export async function askSums (
  { client, self, pace, ports: { clock }, nextId }: ScrubContext,
  peer: NodeLife,
  { shard, terms: { cut, buckets, leftOut }, wanted = [] }: SumsOrder
): Promise<ShardSums | 'silent' | null> {
  const question = {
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
      const answer = await client.ask(peer, 'sums', question)
      if (answer === 'later') continue
      return answer === null || answer.sums.length === buckets * SUM_BYTES ? answer : 'silent'
    }
  } catch (error) {
    if (!(error instanceof MillpondError)) throw error
  }
  return 'silent'
}
