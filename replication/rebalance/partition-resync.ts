/**
 * Resync after a partition: exchanges the stale placement groups with each replica that is
 * reachable again (SPEC R19).
 *
 * Between busy nodes a round trip takes up to half a second, so a few replicas are asked
 * concurrently. One of them is fetched from first, because the others have mostly the same data and
 * then need not send it. Concurrent repairs may still fetch it from each of them, unless this node
 * has a zone or host (replication/repair/exchange.ts).
 *
 *   first    roster -> fetch -> catch up
 *   others   roster ----------> fetch -> catch up
 *
 * Replicas reappear one by one, and each joins the queue at that moment. If a later one had to wait
 * for all the work with the first, the wait for it would time out before it was asked.
 */
import type { Limits } from '../../engine/limits.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { MovingGroups } from '../repair/exchange.js'
import type { FetchAgain } from '../repair/repair-scheduler.js'
import type { ChunkSize, GroupFetcher } from './group-fetcher.js'

export interface PartitionResyncParts {
  readonly held: Pick<HeldGroups, 'resyncs' | 'contactLosses'>
  readonly moving: Pick<MovingGroups, 'postponed'>
  /** Whether the peer is in view, this node is open, and no more peers are about to appear. */
  readonly canAsk: (peer: string) => boolean
  readonly fetcher: Pick<GroupFetcher, 'fetchRoster' | 'prefetch' | 'fetch' | 'catchUp'>
  readonly onFailed: (error: unknown) => void
  /** The work with a replica has ended. */
  readonly onEnded: () => void
}

export class PartitionResync {
  readonly #parts: PartitionResyncParts
  readonly #limits: Limits
  /**
   * The replicas that are queued or being asked. The value is true if `step` was called meanwhile.
   */
  readonly #busy = new Map<string, boolean>()
  readonly #queue: Array<[peer: string, awaited: readonly number[]]> = []
  /** The first fetch since contact was lost, while it runs, and `contactLosses` at that time. */
  #first: Promise<unknown> | undefined
  #firstAt = -1
  /** Large diffs are fetched last, and from one replica at a time (SPEC R31). */
  #large: Promise<unknown> = Promise.resolve()
  #grown = { groups: 0 }

  constructor (parts: PartitionResyncParts, limits: Limits) {
    this.#parts = parts
    this.#limits = limits
  }

  /** Asks the awaited replicas. One that is already being asked is checked again afterwards. */
  step (): void {
    for (const peer of this.#busy.keys()) this.#busy.set(peer, true)
    if (this.#busy.size === 0) this.#grown = { groups: 0 }
    this.#enqueue()
    this.#begin()
  }

  #enqueue (): void {
    const { held, canAsk, onFailed } = this.#parts
    try {
      for (const [peer, awaited] of held.resyncs.plan(this.#busy)) {
        if (!canAsk(peer)) continue
        this.#busy.set(peer, false)
        this.#queue.push([peer, awaited])
      }
    } catch (error) {
      onFailed(error)
    }
  }

  #begin (): void {
    const capacity = this.#limits.maxPeersAtOnce - (this.#busy.size - this.#queue.length)
    for (const [peer, awaited] of this.#queue.splice(0, capacity)) {
      void this.#resyncWith(peer, awaited)
    }
  }

  async #resyncWith (peer: string, awaited: readonly number[]): Promise<void> {
    const { held, moving, onFailed, onEnded } = this.#parts
    // Another replica that reappears meanwhile invalidates the exchange, so repeat it at once.
    for (let round = 0; round < this.#limits.maxCatchUpRounds; round++) {
      const { contactLosses } = held
      const postponed = new Set<number>()
      moving.postponed.add(postponed)
      await this.#exchange(peer, awaited, postponed).catch(onFailed)
      moving.postponed.delete(postponed)
      if (held.contactLosses === contactLosses) break
    }
    const isDue = this.#busy.get(peer) === true
    this.#busy.delete(peer)
    if (isDue) this.#enqueue()
    this.#begin()
    onEnded()
  }

  async #exchange (
    peer: string,
    awaited: readonly number[],
    postponed: Set<number>
  ): Promise<void> {
    const { held, held: { resyncs }, canAsk, fetcher } = this.#parts
    const fetch: FetchAgain = groups => this.#fetch(peer, groups, this.#grown)
    if (!canAsk(peer)) return
    if (resyncs.needsRoster(peer, awaited) && await fetcher.fetchRoster(peer)) {
      resyncs.rosterReceived(peer)
    }
    if (this.#first !== undefined) await this.#first
    const groups = resyncs.waitingFor(peer, awaited)
    if (!canAsk(peer) || groups.length === 0 || resyncs.needsRoster(peer, groups)) return
    const { contactLosses } = held
    const fetched = this.#fetch(peer, groups, this.#grown, postponed)
    if (this.#firstAt !== contactLosses) {
      this.#firstAt = contactLosses
      this.#first ??= Promise.allSettled([fetched]).then(() => this.#first = undefined)
    }
    const finish = async (some: Promise<readonly number[]>): Promise<void> => {
      for (const group of await fetcher.catchUp(await some, contactLosses, fetch)) {
        resyncs.resynced(group, peer)
      }
    }
    await finish(fetched)
    for (const group of postponed) {
      if (held.contactLosses !== contactLosses) return // the small groups must go first again
      const large = this.#large.then(() => canAsk(peer) ? fetch([group]) : [])
      this.#large = Promise.allSettled([large])
      await finish(large)
      postponed.delete(group)
    }
  }

  /** @returns the groups that were fetched */
  async #fetch (
    peer: string,
    groups: readonly number[],
    grown: ChunkSize,
    postponed?: Set<number>
  ): Promise<number[]> {
    const { held: { resyncs }, fetcher } = this.#parts
    const fetched: number[] = []
    const left = await fetcher.prefetch(peer, groups, postponed, group => resyncs.awaitedIn(group))
    await fetcher.fetch(peer, left, group => fetched.push(group), grown, postponed)
    return fetched
  }
}
