/**
 * Fetches placement groups whole, because they move. That takes minutes where they have gigabytes,
 * and the other holders go on meanwhile: a repair beside it would fetch everything once more. So
 * repairs leave these groups out (Exchange.moving).
 *
 * It goes piece by piece. A write that waits for this node, in a group whose turn is far away, has
 * that group repaired before. Pieces grow while they bring little: then the trips are all that it
 * costs, and among busy nodes a trip takes a tenth of a second.
 */
import { asError } from '../../engine/base/thrown.js'
import { TimeoutError } from '../../engine/errors.js'
import { isOutOfReach } from '../peers/peer-client.js'
import type { Exchange } from '../repair/exchange.js'
import type { FetchMark } from '../repair/moving-groups.js'

/** Each piece costs a few trips. */
const LEAST_GROUPS = 8
const MOST_PIECES = 16
/** A piece may have brought little because a repair had come first. */
const MOST_GROWTH = 8

export interface PieceSize {
  groups: number
}

/**
 * @param fetched as Exchange.exchange has it, and so is `putOff`
 * @param onFailed hears of each piece that was not fetched whole. The others are, where the peer is
 *   still there and answers
 * @param grown the size that pieces have reached, for fetches of the same groups from several peers
 */
export async function fetchWhole (
  exchange: Pick<Exchange, 'exchange' | 'moving'>,
  peer: string,
  groups: readonly number[],
  fetched: (group: number, wasProven: boolean) => void,
  onFailed: (error: Error) => void,
  grown: PieceSize = { groups: 0 },
  putOff?: Set<number>
): Promise<void> {
  const moving = new Map<number, FetchMark>(groups.map(group => [group, 'waits']))
  exchange.moving.fetches.add(moving)
  const least = Math.max(LEAST_GROUPS, Math.ceil(groups.length / MOST_PIECES))
  const left = [...groups]
  for (let size = Math.max(least, grown.groups); left.length > 0;) {
    // This peer may have much more than the last one: no write is to wait for all of it.
    const isGuess = left.length === groups.length && size > least
    const some = left.splice(0, size)
    for (const group of some) moving.set(group, isGuess ? 'waits' : 'is fetched')
    const outcome = await exchange.exchange(peer, some, fetched, putOff).catch(asError)
    for (const group of some) moving.delete(group)
    if (typeof outcome === 'number') {
      const growth = Math.min(MOST_GROWTH, 1 / outcome)
      size = grown.groups = Math.max(least, Math.floor(some.length * growth))
      continue
    }
    grown.groups = 0
    onFailed(outcome)
    if (isOutOfReach(outcome) || outcome instanceof TimeoutError) break // each piece would wait
    size = least
  }
  exchange.moving.fetches.delete(moving)
}
