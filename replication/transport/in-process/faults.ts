/**
 * Fault injection. Every decision is drawn from the injected Random, so one seed gives one run.
 * Nothing is drawn for a fault that is switched off, so a run without faults does not depend on the
 * seed at all.
 */
import { assertKnown } from '../../../engine/checks/known.js'
import { describe } from '../../../engine/checks/plain.js'
import type { Random } from '../../../engine/ports.js'
import { intervals } from '../../../engine/timing.js'

/** Faults to inject on every link. Each is drawn separately for every message and receiver. */
export interface Faults {
  /** Probability in [0, 1] that a message does not arrive. */
  readonly loss: number
  /** Probability in [0, 1] that a message arrives twice. */
  readonly duplicate: number
  /** Probability in [0, 1] that a message is held back so that later ones overtake it. */
  readonly reorder: number
  /**
   * Every message is delayed by a time in this range, in milliseconds. If `min` and `max` differ,
   * the delay also reorders messages.
   */
  readonly delayMs: readonly [min: number, max: number]
}

/** No faults, which is the initial state of a network. */
export const NO_FAULTS: Faults = { loss: 0, duplicate: 0, reorder: 0, delayMs: [0, 0] }

const FAULT_NAMES: ReadonlySet<string> = new Set(Object.keys(NO_FAULTS))

function assertFaults (faults: Faults): void {
  for (const name of ['loss', 'duplicate', 'reorder'] as const) {
    if (!isNonNegative(faults[name]) || faults[name] > 1) {
      throw new TypeError(
        `${name} must be a probability between 0 and 1, got ${describe(faults[name])}`
      )
    }
  }
  const delayMs: unknown = faults.delayMs
  const [min, max] = Array.isArray(delayMs) ? delayMs as unknown[] : []
  if (!isNonNegative(min) || !isNonNegative(max) || min > max) {
    const got = Array.isArray(delayMs)
      ? `[${describe(min)}, ${describe(max)}]`
      : describe(delayMs)
    throw new TypeError(`delayMs must be [min, max] with 0 <= min <= max, got ${got}`)
  }
}

function isNonNegative (given: unknown): given is number {
  return Number.isFinite(given) && (given as number) >= 0
}

/** The faults in force and the partitions. */
export class FaultPlan {
  #faults: Faults = NO_FAULTS
  /** For each sender, the receivers that its messages do not reach. */
  readonly #cut = new Map<string, Set<string>>()
  readonly #random: Random

  constructor (random: Random, faults: Partial<Faults> = {}) {
    this.#random = random
    this.set(faults)
  }

  get current (): Faults {
    return this.#faults
  }

  set (faults: Partial<Faults>): void {
    assertKnown(faults, FAULT_NAMES, 'faults')
    const next = { ...this.#faults, ...faults }
    assertFaults(next)
    this.#faults = next
  }

  cut (from: string, to: string): void {
    const cut = this.#cut.get(from)
    if (cut === undefined) this.#cut.set(from, new Set([to]))
    else cut.add(to)
  }

  heal (): void {
    this.#cut.clear()
  }

  isCut (from: string, to: string): boolean {
    return this.#cut.get(from)?.has(to) === true
  }

  /** The delay of each copy of one message. An empty list means that the message is lost. */
  delaysMs (): readonly number[] {
    if (this.#chance(this.#faults.loss)) return []
    return this.#chance(this.#faults.duplicate)
      ? [this.#delayMs(), this.#delayMs()]
      : [this.#delayMs()]
  }

  #delayMs (): number {
    const [min, max] = this.#faults.delayMs
    const heldMs = this.#chance(this.#faults.reorder)
      ? 1 + this.#fraction() * (intervals.maxHoldBackMs - 1)
      : 0
    return (max > min ? min + this.#fraction() * (max - min) : min) + heldMs
  }

  #chance (probability: number): boolean {
    return probability > 0 && this.#fraction() < probability
  }

  #fraction (): number {
    return this.#random.uint32() / 2 ** 32
  }
}
