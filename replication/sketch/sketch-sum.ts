/** The sketch of many placement groups, for either side of a round. */
import { shardOfItem, type GroupSketch } from '../../engine/sketch/group-sketch.js'
import { addProbes, PROBE_BYTES } from '../../engine/sketch/probes.js'
import { noSymbols, type Symbols } from '../../engine/sketch/symbols.js'
import { turnsOf } from '../../engine/turns.js'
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
  /** As GroupSketch has them. */
  places = 0
  filled = 0

  constructor (symbols: number) {
    this.symbols = noSymbols(symbols)
  }

  add (sketch: GroupSketch): void {
    sketch.addTo(this.symbols)
    addProbes(this.probes, sketch.probes)
    this.places += sketch.places
    this.filled += sketch.filled
  }
}

/**
 * Looks at the sketches of the groups that are held, each at one moment. Other work has its turns
 * between them: a sum is right whenever each of its groups was added.
 * @param look is given the place of the group in `groups`
 * @throws StoreError; what `look` throws
 */
export async function eachSketch (
  { ports }: Pick<CacheContext, 'ports'>,
  { shards, held }: SketchParts,
  groups: readonly number[],
  look: (sketch: GroupSketch, group: number, place: number) => void
): Promise<void> {
  const turns = turnsOf(ports)
  await shards.withCursors(groups, () => {})
  for (const [place, group] of groups.entries()) {
    // A sketch has no cursor of a parent. A new holder would be proven without these (SPEC R64).
    const steps = shards.cursors.inheriting(group)
    while (steps.next().done !== true) if (turns.isOverAtLast()) await turns.next()
    await turns.runAhead(() => {
      if (held.has(group)) look(shards.sketch(group), group, place)
    })
  }
}

/** @param symbols how many. @throws StoreError */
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

/** Whether a number is that of an item of these groups. */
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
