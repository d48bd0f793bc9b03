/**
 * Fetches moving placement groups in full. With gigabytes that takes minutes, while the other
 * replicas keep taking writes. A concurrent repair would fetch everything again, so repairs skip
 * these groups (Exchange.moving).
 *
 * Groups are fetched in chunks. If a write waits for this node in a group that is far back in the
 * queue, that group is repaired first. Chunks grow while they carry little data, because round
 * trips are then the only cost, and between busy nodes each takes about 100 ms.
 */
import { asError } from '../../engine/base/thrown.js'
import { TimeoutError } from '../../engine/errors.js'
import { isUnreachable } from '../peers/peer-client.js'
import type { Exchange } from '../repair/exchange.js'
import type { FetchState } from '../repair/moving-groups.js'

/** Each chunk costs a few round trips. */
const MIN_CHUNK_GROUPS = 8
const MAX_CHUNKS = 16
/** Growth is bounded, because a chunk may have been small only because a repair came first. */
const MAX_GROWTH = 8

export interface ChunkSize {
  groups: number
}

/**
 * @param fetched see Exchange.exchange, also for `postponed`
 * @param onFailed called for each chunk that was not fetched completely. The other chunks are still
 *   fetched if the peer is reachable
 * @param grown the current chunk size, shared by fetches of the same groups from several peers
 */
export async function fetchGroups (
  exchange: Pick<Exchange, 'exchange' | 'moving'>,
  peer: string,
  groups: readonly number[],
  fetched: (group: number, wasInSync: boolean) => void,
  onFailed: (error: Error) => void,
  grown: ChunkSize = { groups: 0 },
  postponed?: Set<number>
): Promise<void> {
  const moving = new Map<number, FetchState>(groups.map(group => [group, 'waits']))
  exchange.moving.fetches.add(moving)
  const least = Math.max(MIN_CHUNK_GROUPS, Math.ceil(groups.length / MAX_CHUNKS))
  const left = [...groups]
  for (let size = Math.max(least, grown.groups); left.length > 0;) {
    // This peer may have much more than the last one, and no write should wait for all of it.
    const isGuess = left.length === groups.length && size > least
    const some = left.splice(0, size)
    for (const group of some) moving.set(group, isGuess ? 'waits' : 'is fetched')
    const outcome = await exchange.exchange(peer, some, fetched, postponed).catch(asError)
    for (const group of some) moving.delete(group)
    if (typeof outcome === 'number') {
      const growth = Math.min(MAX_GROWTH, 1 / outcome)
      size = grown.groups = Math.max(least, Math.floor(some.length * growth))
      continue
    }
    grown.groups = 0
    onFailed(outcome)
    // every other chunk would time out too
    if (isUnreachable(outcome) || outcome instanceof TimeoutError) break
    size = least
  }
  exchange.moving.fetches.delete(moving)
}
