/** Tells a node that is slow from one that is silent, by the questions that wait for it. */
import type { Clock } from '../../../engine/ports.js'

export class AwaitedNodes {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** Each with the time of its last answer, or of the first question after a rest. */
  readonly #nodes = new Map<string, { questions: number, sinceMs: number }>()

  constructor (clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /** @returns to be called once, when the question has ended */
  asked (node: string): (isAnswered: boolean) => void {
    const awaited = this.#nodes.get(node) ?? { questions: 0, sinceMs: this.#clock.monotonicMs() }
    if (awaited.questions++ === 0) this.#nodes.set(node, awaited)
    return isAnswered => {
      if (--awaited.questions === 0) this.#nodes.delete(node)
      else if (isAnswered) awaited.sinceMs = this.#clock.monotonicMs()
    }
  }

  /** Whether questions wait, and none of their nodes has been silent for so long. */
  areAllAnswering (withinMs: number): boolean {
    const sinceMs = this.#clock.monotonicMs() - withinMs
    return this.#nodes.size > 0 && [...this.#nodes.values()].every(node => node.sinceMs > sinceMs)
  }
}
