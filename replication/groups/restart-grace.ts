/**
 * The nodes of a zone start again one by one. The first would take all placement groups of its
 * zone, and fetch those whole that the next one has on its disk (SPEC R41). So a node with a zone
 * or host that has started from its store waits before it fetches a group that is new to it.
 *
 *   invariants   only a group with as many proven holders as replicas waits
 *                it waits for the failure timeout at most, from when this node takes part
 */
import type { CacheContext } from '../contexts.js'
import { isPlaced } from '../places/nearness.js'
import type { CachePeers } from './cache-peers.js'

export class RestartGrace {
  readonly #context: CacheContext
  readonly #peers: Pick<CachePeers, 'provenAt'>
  #isRestart = false
  /** On the monotonic clock. */
  #untilMs: number | undefined

  constructor (context: CacheContext, peers: Pick<CachePeers, 'provenAt'>) {
    this.#context = context
    this.#peers = peers
  }

  /** The store had something. */
  restored (): void {
    this.#isRestart = isPlaced(this.#context.self)
  }

  /** Placement is computed. The first call begins the wait. */
  placed (): void {
    if (!this.#isRestart) return
    const { ports, membership } = this.#context
    this.#untilMs ??= ports.clock.monotonicMs() + membership.pace.failureTimeoutMs
  }

  /** Whether a group that began empty here is not to be fetched yet. */
  delays (group: number): boolean {
    const { ports, shape } = this.#context
    return this.#untilMs !== undefined && ports.clock.monotonicMs() < this.#untilMs &&
      this.#peers.provenAt(group).length >= shape.replicas
  }
}
