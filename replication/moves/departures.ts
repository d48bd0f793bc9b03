/**
 * The placement groups that go. Each step looks at a few of them, in turn, and gives up those that
 * their owners cover (hand-over.ts).
 */
import type { Limits } from '../../engine/limits.js'
import type { HeldGroups } from '../groups/held-groups.js'
import type { HandOver } from './hand-over.js'

export interface DeparturesParts {
  readonly held: HeldGroups
  readonly handOver: HandOver
  readonly onFailed: (error: unknown) => void
}

export class Departures {
  readonly #parts: DeparturesParts
  readonly #limits: Limits
  /** The group that was looked at last: the next step goes on behind it, so that none starves. */
  #lookedAt = -1
  #keepsAll = false

  constructor (parts: DeparturesParts, limits: Limits) {
    this.#parts = parts
    this.#limits = limits
  }

  /**
   * A hand-over that fails holds up no others, and is tried again with the next step.
   * @param fetched groups that stay for now: one that came back empty would pass for fetched
   */
  async step (fetched: ReadonlySet<number> = new Set()): Promise<void> {
    await Promise.all(this.#inTurn(fetched).map(group => this.#handOver(group)))
  }

  /** From now on no group is given up. */
  keepAll (): void {
    this.#keepsAll = true
  }

  async #handOver (group: number): Promise<void> {
    const { held, handOver, onFailed } = this.#parts
    this.#lookedAt = group
    await handOver.ifCovered(group, () => {
      if (!this.#keepsAll) held.tell(group, 'handed-over')
    }).catch(onFailed)
  }

  #inTurn (fetched: ReadonlySet<number>): number[] {
    const { held } = this.#parts
    if (this.#keepsAll) return []
    const going = held.all.filter(group => held.isGoing(group) && !fetched.has(group))
    const inTurn = [...going.filter(group => group > this.#lookedAt),
      ...going.filter(group => group <= this.#lookedAt)]
    return inTurn.slice(0, this.#limits.maxHandOversPerStep)
  }
}
