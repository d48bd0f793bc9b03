/**
 * Applies the node's rate limits (repair-rates.ts) to the requests of one cache. A reply counts
 * with its full CBOR size, whatever the operation.
 */
import { encodeCbor } from '../../../engine/bytes/cbor.js'
import { TimeoutError, UnavailableError } from '../../../engine/errors.js'
import { intervals } from '../../../engine/timing.js'
import type { CacheContext } from '../../contexts.js'
import type { NodeIncarnation } from '../../membership/heartbeat.js'
import { zoneOf } from '../../places/nearness.js'
import type { PeerOp } from '../peer-protocol.js'
import type { RatedPeer, RepairRateLimiter } from './repair-rates.js'

/**
 * Operations that bypass the rate limits. All others wait, including any that are added later.
 * `resend` recovers lost live deltas. The rest carry no records, and syncing and durable writes
 * wait for them.
 */
const NEVER_WAIT: ReadonlySet<PeerOp> = new Set(
  ['resend', 'covers', 'takes', 'vectors', 'salvages', 'roster', 'knows'] as const
)

/** Totals since the node started. */
export interface RateLimitStats {
  /** The sum over all requests. */
  waitedMs: number
  /** Bytes of replies that bypassed the limits because they were urgent. */
  urgentBytes: number
}

export class RateLimitedRequests {
  readonly figures: RateLimitStats = { waitedMs: 0, urgentBytes: 0 }
  /** Whether all requests of the cache should bypass the limits now (urgency.ts). */
  isUrgent: () => boolean = () => false
  readonly #context: CacheContext
  readonly #rates: RepairRateLimiter
  #closed = false

  constructor (context: CacheContext, rates: RepairRateLimiter) {
    this.#context = context
    this.#rates = rates
  }

  applyTo (peer: NodeIncarnation, op: PeerOp): boolean {
    return !NEVER_WAIT.has(op) && this.answerBytes(peer) < Infinity
  }

  answerBytes (peer: NodeIncarnation): number {
    return this.#rates.answerBytes(this.#withZone(peer))
  }

  /** A diff larger than this would keep the other placement groups waiting for the rate limit. */
  promptBytes (peer: NodeIncarnation): number {
    return this.#rates.bytesPerSecond(this.#withZone(peer)) * intervals.promptDiffMs / 1000
  }

  /** Whether a request of any cache to this peer waits for the limits. */
  hasWaiting (peer: string): boolean {
    return this.#rates.hasWaiting(peer)
  }

  /**
   * Sends a request once the rate limits allow it.
   * @param bytes the requested maximum size of the reply, or 0 if the operation has none
   * @param send receives `bytes`, or Infinity if the request is urgent
   * @throws UnavailableError if the peer leaves or this node closes meanwhile; BusyError; whatever
   *   `send` throws
   */
  async inTurn<T> (
    peer: NodeIncarnation,
    { bytes, isUrgent }: { readonly bytes: number, readonly isUrgent: boolean },
    send: (mostBytes: number) => Promise<T>
  ): Promise<T> {
    const { ports: { clock }, membership } = this.#context
    const fromMs = clock.monotonicMs()
    const turn = await this.#rates.turn({
      peer: this.#withZone(peer),
      bytes,
      state: () => {
        const isThere = membership.members.get(peer.id)?.incarnation === peer.incarnation
        if (this.#closed || !isThere) return 'ended'
        return isUrgent || this.isUrgent() ? 'urgent' : 'waits'
      }
    })
    this.figures.waitedMs += clock.monotonicMs() - fromMs
    if (turn === 'ended') {
      throw new UnavailableError(
        this.#closed ? 'this node is closing' : `${peer.id} has left the cluster`
      )
    }
    const answer = await send(turn === 'urgent' ? Infinity : bytes).catch((error: unknown) => {
      // A reply that timed out may still occupy the link.
      if (turn !== 'urgent') turn(error instanceof TimeoutError ? bytes : 0)
      throw error
    })
    const { length } = encodeCbor(answer)
    if (turn === 'urgent') this.figures.urgentBytes += length
    else turn(length)
    return answer
  }

  /** Uses the same zones as placement (SPEC R40). */
  #withZone ({ id }: NodeIncarnation): RatedPeer {
    const { membership, self } = this.#context
    const zone = zoneOf(membership.members.get(id) ?? { id })
    return { id, otherZone: zone === zoneOf(self) ? undefined : zone }
  }

  close (): void {
    this.#closed = true
    this.#rates.look()
  }
}
