/** Distinguishes a slow node from a silent one, by tracking the open requests to each. */
import type { Clock } from '../../../engine/ports.js'

export class AwaitedNodes {
  readonly #clock: Pick<Clock, 'monotonicMs'>
  /** Each node with the time of its last reply, or of the first request after an idle period. */
  readonly #nodes = new Map<string, { requests: number, sinceMs: number }>()

  constructor (clock: Pick<Clock, 'monotonicMs'>) {
    this.#clock = clock
  }

  /** @returns a function to call once, when the request has ended */
  asked (node: string): (isAnswered: boolean) => void {
    const awaited = this.#nodes.get(node) ?? { requests: 0, sinceMs: this.#clock.monotonicMs() }
    if (awaited.requests++ === 0) this.#nodes.set(node, awaited)
    return isAnswered => {
      if (--awaited.requests === 0) this.#nodes.delete(node)
      else if (isAnswered) awaited.sinceMs = this.#clock.monotonicMs()
    }
  }

  /** Whether there are open requests, and none of their nodes has been silent for `withinMs`. */
  areAllAnswering (withinMs: number): boolean {
    const sinceMs = this.#clock.monotonicMs() - withinMs
    return this.#nodes.size > 0 && [...this.#nodes.values()].every(node => node.sinceMs > sinceMs)
  }
}
