/**
 * Makes sure that the other nodes have recorded this node's store before it acknowledges durable
 * writes (SPEC R22).
 *
 * Peers save their roster about 100 ms after a node joins. If all processes were killed before
 * that, the peers would restart without waiting for this store, and lose whatever only it had. So a
 * durable write on this node completes only once each peer that was in view has saved the store, or
 * the failure timeout has passed.
 */
import { pause } from '../../engine/base/pause.js'
import { intervals } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { NodeIncarnation } from '../membership/heartbeat.js'
import type { PeerClient } from './peer-client.js'

export class StoreRegistration {
  readonly #context: CacheContext
  readonly #peers: Pick<CachePeers, 'all'>
  readonly #client: Pick<PeerClient, 'ask'>
  #waiting: Promise<void> | undefined
  #closed = false

  constructor (
    context: CacheContext,
    peers: Pick<CachePeers, 'all'>,
    client: Pick<PeerClient, 'ask'>
  ) {
    this.#context = context
    this.#peers = peers
    this.#client = client
  }

  /**
   * Registers with the nodes in view. A node that joins later discovers this one before it takes
   * part. A node that joins at the same moment is not asked, but it discovers this one long before
   * either of them serves anything and can acknowledge a write (ack-gate.ts).
   */
  ask (): void {
    if (!this.#context.store.durable) return // an in-memory store ends with this process
    this.#waiting = Promise.all(this.#peers.all().map(peer => this.#registerWith(peer))).then(() => {
      this.#waiting = undefined
    })
  }

  /** Resolves once all peers have saved the store or are gone. Undefined if that is already so. */
  get waiting (): Promise<void> | undefined {
    return this.#waiting
  }

  async #registerWith ({ id, incarnation }: NodeIncarnation): Promise<void> {
    const { membership, self, ports: { timers, clock } } = this.#context
    const isThere = (): boolean => membership.members.get(id)?.incarnation === incarnation
    // Without a deadline, a peer that is visible but cannot see this node would block it for ever.
    const untilMs = clock.monotonicMs() + membership.pace.failureTimeoutMs
    while (!this.#closed && isThere() && clock.monotonicMs() < untilMs) {
      try {
        const own = { from: self.id, incarnation: self.incarnation }
        const answer = await this.#client.ask({ id, incarnation }, 'knows', own)
        if (answer.isKnown) return
      } catch {
        // The request is repeated until the peer leaves or the time is over.
      }
      await pause(timers, intervals.rememberedRetryMs)
    }
  }

  close (): void {
    this.#closed = true
  }
}
