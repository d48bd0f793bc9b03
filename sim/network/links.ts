/**
 * The links of the network, one for each ordered pair of machines, as if each message crossed a
 * server. They lose, duplicate, delay and reorder messages, and can be cut or clogged. Without
 * faults, a link keeps the order of its messages and takes about a millisecond.
 */
import type { SimRandom } from '../random.js'

/** The faults that apply to all links. Probabilities lie in [0, 1]. */
export interface LinkFaults {
  readonly loss: number
  readonly duplicate: number
  /** Probability that a message is held back briefly, outside the order of its link. */
  readonly reorder: number
  /** Probability that a message takes up to `lateMs`; those behind it overtake it. */
  readonly late: number
  readonly lateMs: number
}

export const NO_LINK_FAULTS: LinkFaults = { loss: 0, duplicate: 0, reorder: 0, late: 0, lateMs: 0 }
const MIN_DELAY_MS = 0.2
export const MAX_DELAY_MS = 1.2
const MAX_HOLD_MS = 30

export class Links {
  faults: LinkFaults = NO_LINK_FAULTS
  readonly #random: SimRandom
  readonly #cuts = new Set<string>()
  readonly #clogs = new Map<string, number>()
  /** When the last message of a link arrives, so that those behind it do not overtake it. */
  readonly #arrivals = new Map<string, number>()

  constructor (random: SimRandom) {
    this.#random = random
  }

  get hasCuts (): boolean {
    return this.#cuts.size > 0
  }

  cut (from: string, to: string): void {
    this.#cuts.add(`${from}>${to}`)
  }
  mend (from: string, to: string): void {
    this.#cuts.delete(`${from}>${to}`)
  }
  isCut (from: string, to: string): boolean {
    return this.#cuts.size > 0 && this.#cuts.has(`${from}>${to}`)
  }

  /** Holds back all messages on a link until the given time. */
  clog (from: string, to: string, untilMs: number): void {
    this.#clogs.set(`${from}>${to}`, untilMs)
  }

  /** Ends all faults. */
  heal (): void {
    this.faults = NO_LINK_FAULTS
    this.#cuts.clear()
    this.#clogs.clear()
  }

  /** Draws how many copies of a message are sent. */
  copies (): number {
    return this.#random.chance(this.faults.duplicate) ? 2 : 1
  }

  /** Draws whether a copy is lost. */
  loses (): boolean {
    return this.#random.chance(this.faults.loss)
  }

  /** Draws the arrival time of a copy that is sent now. */
  arrivalMs (from: string, to: string, nowMs: number): number {
    const random = this.#random
    const { late, lateMs, reorder } = this.faults
    const soonMs = nowMs + random.between(MIN_DELAY_MS, MAX_DELAY_MS)
    if (from === to) return soonMs
    if (random.chance(late)) return soonMs + random.between(0, lateMs)
    if (random.chance(reorder)) return soonMs + random.between(0, MAX_HOLD_MS)
    const link = `${from}>${to}`
    const arrivalMs = Math.max(soonMs, this.#arrivals.get(link) ?? 0, this.#clogs.get(link) ?? 0)
    this.#arrivals.set(link, arrivalMs)
    return arrivalMs
  }
}
