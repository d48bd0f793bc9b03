/**
 * Fetches placement groups in full, for each way in which they get in sync. With gigabytes that
 * takes minutes, while the other replicas keep taking writes. A concurrent repair would fetch
 * everything again, so repairs skip these groups (Exchange.moving).
 *
 * Groups are fetched in chunks. If a write waits for this node in a group that is far back in the
 * queue, that group is repaired first. Chunks grow while they carry little data, because round
 * trips are then the only cost, and between busy nodes each takes about 100 ms.
 */
import { asError } from '../../engine/base/thrown.js'
import { TimeoutError } from '../../engine/errors.js'
import type { NearReplicas } from '../groups/cache-peers.js'
import type { HeldGroups } from '../groups/held-groups.js'
import { isInSync } from '../membership/phases.js'
import { isUnreachable } from '../peers/peer-client.js'
import type { Exchange, FetchState } from '../repair/exchange.js'
import type { CatchUp, FetchAgain } from '../repair/repair-scheduler.js'
import type { RosterWatch } from './roster-watch.js'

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

export interface GroupFetcherParts {
  readonly held: HeldGroups
  readonly near: NearReplicas
  readonly exchange: Exchange
  readonly catchUp: CatchUp
  readonly watch: RosterWatch
}

/** No method rejects because of a peer. It reports the failure, and leaves those groups out. */
export class GroupFetcher {
  readonly #parts: GroupFetcherParts
  readonly #onFailed: (peer: string, error: unknown) => void
  /** How often the fetch of each group has failed. A syncing group then tries the next replica. */
  readonly #failures = new Map<number, number>()
  /** Groups that have waited once for a silent replica, and no longer wait for it. */
  readonly #waited = new Set<number>()

  constructor (parts: GroupFetcherParts, onFailed: (peer: string, error: unknown) => void) {
    this.#parts = parts
    this.#onFailed = onFailed
  }

  /** Merges the roster of a peer. @returns whether it was received */
  async fetchRoster (peer: string): Promise<boolean> {
    try {
      await this.#parts.watch.learn(peer)
      return true
    } catch (error) {
      this.#onFailed(peer, error)
      return false
    }
  }

  /** See fetchGroups. */
  async fetch (
    peer: string,
    groups: readonly number[],
    fetched: (group: number, wasInSync: boolean) => void,
    grown: ChunkSize,
    postponed?: Set<number>
  ): Promise<void> {
    const onFailed = (error: Error): void => this.#onFailed(peer, error)
    await fetchGroups(this.#parts.exchange, peer, groups, fetched, onFailed, grown, postponed)
  }

  /**
   * Fetches groups from replicas that are nearer than the peer. This does not make them in sync.
   * @returns the groups that were not postponed
   */
  async prefetch (
    peer: string,
    groups: readonly number[],
    postponed?: Set<number>,
    replicasOf?: (group: number) => readonly string[]
  ): Promise<readonly number[]> {
    for (const [nearer, some] of this.#parts.near.nearerThan(peer, groups, replicasOf)) {
      await this.fetch(nearer, some, () => {}, { groups: 0 }, postponed)
    }
    return groups.filter(group => postponed?.has(group) !== true)
  }

  /**
   * Fetches what the replicas have published since these groups were fetched. A silent replica
   * blocks a group for one step only. What it still has to send is repaired when it replies.
   * @param contactLosses the value of HeldGroups.contactLosses before the fetch
   * @param fetchAgain see CatchUp.whole
   * @returns the groups that lack nothing now
   */
  async catchUp (
    fetched: readonly number[],
    contactLosses: number,
    fetchAgain?: FetchAgain
  ): Promise<Set<number>> {
    const { held, catchUp } = this.#parts
    const complete = held.contactLosses !== contactLosses
      ? new Set(fetched)
      : await catchUp.whole(fetched, group => !this.#waited.has(group), this.#onFailed, fetchAgain)
    // If this node lost contact meanwhile, it may have missed more than it knows of.
    const whole = held.contactLosses === contactLosses ? complete : new Set<number>()
    for (const group of fetched) {
      if (whole.has(group)) {
        this.#failures.delete(group)
        this.#waited.delete(group)
      } else {
        this.countFailure(group)
        if (!complete.has(group)) this.#waited.add(group)
      }
    }
    return whole
  }

  /** Lets the groups that have got in sync or were dropped wait again in their next sync. */
  forgetFinished (): void {
    const { held } = this.#parts
    for (const group of this.#waited) {
      if (!held.has(group) || isInSync(held.phase(group))) this.#waited.delete(group)
    }
  }

  failuresOf (group: number): number {
    return this.#failures.get(group) ?? 0
  }

  countFailure (group: number): void {
    this.#failures.set(group, this.failuresOf(group) + 1)
  }
}
