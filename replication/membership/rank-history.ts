/**
 * Tracks since when this node has ranked first for a name, among the nodes that run its cache.
 *
 * Members of a consumer group send their heartbeats to the first node for the group's name. So a
 * node that has been first for some time knows that no other node has members of that group.
 */
import type { CacheContext } from '../contexts.js'
import { rank } from './placement.js'

export class RankHistory {
  readonly #context: CacheContext
  /** When each node left the view, on the monotonic clock. The latest is the last. */
  readonly #leftMs = new Map<string, number>()
  #startedMs = Infinity

  constructor (context: CacheContext) {
    const { membership, cache, limits, ports: { clock } } = this.#context = context
    membership.onLeft(({ id, caches }) => {
      if (caches[cache] === undefined) return
      this.#leftMs.delete(id)
      const [oldest = ''] = this.#leftMs.set(id, clock.monotonicMs()).keys()
      if (this.#leftMs.size > limits.maxMembers) this.#leftMs.delete(oldest)
    })
  }

  get incarnation (): number {
    return this.#context.self.incarnation
  }

  /** Call it when the node announces itself. */
  start (): void {
    const { timing, ports: { clock } } = this.#context
    // A node that joins without waiting for others has no network.
    this.#startedMs = timing.joinWaitMs === 0 ? -Infinity : clock.monotonicMs()
  }

  /** @returns a time on the monotonic clock, or Infinity while another node in view ranks higher */
  firstSinceMs (name: string): number {
    const { membership: { members }, cache, self } = this.#context
    const lastSeenMs = new Map(this.#leftMs)
    for (const { id, caches } of members.values()) {
      if (caches[cache] !== undefined) lastSeenMs.set(id, Infinity)
    }
    lastSeenMs.set(self.id, this.#startedMs)
    const ranked = rankFor(cache, name, [...lastSeenMs.keys()])
    const upToSelf = ranked.slice(0, ranked.indexOf(self.id) + 1)
    return Math.max(...upToSelf.map(id => lastSeenMs.get(id) as number))
  }
}

/** Ranks the nodes for a name, best first. */
export function rankFor (cache: string, name: string, nodes: readonly string[]): string[] {
  return rank(`${cache}/${name}`, 0, nodes.map(id => ({ id })))
}
