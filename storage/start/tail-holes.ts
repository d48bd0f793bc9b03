/**
 * Finds the tails that do not continue their snapshots, although deltas come in any order. A node
 * that is killed between a mend and the next fold leaves such a tail, and its row would vouch for
 * entries that are in the quarantine.
 */
import type { Limits } from '../../engine/limits.js'
import type { Run } from '../../engine/log/run.js'
import { eachInSteps, type Steps } from '../../engine/steps.js'
import { endInRow, freshRuns, type ColdRow } from '../../engine/cold/shard-row.js'

type Clocks = Pick<Run, 'incarnation' | 'clock' | 'length'>

export class TailHoles {
  /** From the first delta on that came out of order: the row before it, and all clocks since. */
  readonly #unordered = new Map<number, { readonly row: ColdRow, readonly clocks: Clocks[] }>()

  /** @param row of the shard before this delta */
  note (shard: number, row: ColdRow, runs: readonly Run[]): void {
    let tail = this.#unordered.get(shard)
    if (tail === undefined && freshRuns(row, runs) !== null) return
    this.#unordered.set(shard, tail ??= { row, clocks: [] })
    for (const { incarnation, clock, length } of runs) {
      tail.clocks.push({ incarnation, clock, length })
    }
  }

  *finding (limits: Limits, onHole: (shard: number) => void): Steps {
    yield* eachInSteps(this.#unordered, limits, ([shard, { row, clocks }]) => {
      const ends = new Map<number, number>()
      for (const { incarnation, clock, length } of clocks.sort((a, b) => a.clock - b.clock)) {
        const end = ends.get(incarnation) ?? endInRow(row, incarnation)
        if (clock > end) return onHole(shard)
        ends.set(incarnation, Math.max(end, clock + length))
      }
    }, ([, { clocks }]) => clocks.length)
  }
}
