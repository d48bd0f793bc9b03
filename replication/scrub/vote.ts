/**
 * Which replicas are believed where the sums of a bucket differ (SPEC R38): more than half of the
 * holders, of which more have the sum by themselves than there are others.
 */
import { groupedBy } from '../../engine/base/grouped.js'

export interface Ballot {
  readonly node: string
  readonly sum: bigint
  /** As CopySources.of. */
  readonly sources: readonly string[]
}

export class Vote {
  /** @param holders all of them, also those that have not answered */
  constructor (readonly holders: number) {}

  /** @returns null where there is no majority */
  majority (ballots: readonly Ballot[]): readonly Ballot[] | null {
    for (const side of groupedBy(ballots, ({ sum }) => sum).values()) {
      const against = ballots.filter(ballot => !side.includes(ballot)).map(({ node }) => node)
      if (witnesses(side, against) > this.holders - side.length) return side
    }
    return null
  }
}

/**
 * Replicas count once where one has copied from the other, or both from a third. A third that
 * differs from them now has not given them this sum. A third that does not vote cannot say whom it
 * had copied, so its copies add no witness to the others.
 */
function witnesses (side: readonly Ballot[], against: readonly string[]): number {
  let families: string[][] = []
  for (const { node, sources } of side) {
    const names = [node, ...sources.filter(source => !against.includes(source))]
    const isKin = (family: readonly string[]): boolean => family.some(name => names.includes(name))
    families = [...families.filter(it => !isKin(it)), [...names, ...families.filter(isKin).flat()]]
  }
  const isKnown = (name: string): boolean => side.some(({ node }) => node === name)
  return Math.max(1, families.filter(family => family.every(isKnown)).length)
}
