/**
 * The nodes of a zone restart one by one. The first would take all placement groups of its zone,
 * and fully fetch those that the next one has on its disk (SPEC R41). So a node with a zone or host
 * that has started from its store waits before it fetches a group that is new to it.
 *
 * Invariants:
 * - A group waits only if it has the configured number of in-sync replicas.
 * - It waits at most for the failure timeout, counted from when this node joins.
 */
import type { CacheContext } from '../contexts.js'
import { hasLocality } from '../places/nearness.js'
import type { CachePeers } from './cache-peers.js'

export class RestartGrace {
  readonly #context: CacheContext
  readonly #peers: Pick<CachePeers, 'inSyncAt'>
  #isRestart = false
  /** On the monotonic clock. */
  #untilMs: number | undefined

  constructor (context: CacheContext, peers: Pick<CachePeers, 'inSyncAt'>) {
    this.#context = context
    this.#peers = peers
  }

  /** Call this if the store had data at the start. */
  restored (): void {
    this.#isRestart = hasLocality(this.#context.self)
  }

  /** Call this whenever placement is computed. The first call starts the wait. */
  placed (): void {
    if (!this.#isRestart) return
    const { ports, membership } = this.#context
    this.#untilMs ??= ports.clock.monotonicMs() + membership.pace.failureTimeoutMs
  }

  /** Whether the fetch of a group that began empty here should wait. */
  delays (group: number): boolean {
    const { ports, shape } = this.#context
    return this.#untilMs !== undefined && ports.clock.monotonicMs() < this.#untilMs &&
      this.#peers.inSyncAt(group).length >= shape.replicas
  }
}
