/**
 * Whether the other nodes will miss the store of this one. They write down that a node has joined a
 * tenth of a second later. Were all processes killed before that, the others would begin without
 * this store, and without everything that it alone had. So no durable write that this node takes is
 * done before each node that was there has written that down, or could not within the failure
 * timeout (SPEC R22).
 */
import { pause } from '../../engine/base/pause.js'
import { intervals } from '../../engine/timing.js'
import type { CacheContext } from '../contexts.js'
import type { CachePeers } from '../groups/cache-peers.js'
import type { NodeLife } from '../membership/heartbeat.js'
import type { PeerClient } from './peer-client.js'

export class Remembered {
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
   * Asks the nodes in view. One that joins later has heard of this one before it takes part; one
   * that joins at the same moment is not asked. It has heard this one long before either of them
   * serves anything, and so acknowledges a write (ack-gate.ts).
   */
  ask (): void {
    if (!this.#context.store.durable) return // it ends with this process
    this.#waiting = Promise.all(this.#peers.all().map(peer => this.#by(peer))).then(() => {
      this.#waiting = undefined
    })
  }

  /** Resolves once they have all written it down, or are gone; undefined when that is so. */
  get waiting (): Promise<void> | undefined {
    return this.#waiting
  }

  async #by ({ id, incarnation }: NodeLife): Promise<void> {
    const { membership, self, ports: { timers, clock } } = this.#context
    const isThere = (): boolean => membership.members.get(id)?.incarnation === incarnation
    // One that hears nothing of this node, and is heard, would be waited for without an end.
    const untilMs = clock.monotonicMs() + membership.pace.failureTimeoutMs
    while (!this.#closed && isThere() && clock.monotonicMs() < untilMs) {
      try {
        const own = { from: self.id, incarnation: self.incarnation }
        const answer = await this.#client.ask({ id, incarnation }, 'knows', own)
        if (answer.isKnown) return
      } catch {
        // The question is repeated until the peer leaves or the time is over.
      }
      await pause(timers, intervals.rememberedRetryMs)
    }
  }

  close (): void {
    this.#closed = true
  }
}
