/**
 * Limits how many bytes per second a node fetches from each peer, and from each other zone (SPEC
 * R42). A request waits here before it is sent, so the wait does not count against its timeout.
 *
 *   waiting --its peer and zone are out of debt--> sent: the requested size is charged
 *      |                                             '--> answered: corrected to the actual size
 *      |--it has become urgent--> sent, and not charged
 *      '--it is no longer wanted--> ended
 *
 * An account may go into debt, so a reply of any size gets through. The peers of a zone are served
 * round-robin, however many requests each has. Requests to one peer go in order.
 *
 * Invariants:
 * - In any period T, the replies charged to an account total at most rate * T bytes, plus one reply
 *   for each request that was in flight.
 * - An idle account accumulates no credit.
 * - At most limits.maxRepairWaiters requests wait, and a timer runs only while some do.
 */
import { TokenBucket } from '../../engine/async/token-bucket.js'
import { BusyError } from '../../engine/errors.js'
import type { Limits } from '../../engine/limits.js'
import type { Ports, Timer } from '../../engine/ports.js'
import { intervals } from '../../engine/timing.js'

export interface RepairRateSettings {
  readonly peerBytesPerSecond?: number | undefined
  readonly zoneBytesPerSecond?: number | undefined
}

export interface RatedPeer {
  readonly id: string
  /** The peer's zone, unless it is the zone of this node. */
  readonly otherZone: string | undefined
}

/** Must be called once, with the actual size of the reply. */
export type SettleBytes = (bytes: number) => void
export type RatePermit = SettleBytes | 'urgent' | 'ended'

export interface RatedRequest {
  readonly peer: RatedPeer
  /** The expected size of the reply. */
  readonly bytes: number
  /** Polled while the request waits. */
  readonly state: () => 'waits' | 'urgent' | 'ended'
}

interface RateWaiter extends RatedRequest {
  readonly go: (turn: RatePermit) => void
}

type RateAccount = readonly [name: string, bytesPerSecond: number]

interface RatesContext {
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  readonly limits: Pick<Limits, 'maxRepairWaiters' | 'minAnswerBytes' | 'maxDiffReplyBytes'>
}

/** Creates the limiter that all caches of a node share. Returns undefined if no limit is set. */
export function repairRateLimiterOf (
  context: RatesContext,
  settings: RepairRateSettings = {}
): RepairRateLimiter | undefined {
  const isLimited = (settings.peerBytesPerSecond ?? settings.zoneBytesPerSecond) !== undefined
  return isLimited ? new RepairRateLimiter(context, settings) : undefined
}

/**
 * How often a request that waits for the repair rate limit is checked, since it may have become
 * urgent.
 */
const RATE_CHECK_MS = 100

export class RepairRateLimiter {
  readonly #context: RatesContext
  readonly #settings: RepairRateSettings
  /** The accounts that are in debt. */
  readonly #buckets = new Map<string, TokenBucket>()
  /** By peer, in the order in which the peers are served. */
  readonly #waiting = new Map<string, RateWaiter[]>()
  #waiters = 0
  #timer: Timer | undefined

  constructor (context: RatesContext, settings: RepairRateSettings) {
    this.#context = context
    this.#settings = settings
  }

  /**
   * The reply size that lets the next request go within answerOnLinkMs, or Infinity if the peer is
   * not limited. A finite result is always below the largest reply. A transfer then treats the peer
   * as slow, and lets the last part of a diff span several replies
   * (replication/repair/diff-transfer.ts).
   */
  answerBytes (peer: RatedPeer): number {
    const { minAnswerBytes, maxDiffReplyBytes } = this.#context.limits
    const bytes = this.bytesPerSecond(peer) * intervals.answerOnLinkMs / 1000
    if (bytes === Infinity) return bytes
    return Math.floor(Math.max(minAnswerBytes, Math.min(bytes, maxDiffReplyBytes / 2)))
  }

  /** Infinity if the peer is not limited. */
  bytesPerSecond (peer: RatedPeer): number {
    return Math.min(...this.#accountsOf(peer).map(([, rate]) => rate))
  }

  hasWaiting (peer: string): boolean {
    return this.#waiting.has(peer)
  }

  /** Resolves when the request may be sent, or is no longer wanted. @throws BusyError */
  async turn (request: RatedRequest): Promise<RatePermit> {
    if (this.#waiters >= this.#context.limits.maxRepairWaiters) {
      throw new BusyError(
        `${this.#waiters} requests are already waiting for the rate limit of repair`
      )
    }
    return await new Promise(go => {
      const { id } = request.peer
      this.#waiting.set(id, [...this.#waiting.get(id) ?? [], { ...request, go }])
      this.#waiters++
      this.release()
    })
  }

  /** Releases the requests that may go now. Call it when the state of a request has changed. */
  release (): void {
    const { clock, timers } = this.#context.ports
    const nowMs = clock.monotonicMs()
    for (const [name, { paidAtMs }] of this.#buckets) {
      if (paidAtMs <= nowMs) this.#buckets.delete(name)
    }
    let nextMs = nowMs + RATE_CHECK_MS
    // Iterate over a copy, because a peer that is served moves to the end of the map.
    for (const [id, all] of Array.from(this.#waiting)) {
      const waiters = all.filter(waiter => this.#keepsWaiting(waiter))
      while (waiters[0] !== undefined && this.#freeAtMs(waiters[0].peer) <= nowMs) {
        const { peer, bytes, go } = waiters.shift() as RateWaiter
        go(this.#reserve(peer, bytes, nowMs))
        this.#waiting.delete(id)
      }
      this.#waiters -= all.length - waiters.length
      if (waiters[0] === undefined) this.#waiting.delete(id)
      else {
        this.#waiting.set(id, waiters)
        nextMs = Math.min(nextMs, this.#freeAtMs(waiters[0].peer))
      }
    }
    this.#timer?.cancel()
    if (this.#waiters > 0) {
      this.#timer = timers.after(Math.ceil(nextMs - nowMs), () => this.release())
    }
  }

  #keepsWaiting ({ state, go }: RateWaiter): boolean {
    const now = state()
    if (now !== 'waits') go(now)
    return now === 'waits'
  }

  #reserve (peer: RatedPeer, bookedBytes: number, nowMs: number): SettleBytes {
    this.#charge(peer, bookedBytes, nowMs)
    return bytes => {
      this.#charge(peer, bytes - bookedBytes, this.#context.ports.clock.monotonicMs())
      if (this.#waiters > 0) this.release()
    }
  }

  #charge (peer: RatedPeer, bytes: number, nowMs: number): void {
    for (const [name, rate] of this.#accountsOf(peer)) {
      const bucket = this.#buckets.getOrInsertComputed(name, () => new TokenBucket(rate, 0, nowMs))
      bucket.refill(nowMs)
      bucket.take(bytes)
    }
  }

  #freeAtMs (peer: RatedPeer): number {
    return Math.max(
      ...this.#accountsOf(peer).map(([name]) => this.#buckets.get(name)?.paidAtMs ?? -Infinity)
    )
  }

  #accountsOf ({ id, otherZone }: RatedPeer): RateAccount[] {
    const { peerBytesPerSecond: ofPeer, zoneBytesPerSecond: ofZone } = this.#settings
    const accounts: RateAccount[] = ofPeer === undefined ? [] : [[`peer ${id}`, ofPeer]]
    if (ofZone !== undefined && otherZone !== undefined) {
      accounts.push([`zone ${otherZone}`, ofZone])
    }
    return accounts
  }
}
