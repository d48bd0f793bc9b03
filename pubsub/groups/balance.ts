/**
 * Assigns the slices of a cache to members (SPEC C24). The unit is a whole placement group, unless
 * there are more members than placement groups.
 *
 *   even     the shares differ by at most one bundle
 *   sticky   a member loses only what it has above its share
 *   away     a member that is away neither gains nor loses anything
 *   near     of the bundles that move, a member first gets those with a replica near it
 */
import type { Topology } from '../../engine/topology/topology.js'

export interface Candidate {
  readonly name: string
  /** The placement groups that have a replica near the member. */
  readonly near: ReadonlySet<number>
  readonly isAway?: boolean
}

/** Slices that are assigned together. */
interface Bundle {
  readonly group: number
  readonly slices: readonly number[]
  owner: Assignee | undefined
}

interface Assignee extends Candidate {
  /** How many more bundles the member should get. If negative, how many it should lose. */
  capacity: number
}

/**
 * @param before the name of the member that has each slice
 * @returns the new assignment, in the same form
 */
export function balance (
  topology: Topology,
  candidates: readonly Candidate[],
  before: ReadonlyMap<number, string>
): Map<number, string> {
  const away = new Set(candidates.filter(({ isAway }) => isAway === true).map(({ name }) => name))
  const waiting = new Map([...before].filter(([, name]) => away.has(name)))
  const assignees = new Map(
    candidates.filter(({ name }) => !away.has(name)).map(candidate => [candidate.name, { ...candidate, capacity: 0 }])
  )
  const bundles = [...topology.allGroups()].flatMap(group => {
    const all = topology.slicesOf(group).filter(slice => !waiting.has(slice))
    if (all.length === 0) return []
    const chunks = candidates.length > topology.shape.groups ? all.map(slice => [slice]) : [all]
    return chunks.map((slices): Bundle => ({
      group,
      slices,
      owner: slices.map(slice => assignees.get(before.get(slice) ?? '')).find(Boolean)
    }))
  })
  for (const { owner } of bundles) if (owner !== undefined) owner.capacity--
  // The members that have the most get the larger shares.
  const all = [...assignees.values()].sort((a, b) => a.capacity - b.capacity || (a.name < b.name ? -1 : 1))
  for (const [i, assignee] of all.entries()) {
    assignee.capacity += Math.floor(bundles.length / all.length) + Number(i < bundles.length % all.length)
  }
  const move = (fits: (candidate: Assignee, bundle: Bundle) => boolean): void => {
    for (const bundle of bundles) {
      const { owner } = bundle
      if (owner !== undefined && owner.capacity >= 0) continue
      let candidate: Assignee | undefined
      for (const each of all) if (each.capacity > (candidate?.capacity ?? 0) && fits(each, bundle)) candidate = each
      if (candidate === undefined) continue
      if (owner !== undefined) owner.capacity++
      candidate.capacity--
      bundle.owner = candidate
    }
  }
  move(({ near }, { group, owner }) => near.has(group) && owner?.near.has(group) !== true)
  move(({ near }, { group, owner }) => near.has(group) || owner?.near.has(group) === false)
  move(() => true)
  const shared = bundles.flatMap(({ slices, owner }) =>
    owner ? slices.map(slice => [slice, owner.name] as const) : []
  )
  return new Map([...waiting, ...shared])
}
