/**
 * The questions of one cache under the limits of its node (repair-rates.ts): which of them wait,
 * and what is counted. An answer counts with all its bytes as CBOR, whatever its operation.
 */
import { encodeCbor } from '../../../engine/bytes/cbor.js'
import { TimeoutError, UnavailableError } from '../../../engine/errors.js'
import { intervals } from '../../../engine/timing.js'
import type { CacheContext } from '../../contexts.js'
import type { NodeLife } from '../../membership/heartbeat.js'
import { zoneOf } from '../../places/nearness.js'
import type { PeerOp } from '../peer-protocol.js'
import type { RatedPeer, RepairRates } from './repair-rates.js'

/**
 * Every other operation waits for the limits, a new one too. `resend` brings live deltas that were
 * lost. The others bring no records, and proofs and durable writes wait for them.
 */
const NEVER_WAIT: ReadonlySet<PeerOp> = new Set(
  ['resend', 'covers', 'takes', 'vectors', 'salvages', 'roster', 'knows'] as const
)

/** Since the node started. */
export interface RateFigures {
  /** The sum over all questions. */
  waitedMs: number
  /** Of answers that would have waited, had they not been urgent. */
  urgentBytes: number
}

export class RatedQuestions {
  readonly figures: RateFigures = { waitedMs: 0, urgentBytes: 0 }
  /** Whether no question of the cache is to wait now (urgency.ts). */
  isUrgent: () => boolean = () => false
  readonly #context: CacheContext
  readonly #rates: RepairRates
  #closed = false

  constructor (context: CacheContext, rates: RepairRates) {
    this.#context = context
    this.#rates = rates
  }

  applyTo (peer: NodeLife, op: PeerOp): boolean {
    return !NEVER_WAIT.has(op) && this.answerBytes(peer) < Infinity
  }

  answerBytes (peer: NodeLife): number {
    return this.#rates.answerBytes(this.#placed(peer))
  }

  /** A larger diff would keep the other placement groups waiting for the limit. */
  promptBytes (peer: NodeLife): number {
    return this.#rates.bytesPerSecond(this.#placed(peer)) * intervals.promptDiffMs / 1000
  }

  /** Whether a question of any cache to this peer waits for the limits. */
  hasWaiting (peer: string): boolean {
    return this.#rates.hasWaiting(peer)
  }

  /**
   * Sends a question when it has its turn.
   * @param bytes that its answer is asked to have at most; 0 where that cannot be asked
   * @param send is given these bytes, or Infinity for a question that is urgent
   * @throws UnavailableError when the peer has left meanwhile, or this node closes; BusyError; as
   *   `send` does
   */
  async inTurn<T> (
    peer: NodeLife,
    { bytes, isUrgent }: { readonly bytes: number, readonly isUrgent: boolean },
    send: (mostBytes: number) => Promise<T>
  ): Promise<T> {
    const { ports: { clock }, membership } = this.#context
    const fromMs = clock.monotonicMs()
    const turn = await this.#rates.turn({
      peer: this.#placed(peer),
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
      // An answer that is late may still take the link.
      if (turn !== 'urgent') turn(error instanceof TimeoutError ? bytes : 0)
      throw error
    })
    const { length } = encodeCbor(answer)
    if (turn === 'urgent') this.figures.urgentBytes += length
    else turn(length)
    return answer
  }

  /** Zones are those of placement (SPEC R40). */
  #placed ({ id }: NodeLife): RatedPeer {
    const { membership, self } = this.#context
    const zone = zoneOf(membership.members.get(id) ?? { id })
    return { id, otherZone: zone === zoneOf(self) ? undefined : zone }
  }

  close (): void {
    this.#closed = true
    this.#rates.look()
  }
}
