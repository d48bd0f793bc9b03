/**
 * How even placement is, and what that costs in moves. A node's share is groups × replicas / nodes.
 * The moves are those of a join. When that node leaves, as many copies move back. Nothing here
 * depends on time.
 */
import { MAX_LOAD_OVER_SHARE } from '../../replication/membership/load-cap.js'
import { Placement, type Place } from '../../replication/membership/placement.js'
import { atMost, quantile, table, targetsTable, type Target } from '../measure.js'

interface Scene {
  /** With the one that joins, or is down. */
  readonly nodes: number
  readonly groups: number
  readonly replicas: number
  readonly zones: number
}

/** Of many clusters with other names, over the share of a node. */
interface Figures {
  /** The fullest node of all clusters. */
  readonly fullest: number
  /** The same while one node is down, over the share among the rest. */
  readonly fullestOneDown: number
  /** The copies that a join moves. */
  readonly mean: number
  readonly p95: number
  /** The mean of those that go to a node which was there before. */
  readonly extra: number
}

export interface PlacementReport {
  readonly rows: ReadonlyArray<Scene & Figures>
  readonly targets: readonly Target[]
  readonly pass: boolean
}

/** The clusters for which SPEC R47 and R48 give bounds. */
const SMALL: readonly Scene[] = [2, 3].flatMap(replicas =>
  Array.from({ length: 10 }, (_, i) => ({ nodes: 3 + i, groups: 64, replicas, zones: 1 }))
)
/** With zones, the nodes that share a zone with one that is down must take all its copies. */
const OTHERS: readonly Scene[] = [
  { nodes: 12, groups: 64, replicas: 3, zones: 3 },
  { nodes: 16, groups: 64, replicas: 2, zones: 1 },
  { nodes: 32, groups: 64, replicas: 2, zones: 1 },
  { nodes: 4, groups: 1024, replicas: 2, zones: 1 },
  { nodes: 12, groups: 1024, replicas: 3, zones: 3 },
  { nodes: 12, groups: 1024, replicas: 2, zones: 3 },
  { nodes: 51, groups: 1024, replicas: 3, zones: 3 },
  { nodes: 201, groups: 1024, replicas: 3, zones: 3 }
]

/** The closer a cap is to the share, the more copies move between the nodes that stay. */
const MAX_MEAN_MOVES = 1.6

export function runPlacement (quick: boolean): PlacementReport {
  const measured = (scene: Scene) => ({ ...scene, ...figuresOf(scene, quick ? 40 : 200) })
  const small = SMALL.map(measured)
  const worst = (figure: keyof Figures): number => Math.max(...small.map(row => row[figure]))
  const targets = [
    atMost('3 to 12 nodes: fullest / share', worst('fullest'), MAX_LOAD_OVER_SHARE),
    atMost(
      '3 to 12 nodes, one down: fullest / share',
      worst('fullestOneDown'),
      MAX_LOAD_OVER_SHARE
    ),
    atMost('3 to 12 nodes: mean moved / share', worst('mean'), MAX_MEAN_MOVES)
  ]
  const rows = [...small, ...quick ? [] : OTHERS.map(measured)]
  return { rows, targets, pass: targets.every(({ pass }) => pass) }
}

function figuresOf (scene: Scene, clusters: number): Figures {
  const { nodes, groups, replicas, zones } = scene
  const shareAmong = (up: number): number => groups * Math.min(replicas, up) / up
  const moved: number[] = []
  let [fullest, fullestOneDown, extra] = [0, 0, 0]
  for (let cluster = 0; cluster < clusters; cluster++) {
    const all = Array.from(
      { length: nodes },
      (_, i): Place => ({ id: `node-${cluster}-${i}`, zone: `zone-${i % zones}` })
    )
    const placement = new Placement('offers', scene)
    const before = placement.among(all.slice(1))
    const after = placement.among(all)
    const gained = after
      .flatMap((owners, group) => owners.filter(owner => before[group]?.includes(owner) !== true))
    fullest = Math.max(fullest, mostGroupsIn(after))
    fullestOneDown = Math.max(fullestOneDown, mostGroupsIn(before))
    extra += gained.filter(owner => owner !== all[0]?.id).length
    moved.push(gained.length / shareAmong(nodes))
  }
  return {
    fullest: fullest / shareAmong(nodes),
    fullestOneDown: fullestOneDown / shareAmong(nodes - 1),
    mean: moved.reduce((sum, ratio) => sum + ratio) / clusters,
    p95: quantile(moved, 0.95),
    extra: extra / clusters / shareAmong(nodes)
  }
}

function mostGroupsIn (owners: readonly string[][]): number {
  return Math.max(...Map.groupBy(owners.flat(), id => id).values().map(({ length }) => length))
}

export function placementTable ({ rows, targets }: PlacementReport): string {
  const lines = rows.map(row => [
    ...[row.nodes, row.zones, row.groups, row.replicas].map(String),
    ...[row.fullest, row.fullestOneDown, row.mean, row.p95, row.extra].map(it => it.toFixed(2))
  ])
  const scene = ['nodes', 'zones', 'groups', 'replicas']
  const head = [...scene, 'fullest / share', 'one down', 'moved / share', 'p95', 'to other nodes']
  return `${table([head, ...lines])}\n\n${targetsTable(targets)}`
}
