/**
 * The copies of placement groups that move when one node joins. When that node leaves, as many move
 * back. The ideal share is groups × replicas / nodes. Nothing here depends on time.
 */
import { Placement, type Place } from '../../replication/membership/placement.js'
import { atMost, quantile, table, targetsTable, type Target } from '../measure.js'

interface MovesScene {
  /** With the one that joins. */
  readonly nodes: number
  readonly groups: number
  readonly replicas: number
  readonly zones: number
}

/** Of many clusters with other names, over the ideal share. */
interface MovesFigures {
  readonly mean: number
  readonly p95: number
  /** The part of the joins that keep the bound. */
  readonly within: number
  /** Copies that went to a node which was there before. */
  readonly needless: number
}

export interface PlacementReport {
  readonly rows: ReadonlyArray<MovesScene & MovesFigures>
  readonly targets: readonly Target[]
  readonly pass: boolean
}

const BOUND = 1.1
const SCENES: readonly MovesScene[] = [
  { nodes: 4, groups: 64, replicas: 2, zones: 1 },
  { nodes: 4, groups: 1024, replicas: 2, zones: 1 },
  { nodes: 12, groups: 64, replicas: 3, zones: 3 },
  { nodes: 12, groups: 1024, replicas: 3, zones: 3 },
  { nodes: 12, groups: 1024, replicas: 2, zones: 3 },
  { nodes: 51, groups: 1024, replicas: 3, zones: 3 },
  { nodes: 201, groups: 1024, replicas: 3, zones: 3 }
]

export function runPlacement (quick: boolean): PlacementReport {
  const scenes = quick ? SCENES.slice(0, 3) : SCENES
  const rows = scenes.map(scene => ({ ...scene, ...movesOf(scene, quick ? 40 : 200) }))
  const targets = rows.flatMap(({ nodes, groups, replicas, mean, needless }) => {
    const name = `${nodes} nodes, ${groups} groups, ${replicas} replicas`
    return [atMost(`${name}: mean / ideal`, mean, BOUND), atMost(`${name}: needless`, needless, 0)]
  })
  return { rows, targets, pass: targets.every(({ pass }) => pass) }
}

function movesOf (scene: MovesScene, joins: number): MovesFigures {
  const { nodes, groups, replicas, zones } = scene
  const ratios: number[] = []
  let needless = 0
  for (let join = 0; join < joins; join++) {
    const all = Array.from(
      { length: nodes },
      (_, i): Place => ({ id: `node-${join}-${i}`, zone: `zone-${i % zones}` })
    )
    const placement = new Placement('offers', scene)
    const before = placement.among(all.slice(1))
    const gained = placement.among(all)
      .flatMap((owners, group) => owners.filter(owner => before[group]?.includes(owner) !== true))
    needless += gained.filter(owner => owner !== all[0]?.id).length
    ratios.push(gained.length / (groups * replicas / nodes))
  }
  return {
    mean: ratios.reduce((sum, ratio) => sum + ratio) / joins,
    p95: quantile(ratios, 0.95),
    within: ratios.filter(ratio => ratio <= BOUND).length / joins,
    needless
  }
}

export function placementTable ({ rows, targets }: PlacementReport): string {
  const lines = rows.map(({ nodes, zones, groups, replicas, mean, p95, within }) => [
    ...[nodes, zones, groups, replicas].map(String),
    ...[mean, p95, within].map(value => value.toFixed(2))
  ])
  const head = ['nodes', 'zones', 'groups', 'replicas', 'moved / ideal', 'p95', `within ${BOUND}`]
  return `${table([head, ...lines])}\n\n${targetsTable(targets)}`
}
