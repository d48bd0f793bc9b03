/**
 * Finds delta logs that do not continue their snapshot, although deltas arrive in any order. A node
 * that is killed between a repair and the next compaction leaves such a log, and the shard's
 * metadata would then include entries that are in the quarantine.
 */
import type { Limits } from '../../engine/limits.js'
import type { Run } from '../../engine/log/run.js'
import { eachInSteps, type Steps } from '../../engine/steps.js'
import { endInMetadata, freshRuns, type ColdMetadata } from '../../engine/cold/shard-row.js'

type Clocks = Pick<Run, 'incarnation' | 'clock' | 'length'>

export class DeltaLogHoles {
  /**
   * For each shard with an out-of-order delta: the metadata before that delta, and all clocks
   * since.
   */
  readonly #unordered = new Map<number, { readonly row: ColdMetadata, readonly clocks: Clocks[] }>()

  /** @param row the shard's metadata before this delta */
  note (shard: number, row: ColdMetadata, runs: readonly Run[]): void {
    let deltaLog = this.#unordered.get(shard)
    if (deltaLog === undefined && freshRuns(row, runs) !== null) return
    this.#unordered.set(shard, deltaLog ??= { row, clocks: [] })
    for (const { incarnation, clock, length } of runs) {
      deltaLog.clocks.push({ incarnation, clock, length })
    }
  }

  *finding (limits: Limits, onHole: (shard: number) => void): Steps {
    yield* eachInSteps(this.#unordered, limits, ([shard, { row, clocks }]) => {
      const ends = new Map<number, number>()
      for (const { incarnation, clock, length } of clocks.sort((a, b) => a.clock - b.clock)) {
        const end = ends.get(incarnation) ?? endInMetadata(row, incarnation)
        if (clock > end) return onHole(shard)
        ends.set(incarnation, Math.max(end, clock + length))
      }
    }, ([, { clocks }]) => clocks.length)
  }
}
