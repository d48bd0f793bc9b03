/**
 * Catch-up: completes placement groups that were fetched while their replicas kept taking writes. A
 * delta that arrives before the entries that it depends on is rejected, and so are the deltas after
 * it, whichever replica sent them. A group has all acknowledged writes once it lacks no batch that
 * a replica is known to have published.
 *
 *   fetched --> is a batch of any replica missing? --no--> complete
 *                    ^                    | yes
 *                    +----- requested ----+      at most limits.maxCatchUpRounds times
 */
import { chunksOf } from '../../engine/base/pieces.js'
import type { CacheContext } from '../contexts.js'
import type { Inbox } from '../deltas/inbox.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { RepairBackoff } from './repair-rest.js'
import type { RepairScheduler } from './repairs.js'

export interface CatchUpParts {
  readonly peers: CachePeers
  readonly inbox: Pick<Inbox, 'missing'>
  readonly repairs: Pick<RepairScheduler, 'now'>
  readonly rest: Pick<RepairBackoff, 'isGroupInBackoff'>
}

/** Fetches groups again from their original source. @returns the groups that were fetched */
export type FetchAgain = (groups: readonly number[]) => Promise<readonly number[]>

export class CatchUp {
  readonly #context: Pick<CacheContext, 'limits'>
  readonly #parts: CatchUpParts

  constructor (context: Pick<CacheContext, 'limits'>, parts: CatchUpParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * @param keepsWaiting whether a group keeps waiting for a replica that does not reply
   * @param failed called with the error of a replica that did not reply
   * @param fetchAgain called for the groups that stop waiting. The wait took seconds, and other
   *   replicas have what the silent one published meanwhile. Default: there is no other source
   * @returns the groups that are complete
   */
  async whole (
    groups: readonly number[],
    keepsWaiting: (group: number) => boolean,
    failed: (peer: string, error: unknown) => void,
    fetchAgain: FetchAgain = some => Promise.resolve(some)
  ): Promise<Set<number>> {
    const silent = new Set<string>()
    const { maxCatchUpRounds, maxPeersAtOnce } = this.#context.limits
    const ask = ([peer, some]: readonly [string, number[]]): Promise<void> =>
      this.#parts.repairs.now(peer, some).catch((error: unknown) => {
        silent.add(peer)
        failed(peer, error)
      })
    for (let round = 0; round < maxCatchUpRounds; round++) {
      const asked = [...this.#behind(groups)].filter(([peer]) => !silent.has(peer))
      if (asked.length === 0) break
      for (const some of chunksOf(asked, maxPeersAtOnce)) await Promise.all(some.map(ask))
    }
    const whole = new Set(groups)
    const lacking = new Set<number>()
    for (const [peer, some] of this.#behind(groups)) {
      for (const group of some) {
        if (!silent.has(peer) || keepsWaiting(group)) whole.delete(group)
        else lacking.add(group)
      }
    }
    const again = [...lacking].filter(group => whole.has(group))
    const fetched = new Set(again.length === 0 ? [] : await fetchAgain(again))
    for (const group of again) if (!fetched.has(group)) whole.delete(group)
    return whole
  }

  /**
   * By replica, the groups in which it is known to have published batches that are missing here.
   */
  #behind (groups: readonly number[]): Map<string, number[]> {
    const { peers, inbox, rest: backoff } = this.#parts
    const behind = new Map<string, number[]>()
    for (const peer of peers.all()) {
      const some = groups.filter(group =>
        peers.groupAt(peer, group) !== undefined && !backoff.isGroupInBackoff(peer.id, group) &&
        inbox.missing(peer.id, peer.incarnation, group).state !== 'none'
      )
      if (some.length > 0) behind.set(peer.id, some)
    }
    return behind
  }
}
