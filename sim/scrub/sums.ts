/**
 * The scrub raises no false alarm (SPEC R37). In every world, also one whose nodes do not scrub,
 * the replicas of each shard are added up as the scrub does it, at the cut that two of them share.
 * They may have seen other writes, and have dropped other tombstones.
 */
import { meet } from '../../engine/base/state-vector.js'
import { passResident } from '../../engine/scrub/resident-pass.js'
import { bucketsFor, differingBuckets, ShardTally, type Sums,
  type TallyTerms } from '../../engine/scrub/tally.js'
import type { Shard } from '../../engine/shard.js'
import { finish } from '../../engine/steps.js'
import type { NodeMachine } from '../world/node-machine.js'
import { Violation } from '../violation.js'
import { heldShards } from '../checkers/shard-contents.js'

export const NO_FALSE_ALARM = 'replicas that are not damaged have the same sums'

/** @param right the pairs that need no further look, to which it adds */
export function checkSums (
  machines: readonly NodeMachine[],
  place: string,
  cache: string,
  right: Set<string>
): void {
  const last = new Map<number, { readonly name: string, readonly found: Shard }>()
  for (const { name, inside, node } of machines) {
    if (node === undefined) continue
    for (const found of heldShards(inside?.replicas.get(cache)?.replicator.shards)) {
      // A pass would flush the shard, and a checker must change nothing.
      if (found.pendingEntries > 0) continue
      const other = last.get(found.shard)
      last.set(found.shard, { name, found })
      if (other === undefined) continue
      const pair = `sums ${place} ${found.shard} ${other.name} ${name} ${other.found.digest} ` +
        found.digest
      if (!right.has(pair) && sumsDiffer(other.found, found)) {
        throw new Violation(
          NO_FALSE_ALARM,
          `shard ${found.shard} of ${cache} on ${other.name} and ${name}`
        )
      }
      right.add(pair)
    }
  }
}

export function sumsDiffer (a: Shard, b: Shard): boolean {
  const buckets = bucketsFor(a.liveEntries, a.limits)
  const terms = { cut: meet(a.known, b.known), buckets, leftOut: new Set<number>() }
  const [ofA, ofB] = [sumsOf(a, terms), sumsOf(b, terms)]
  return ofA !== null && ofB !== null && differingBuckets(ofA, ofB).length > 0
}

function sumsOf (found: Shard, terms: TallyTerms): Sums | null {
  const tally = new ShardTally(terms, found.limits)
  return finish(passResident(found, terms.cut, tally.take)) ? tally.sums : null
}
