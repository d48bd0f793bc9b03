/**
 * The vote decides which replicas are right if the checksums of a bucket differ (SPEC R38). A side
 * wins if it has more independent replicas than there are replicas outside it.
 */
import { groupedBy } from '../../engine/base/grouped.js'

export interface Ballot {
  readonly node: string
  readonly sum: bigint
  /** From CopySources.of. */
  readonly sources: readonly string[]
}

export class Vote {
  /** @param replicas the number of all replicas, including those that have not replied */
  constructor (readonly replicas: number) {}

  /** @returns null if there is no majority */
  majority (ballots: readonly Ballot[]): readonly Ballot[] | null {
    for (const side of groupedBy(ballots, ({ sum }) => sum).values()) {
      const against = ballots.filter(ballot => !side.includes(ballot)).map(({ node }) => node)
      if (independentVotes(side, against) > this.replicas - side.length) return side
    }
    return null
  }
}

/**
 * Counts the independent replicas of a side. Two replicas count once if one has copied from the
 * other, or both from a third. A third that now disagrees with them is not the source of their
 * checksum, and is ignored. A third that does not vote cannot say whom it had copied, so its copies
 * add no vote to the others.
 */
function independentVotes (side: readonly Ballot[], against: readonly string[]): number {
  let families: string[][] = []
  for (const { node, sources } of side) {
    const names = [node, ...sources.filter(source => !against.includes(source))]
    const overlaps = (family: readonly string[]): boolean => family.some(name => names.includes(name))
    families = [...families.filter(it => !overlaps(it)), [...names, ...families.filter(overlaps).flat()]]
  }
  const isKnown = (name: string): boolean => side.some(({ node }) => node === name)
  return Math.max(1, families.filter(family => family.every(isKnown)).length)
}
