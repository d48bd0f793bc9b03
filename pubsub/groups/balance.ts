/**
 * Shares the slices of a cache out among members (SPEC C24). Whole placement groups are shared out,
 * unless there are more members than those.
 *
 *   even     the shares differ by one bundle at most
 *   sticky   a member loses only what it has above its share
 *   away     a member that is away neither gets nor loses any
 *   near     of the bundles that move, a member gets those with a replica near it first
 */
import type { Topology } from '../../engine/topology/topology.js'

export interface Taker {
  readonly name: string
  /** Placement groups. */
  readonly near: ReadonlySet<number>
  readonly isAway?: boolean
}

/** Slices that go together. */
interface Bundle {
  readonly group: number
  readonly slices: readonly number[]
  owner: Sharer | undefined
}

interface Sharer extends Taker {
  /** How many more bundles it is to get; below 0, to lose. */
  room: number
}

/**
 * @param before by slice, the name of its member
 * @returns the same from now on
 */
export function balance (
  topology: Topology,
  takers: readonly Taker[],
  before: ReadonlyMap<number, string>
): Map<number, string> {
  const away = new Set(takers.filter(({ isAway }) => isAway === true).map(({ name }) => name))
  const waiting = new Map([...before].filter(([, name]) => away.has(name)))
  const sharers = new Map(
    takers.filter(({ name }) => !away.has(name)).map(taker => [taker.name, { ...taker, room: 0 }])
  )
  const bundles = [...topology.allGroups()].flatMap(group => {
    const all = topology.slicesOf(group).filter(slice => !waiting.has(slice))
    if (all.length === 0) return []
    const pieces = takers.length > topology.shape.groups ? all.map(slice => [slice]) : [all]
    return pieces.map((slices): Bundle => ({
      group,
      slices,
      owner: slices.map(slice => sharers.get(before.get(slice) ?? '')).find(Boolean)
    }))
  })
  for (const { owner } of bundles) if (owner !== undefined) owner.room--
  // Those that have most get the larger shares.
  const all = [...sharers.values()].sort((a, b) => a.room - b.room || (a.name < b.name ? -1 : 1))
  for (const [i, sharer] of all.entries()) {
    sharer.room += Math.floor(bundles.length / all.length) + Number(i < bundles.length % all.length)
  }
  const move = (fits: (taker: Sharer, bundle: Bundle) => boolean): void => {
    for (const bundle of bundles) {
      const { owner } = bundle
      if (owner !== undefined && owner.room >= 0) continue
      let taker: Sharer | undefined
      for (const each of all) if (each.room > (taker?.room ?? 0) && fits(each, bundle)) taker = each
      if (taker === undefined) continue
      if (owner !== undefined) owner.room++
      taker.room--
      bundle.owner = taker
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
