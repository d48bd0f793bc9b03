/**
 * No store is declared lost too early (SPEC R22). Other checks excuse missing data once a node has
 * reported a loss, so a premature report would hide every bug behind it.
 *
 * This covers only nodes in their first incarnation whose name no other process has used, because
 * only a timeout can make their stores lost. Nodes pass losses on to each other, so it is enough
 * that any one node missed the store for that long.
 */
import type { Timing } from '../../engine/timing.js'
import type { Machines } from '../world/machines.js'
import { NodeMachine } from '../world/node-machine.js'
import type { Host } from '../world/surroundings.js'

/** Membership views are only sampled, so only this share of a wait is certain to be observed. */
const SEEN_SHARE = 0.5

export class LossWatch {
  readonly #lostAfterMs: number
  /** Keyed by the observing machine and the machine that is missing from its view. */
  readonly #missedMs = new Map<string, number>()
  /** By machine, the longest that any other one has missed it. */
  readonly #longestMs = new Map<string, number>()

  constructor (timing: Pick<Timing, 'memoryLostAfterMs' | 'diskLostAfterMs'>) {
    this.#lostAfterMs = Math.min(timing.memoryLostAfterMs, timing.diskLostAfterMs)
  }

  /** Adds the time since the last sample to each pair of nodes of which one misses the other. */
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

  /** @returns a description of the first loss that was declared too early */
  prematureLoss (machines: Machines, lost: readonly string[]): string | undefined {
    for (const name of lost) {
      if (machines.byName.get(name)?.life !== 1 || machines.doubled.has(name)) continue
      const ms = this.#longestMs.get(name) ?? 0
      if (ms >= this.#lostAfterMs * SEEN_SHARE) continue
      return `the store of ${name}, which no node has missed for more than about ${ms} ms`
    }
    return undefined
  }
}
