/**
 * The scrub raises no false alarm (SPEC R37). In every world, even if its nodes do not scrub, pairs
 * of replicas are checksummed as the scrub does it, at the cut that both share. They may have seen
 * different writes and purged different tombstones.
 */
import { meet } from '../../engine/base/state-vector.js'
import { scrubResident } from '../../engine/scrub/resident-pass.js'
import { bucketsFor, differingBuckets, ShardChecksums, type Sums,
  type ChecksumParams } from '../../engine/scrub/tally.js'
import type { Shard } from '../../engine/shard.js'
import { finish } from '../../engine/steps.js'
import type { NodeMachine } from '../world/node-machine.js'
import { Violation } from '../violation.js'
import { heldShards } from '../checkers/shard-contents.js'

export const NO_FALSE_ALARM = 'replicas that are not damaged have the same sums'

/** @param passed the pairs that have passed already; this call adds to it */
export function checkSums (
  machines: readonly NodeMachine[],
  place: string,
  cache: string,
  passed: Set<string>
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
      if (!passed.has(pair) && sumsDiffer(other.found, found)) {
        throw new Violation(
          NO_FALSE_ALARM,
          `shard ${found.shard} of ${cache} on ${other.name} and ${name}`
        )
      }
      passed.add(pair)
    }
  }
}

export function sumsDiffer (a: Shard, b: Shard): boolean {
  const buckets = bucketsFor(a.liveEntries, a.limits)
  const terms = { cut: meet(a.known, b.known), buckets, leftOut: new Set<number>() }
  const [ofA, ofB] = [sumsOf(a, terms), sumsOf(b, terms)]
  return ofA !== null && ofB !== null && differingBuckets(ofA, ofB).length > 0
}

function sumsOf (found: Shard, terms: ChecksumParams): Sums | null {
  const tally = new ShardChecksums(terms, found.limits)
  return finish(scrubResident(found, terms.cut, tally.take)) ? tally.sums : null
}
