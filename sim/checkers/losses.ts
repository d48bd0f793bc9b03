/**
 * No store is declared lost early (SPEC R22). Other checkers excuse what a node lacks once it has
 * told of a loss, so a loss that is told too soon would hide every fault behind it.
 *
 * It judges nodes in their first life that nobody stood in for: only time can make their stores
 * lost. Nodes tell each other of losses, so it is enough that any node missed the store for so
 * long.
 */
import type { Timing } from '../../engine/timing.js'
import type { Machines } from '../world/machines.js'
import { NodeMachine } from '../world/node-machine.js'
import type { Host } from '../world/surroundings.js'

/** Views are looked at only now and then: so much of a wait is seen for certain. */
const SEEN_SHARE = 0.5

export class LossWatch {
  readonly #lostAfterMs: number
  /** By the machine that missed a node, and the machine of that node. */
  readonly #missedMs = new Map<string, number>()
  /** By machine, the longest that any other one has missed it. */
  readonly #longestMs = new Map<string, number>()

  constructor (timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>) {
    this.#lostAfterMs = Math.min(timing.memoryLostAfterMs, timing.diskLostAfterMs)
  }

  /** Notes which nodes of a cluster miss which, for the time since the last look. */
  look (all: readonly Host[], sinceLastMs: number): void {
    const nodes = all.filter(host => host instanceof NodeMachine)
    for (const { name, process, inside } of nodes) {
      if (process === undefined) continue
      for (const other of nodes) {
        if (other.name === name || inside?.membership.members.has(other.nodeName) === true) continue
        const id = `${name} ${other.name}`
        const ms = (this.#missedMs.get(id) ?? 0) + sinceLastMs
        this.#missedMs.set(id, ms)
        this.#longestMs.set(other.name, Math.max(ms, this.#longestMs.get(other.name) ?? 0))
      }
    }
  }

  /** @returns the first of these losses that came too soon, in words */
  tooSoon (machines: Machines, lost: readonly string[]): string | undefined {
    for (const name of lost) {
      if (machines.byName.get(name)?.life !== 1 || machines.doubled.has(name)) continue
      const ms = this.#longestMs.get(name) ?? 0
      if (ms >= this.#lostAfterMs * SEEN_SHARE) continue
      return `the store of ${name}, which no node has missed for more than about ${ms} ms`
    }
    return undefined
  }
}
