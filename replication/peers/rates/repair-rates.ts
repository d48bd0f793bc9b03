/**
 * How many bytes per second a node fetches from each peer, and from each other zone (SPEC R42). A
 * question waits here before it is sent, so its timeout has not begun.
 *
 *   waits --its peer and its zone are out of debt--> sent: the size that it asks for is booked
 *     |                                                '--> answered: the true size replaces that
 *     |--it has become urgent--> sent, and not booked
 *     '--it is wanted no longer--> ended
 *
 * An account may go into debt, so an answer of any size has its turn. The peers of a zone take
 * turns, however many questions each has. The questions to one peer go in their order.
 *
 *   invariants   in any time T, the booked answers of an account have at most rate * T bytes, and
 *                one answer more for each question that was on its way
 *                an account that rests saves nothing up
 *                at most limits.maxRepairWaiters questions wait, and a timer runs only for them
 */
import { BusyError } from '../../../engine/errors.js'
import type { Limits } from '../../../engine/limits.js'
import type { Ports, Timer } from '../../../engine/ports.js'
import { intervals } from '../../../engine/timing.js'

export interface RepairRateSettings {
  readonly peerBytesPerSecond?: number | undefined
  readonly zoneBytesPerSecond?: number | undefined
}

export interface RatedPeer {
  readonly id: string
  /** Where it is not the zone of this node. */
  readonly otherZone: string | undefined
}

/** Is told the bytes of the answer, once. */
export type SettleBytes = (bytes: number) => void
export type RatedTurn = SettleBytes | 'urgent' | 'ended'

export interface RatedQuestion {
  readonly peer: RatedPeer
  /** As far as they are known before. */
  readonly bytes: number
  /** Is asked again and again while it waits. */
  readonly state: () => 'waits' | 'urgent' | 'ended'
}

interface RateWaiter extends RatedQuestion {
  readonly go: (turn: RatedTurn) => void
}

type RateAccount = readonly [name: string, bytesPerSecond: number]

interface RatesContext {
  readonly ports: Pick<Ports, 'clock' | 'timers'>
  readonly limits: Pick<Limits, 'maxRepairWaiters' | 'minAnswerBytes' | 'maxDiffReplyBytes'>
}

/** The caches of a node share them. Undefined where nothing is limited. */
export function repairRatesOf (
  context: RatesContext,
  settings: RepairRateSettings = {}
): RepairRates | undefined {
  const isLimited = (settings.peerBytesPerSecond ?? settings.zoneBytesPerSecond) !== undefined
  return isLimited ? new RepairRates(context, settings) : undefined
}

export class RepairRates {
  readonly #context: RatesContext
  readonly #settings: RepairRateSettings
  /** By account in debt, when the debt is paid. */
  readonly #paidAtMs = new Map<string, number>()
  /** By peer, the one whose turn is next first. */
  readonly #waiting = new Map<string, RateWaiter[]>()
  #waiters = 0
  #timer: Timer | undefined

  constructor (context: RatesContext, settings: RepairRateSettings) {
    this.#context = context
    this.#settings = settings
  }

  /**
   * The size of an answer after which the next question has its turn within answerOnLinkMs.
   * Infinity where the peer is not limited. Else it is below the largest answer: to a transfer the
   * peer is then a slow one, whose rest may come in several answers (repair/transfers.ts).
   */
  answerBytes (peer: RatedPeer): number {
    const { minAnswerBytes, maxDiffReplyBytes } = this.#context.limits
    const bytes = this.bytesPerSecond(peer) * intervals.answerOnLinkMs / 1000
    if (bytes === Infinity) return bytes
    return Math.floor(Math.max(minAnswerBytes, Math.min(bytes, maxDiffReplyBytes / 2)))
  }

  /** Infinity where the peer is not limited. */
  bytesPerSecond (peer: RatedPeer): number {
    return Math.min(...this.#accountsOf(peer).map(([, rate]) => rate))
  }

  hasWaiting (peer: string): boolean {
    return this.#waiting.has(peer)
  }

  /** Resolves when the question may be sent, or is wanted no longer. @throws BusyError */
  async turn (question: RatedQuestion): Promise<RatedTurn> {
    if (this.#waiters >= this.#context.limits.maxRepairWaiters) {
      throw new BusyError(
        `${this.#waiters} requests are already waiting for the rate limit of repair`
      )
    }
    return await new Promise(go => {
      const { id } = question.peer
      this.#waiting.set(id, [...this.#waiting.get(id) ?? [], { ...question, go }])
      this.#waiters++
      this.look()
    })
  }

  /** Lets those go that may. Call it when the state of a question has changed. */
  look (): void {
    const { clock, timers } = this.#context.ports
    const nowMs = clock.monotonicMs()
    for (const [name, atMs] of this.#paidAtMs) if (atMs <= nowMs) this.#paidAtMs.delete(name)
    let nextMs = nowMs + intervals.rateLookMs
    // A copy: a peer that is served goes to the end of the map.
    for (const [id, all] of Array.from(this.#waiting)) {
      const waiters = all.filter(waiter => this.#stays(waiter))
      while (waiters[0] !== undefined && this.#freeAtMs(waiters[0].peer) <= nowMs) {
        const { peer, bytes, go } = waiters.shift() as RateWaiter
        go(this.#booked(peer, bytes, nowMs))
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
    if (this.#waiters > 0) this.#timer = timers.after(Math.ceil(nextMs - nowMs), () => this.look())
  }

  #stays ({ state, go }: RateWaiter): boolean {
    const now = state()
    if (now !== 'waits') go(now)
    return now === 'waits'
  }

  #booked (peer: RatedPeer, bookedBytes: number, nowMs: number): SettleBytes {
    this.#book(peer, bookedBytes, nowMs)
    return bytes => {
      this.#book(peer, bytes - bookedBytes, this.#context.ports.clock.monotonicMs())
      if (this.#waiters > 0) this.look()
    }
  }

  #book (peer: RatedPeer, bytes: number, nowMs: number): void {
    for (const [name, rate] of this.#accountsOf(peer)) {
      const fromMs = Math.max(nowMs, this.#paidAtMs.get(name) ?? nowMs)
      this.#paidAtMs.set(name, fromMs + bytes * 1000 / rate)
    }
  }

  #freeAtMs (peer: RatedPeer): number {
    return Math.max(
      ...this.#accountsOf(peer).map(([name]) => this.#paidAtMs.get(name) ?? -Infinity)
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
