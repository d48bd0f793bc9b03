/**
 * No store is declared lost early (SPEC R22). Other checkers excuse what a node lacks once it has
 * told of a loss, so a loss that is told too soon would hide every fault behind it.
 *
 * It judges nodes in their first life that nobody stood in for: only time can make their stores
 * lost. Nodes tell each other of losses, so it is enough that any node missed the store for so
 * long.
 */
import type { Timing } from '../../engine/timing.js'
import type { NodeMachine } from '../world/node-machine.js'

/** Views are looked at only now and then: so much of a wait is seen for certain. */
const SEEN_SHARE = 0.5

export class LossWatch {
  readonly #lostAfterMs: number
  /** By the machine that missed a node, and the machine of that node. */
  readonly #missedMs = new Map<string, number>()

  constructor (timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>) {
    this.#lostAfterMs = Math.min(timing.memoryLostAfterMs, timing.diskLostAfterMs)
  }

  /** Notes which nodes of a cluster miss which, for the time since the last look. */
  look (nodes: readonly NodeMachine[], sinceLastMs: number): void {
    for (const { name, process, inside } of nodes) {
      if (process === undefined) continue
      for (const other of nodes) {
        if (other.name === name || inside?.membership.members.has(other.nodeName) === true) continue
        const id = `${name} ${other.name}`
        this.#missedMs.set(id, (this.#missedMs.get(id) ?? 0) + sinceLastMs)
      }
    }
  }

  /** @returns the first of these losses that came too soon, in words */
  tooSoon (nodes: readonly NodeMachine[], lost: readonly string[]): string | undefined {
    for (const name of lost) {
      const [only, twin] = nodes.filter(({ nodeName }) => nodeName === name)
      if (only?.life !== 1 || twin !== undefined) continue
      const ms = Math.max(...nodes.map(by => this.#missedMs.get(`${by.name} ${only.name}`) ?? 0))
      if (ms >= this.#lostAfterMs * SEEN_SHARE) continue
      return `the store of ${name}, which no node has missed for more than about ${ms} ms`
    }
    return undefined
  }
}
