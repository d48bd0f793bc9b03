/** Planted bugs in anti-entropy: a shard that differs is taken to be equal. */
import { GroupSketch } from '../../engine/sketch/group-sketch.js'
import { SUMS_PER_SYMBOL, type Symbols } from '../../engine/sketch/symbols.js'
import { SketchRoundTrips } from '../../replication/rounds/sketch-trips.js'
import { patch } from '../patch.js'
import type { Mutant } from './mutant.js'

export const REPAIR_MUTANTS: readonly Mutant[] = [
  {
    name: 'sketch-of-a-stale-digest',
    breaks: 'a sketch keeps the first digest of a shard',
    seeds: 20,
    plant: () => patch(GroupSketch.prototype, 'mark', () => () => {})
  },
  {
    name: 'symbol-lost',
    breaks: 'symbol 0 is lost from every sum of sketches',
    seeds: 20,
    plant: () =>
      patch(
        GroupSketch.prototype,
        'addTo',
        original =>
          function (this: GroupSketch, symbols: Symbols): void {
            original.call(this, symbols)
            symbols.fill(0, 0, SUMS_PER_SYMBOL)
          }
      )
  },
  {
    name: 'piece-taken-for-the-whole',
    breaks: 'the diffs of one answer pass for those of all shards that differ',
    seeds: 40,
    plant: () =>
      patch(
        SketchRoundTrips.prototype,
        'diffs',
        original =>
          async function (this: SketchRoundTrips, peer, asked) {
            const half = asked.slice(0, Math.ceil(asked.length / 2))
            return { ...await original.call(this, peer, half), rest: [] }
          }
      )
  }
]
