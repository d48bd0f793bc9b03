/**
 * Makes placement groups whole that were fetched while their holders went on. A delta that arrives
 * before the entries that it follows is refused, and so are those behind it, whichever holder sent
 * them. A group has all that was acknowledged once no batch is missing that a holder was heard to
 * have published.
 *
 *   fetched --> is a batch of any holder missing? --no--> whole
 *                    ^                    | yes
 *                    +----- asked for ----+      at most limits.maxCatchUpRounds times
 */
import { piecesOf } from '../../engine/base/pieces.js'
import type { CacheContext } from '../contexts.js'
import type { Inbox } from '../deltas/inbox.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { RepairRest } from './repair-rest.js'
import type { Repairs } from './repairs.js'

export interface CatchUpParts {
  readonly peers: CachePeers
  readonly inbox: Pick<Inbox, 'missing'>
  readonly repairs: Pick<Repairs, 'now'>
  readonly rest: Pick<RepairRest, 'groupRests'>
}

/** Fetches groups from where they came. @returns those that were fetched */
export type FetchAgain = (groups: readonly number[]) => Promise<readonly number[]>

export class CatchUp {
  readonly #context: Pick<CacheContext, 'limits'>
  readonly #parts: CatchUpParts

  constructor (context: Pick<CacheContext, 'limits'>, parts: CatchUpParts) {
    this.#context = context
    this.#parts = parts
  }

  /**
   * @param isPatient whether a group goes on waiting for a holder that does not answer
   * @param failed hears why a holder did not
   * @param fetchAgain for groups that wait no longer: the wait took seconds, and others have what
   *   the holder published meanwhile. Default: there is no other to ask
   * @returns the groups that are whole
   */
  async whole (
    groups: readonly number[],
    isPatient: (group: number) => boolean,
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
      for (const some of piecesOf(asked, maxPeersAtOnce)) await Promise.all(some.map(ask))
    }
    const whole = new Set(groups)
    const lacking = new Set<number>()
    for (const [peer, some] of this.#behind(groups)) {
      for (const group of some) {
        if (!silent.has(peer) || isPatient(group)) whole.delete(group)
        else lacking.add(group)
      }
    }
    const again = [...lacking].filter(group => whole.has(group))
    const fetched = new Set(again.length === 0 ? [] : await fetchAgain(again))
    for (const group of again) if (!fetched.has(group)) whole.delete(group)
    return whole
  }

  /** By holder: the groups of which it has published more than is here, as far as was heard. */
  #behind (groups: readonly number[]): Map<string, number[]> {
    const { peers, inbox, rest } = this.#parts
    const behind = new Map<string, number[]>()
    for (const peer of peers.all()) {
      const some = groups.filter(group =>
        peers.groupAt(peer, group) !== undefined && !rest.groupRests(peer.id, group) &&
        inbox.missing(peer.id, peer.incarnation, group).state !== 'none'
      )
      if (some.length > 0) behind.set(peer.id, some)
    }
    return behind
  }
}
