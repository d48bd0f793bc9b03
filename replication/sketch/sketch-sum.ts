/** Sums the sketches of many placement groups, for either side of a round. */
import { shardOfItem, type GroupSketch } from '../../engine/sketch/group-sketch.js'
import { addProbes, PROBE_BYTES } from '../../engine/sketch/probes.js'
import { emptySymbols, type Symbols } from '../../engine/sketch/symbols.js'
import { timeSlicerOf } from '../../engine/turns.js'
import type { ShardSet } from '../../storage/shard-set.js'
import type { CacheContext } from '../contexts.js'
import type { HeldGroups } from '../groups/held-groups.js'

export interface SketchParts {
  readonly shards: Pick<ShardSet, 'sketch' | 'withCursors' | 'cursors'>
  readonly held: Pick<HeldGroups, 'has'>
}

export class SketchSum {
  readonly symbols: Symbols
  readonly probes = new Uint8Array(PROBE_BYTES)
  /** The sums of the same fields of GroupSketch. */
  places = 0
  filled = 0

  constructor (symbols: number) {
    this.symbols = emptySymbols(symbols)
  }

  add (sketch: GroupSketch): void {
    sketch.addTo(this.symbols)
    addProbes(this.probes, sketch.probes)
    this.places += sketch.places
    this.filled += sketch.filled
  }
}

/**
 * Calls back with the sketch of each group that is held, each read atomically. Other work may run
 * between two groups, because a sum stays valid even if its groups were added at different times.
 * @param onSketch also receives the index of the group in `groups`
 * @throws StoreError; what `onSketch` throws
 */
export async function eachSketch (
  { ports }: Pick<CacheContext, 'ports'>,
  { shards, held }: SketchParts,
  groups: readonly number[],
  onSketch: (sketch: GroupSketch, group: number, place: number) => void
): Promise<void> {
  const turns = timeSlicerOf(ports)
  await shards.withCursors(groups, () => {})
  for (const [place, group] of groups.entries()) {
    // A sketch has no cursors of parent shards, so inherit them first. Otherwise a new replica
    // would count as in sync without them (SPEC R64).
    const steps = shards.cursors.inheriting(group)
    while (steps.next().done !== true) if (turns.isOverSampled()) await turns.next()
    await turns.runWithPriority(() => {
      if (held.has(group)) onSketch(shards.sketch(group), group, place)
    })
  }
}

/**
 * @param symbols the number of symbols
 * @throws StoreError
 */
export async function sumOfSketches (
  context: Pick<CacheContext, 'ports'>,
  parts: SketchParts,
  groups: readonly number[],
  symbols: number
): Promise<SketchSum> {
  const sum = new SketchSum(symbols)
  await eachSketch(context, parts, groups, sketch => sum.add(sketch))
  return sum
}

/** Returns a test for whether an item number belongs to one of these groups. */
export function isItemOf (
  { topology }: Pick<CacheContext, 'topology'>,
  groups: readonly number[]
): (item: number) => boolean {
  const those = new Set(groups)
  return item => {
    const shard = shardOfItem(item)
    return topology.includes(shard) && those.has(topology.groupOf(shard))
  }
}
