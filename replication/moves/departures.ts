/**
 * The placement groups that are leaving this node. Each step checks a few of them, round-robin, and
 * drops those whose owners have all their data.
 */
import type { Limits } from '../../engine/limits.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { HandOver } from './hand-over.js'

export interface LeavingGroupsParts {
  readonly held: HeldGroups
  readonly handOver: HandOver
  readonly onFailed: (error: unknown) => void
}

export class LeavingGroups {
  readonly #parts: LeavingGroupsParts
  readonly #limits: Limits
  /** The group that was checked last. The next step continues after it, so that none starves. */
  #lastChecked = -1
  #keepsAll = false

  constructor (parts: LeavingGroupsParts, limits: Limits) {
    this.#parts = parts
    this.#limits = limits
  }

  /**
   * A failed handover does not delay the others, and is retried in the next step.
   * @param fetched groups that are being fetched, and must stay for now. If one were dropped and
   *   came back empty, it would look fetched
   */
  async step (fetched: ReadonlySet<number> = new Set()): Promise<void> {
    await Promise.all(this.#nextGroups(fetched).map(group => this.#handOver(group)))
  }

  /** Stops dropping groups. */
  keepAll (): void {
    this.#keepsAll = true
  }

  async #handOver (group: number): Promise<void> {
    const { held, handOver, onFailed } = this.#parts
    this.#lastChecked = group
    await handOver.ifCovered(group, () => {
      if (!this.#keepsAll) held.tell(group, 'handed-over')
    }).catch(onFailed)
  }

  #nextGroups (fetched: ReadonlySet<number>): number[] {
    const { held } = this.#parts
    if (this.#keepsAll) return []
    const going = held.all.filter(group => held.isGoing(group) && !fetched.has(group))
    const nextGroups = [...going.filter(group => group > this.#lastChecked),
      ...going.filter(group => group <= this.#lastChecked)]
    return nextGroups.slice(0, this.#limits.maxHandOversPerStep)
  }
}
