/**
 * Caps the number of placement groups that a node owns (SPEC R48). Rendezvous hashing is fair only
 * on average, and the fullest node decides how much a cluster can hold. So each node above its cap
 * passes copies to nodes below theirs.
 *
 * Invariants:
 * - The result depends only on the set of nodes and on the uncapped owners.
 * - A placement group keeps its number of owners, of zones and of hosts.
 * - A copy moves at most once, and never to a node that has reached its cap.
 */

/** A node that can own placement groups. */
export interface Bidder {
  readonly id: string
  readonly weight: number
  readonly zone: string
  /** Lies within one zone. */
  readonly host: string
  /** By placement group. Smaller is better. */
  readonly draws: Float64Array
}

/** A lower cap is more even, but moves more copies between the nodes that stay. */
export const MAX_LOAD_OVER_SHARE = 1.1

/** Keeps a rounding error in a share from changing its cap by a whole placement group. */
const ROUNDING = 1e-9

/**
 * If the allowance above the share is less than one placement group, the cap is rounded up. Rounded
 * down, it could leave no room at all, and each change would then move copies among all nodes.
 */
function capOf (share: number): number {
  const most = share * MAX_LOAD_OVER_SHARE
  return most - share < 1 ? Math.ceil(most - ROUNDING) : Math.floor(most + ROUNDING)
}

interface Load {
  readonly node: Bidder
  /** Zones and hosts are numbered, because the inner loop compares them. */
  readonly zone: number
  readonly host: number
  /** How many more placement groups the node may own. Negative while it is above its cap. */
  free: number
}

interface Move {
  readonly group: number
  readonly from: Load
  readonly to: Load
  /** How much worse the new owner's draw is. The closest decisions are reversed first. */
  readonly cost: number
}

/**
 * @param uncapped by placement group, its owners, which are all among `members`
 * @param members more of them than `replicas`
 * @returns by placement group, its owners. A new owner has the position of the one that it replaces
 */
export function capLoads (
  uncapped: ReadonlyArray<readonly Bidder[]>,
  members: readonly Bidder[],
  replicas: number
): Bidder[][] {
  // Ties and floating-point sums must not depend on the order of the view.
  const nodes = members.toSorted((a, b) => a.id < b.id ? -1 : 1)
  const shares = sharesOf(nodes, replicas)
  const numbers = new Map<string, number>()
  const loads = nodes.map((node): Load => ({
    node,
    zone: numbers.getOrInsert(node.zone, numbers.size),
    host: numbers.getOrInsert(node.host, numbers.size),
    free: capOf((shares.get(node) as number) * uncapped.length)
  }))
  const loadOf = new Map(loads.map(load => [load.node, load]))
  const owners = uncapped.map(each => each.map(node => loadOf.get(node) as Load))
  for (const each of owners) for (const load of each) load.free--
  // The first move of a round is always valid, so each round lowers the excess.
  for (let moves; (moves = possibleMoves(owners, loads)).length > 0;) {
    for (const { group, from, to } of moves.sort((a, b) => a.cost - b.cost)) {
      const current = owners[group] as Load[]
      if (from.free >= 0 || to.free <= 0 || !keepsSpread(current, from, to)) continue
      current[current.indexOf(from)] = to
      from.free++
      to.free--
    }
  }
  return owners.map(each => each.map(({ node }) => node))
}

/** For each copy on a node above its cap, the move to the best node that can take it. */
function possibleMoves (owners: ReadonlyArray<readonly Load[]>, loads: readonly Load[]): Move[] {
  const open = loads.filter(({ free }) => free > 0)
  const moves: Move[] = []
  for (const [group, current] of owners.entries()) {
    for (const from of current) {
      if (from.free >= 0) continue
      let to: Load | undefined
      let least = Infinity
      for (const load of open) {
        const draw = weightedDraw(load, group)
        if (draw >= least || !keepsSpread(current, from, load)) continue
        to = load
        least = draw
      }
      if (to === undefined) continue
      moves.push({ group, from, to, cost: least - weightedDraw(from, group) })
    }
  }
  return moves
}

function weightedDraw ({ node }: Load, group: number): number {
  return (node.draws[group] as number) / node.weight
}

/** Whether the owners are in as many zones and on as many hosts if `to` replaces `from`. */
function keepsSpread (owners: readonly Load[], from: Load, to: Load): boolean {
  let fromSharesZone = false
  let fromSharesHost = false
  let toSharesZone = false
  let toSharesHost = false
  for (const other of owners) {
    if (other === to) return false
    if (other === from) continue
    fromSharesZone ||= other.zone === from.zone
    fromSharesHost ||= other.host === from.host
    toSharesZone ||= other.zone === to.zone
    toSharesHost ||= other.host === to.host
  }
  return (fromSharesZone || !toSharesZone) && (fromSharesHost || !toSharesHost)
}

/**
 * The fraction of all placement groups that each node should own. It follows the weights as far as
 * the spread allows: with two zones and two replicas, each zone has every group, however few nodes
 * it has. So the replicas are divided among the zones, then among their hosts, and then among the
 * nodes of each host.
 */
function sharesOf (nodes: readonly Bidder[], replicas: number): Map<Bidder, number> {
  const by = (level: 'zone' | 'host', some: readonly Bidder[]): Bidder[][] => [
    ...Map.groupBy(some, node => node[level]).values()
  ]
  const zones = by('zone', nodes)
  const hasEnoughHosts = by('host', nodes).length >= replicas
  const ofHosts = (some: readonly Bidder[]): Part => {
    const hosts = by('host', some).length
    return hasEnoughHosts ? partOf(some, 0, hosts) : partOf(some, hosts, some.length)
  }
  const ofZone = (zone: readonly Bidder[]): Part => {
    if (zones.length >= replicas) return partOf(zone, 0, 1)
    const part = ofHosts(zone)
    return { ...part, least: Math.max(1, part.least) }
  }
  const shares = new Map<Bidder, number>()
  for (const [zone, inZone] of divide(replicas, zones.map(ofZone))) {
    for (const [host, onHost] of divide(inZone, by('host', zone.nodes).map(ofHosts))) {
      for (const [one, share] of divide(onHost, host.nodes.map(node => partOf([node], 0, 1)))) {
        shares.set(one.nodes[0] as Bidder, share)
      }
    }
  }
  return shares
}

/** A zone, a host or a node, with the fewest and the most copies that it can have of one group. */
interface Part {
  readonly nodes: readonly Bidder[]
  readonly weight: number
  readonly least: number
  readonly most: number
}

function partOf (nodes: readonly Bidder[], least: number, most: number): Part {
  return { nodes, weight: sumOf(nodes, ({ weight }) => weight), least, most }
}

/** Divides `total` in proportion to the weights, within the bounds of each part. */
function divide (total: number, parts: readonly Part[]): Map<Part, number> {
  const amounts = new Map<Part, number>()
  for (let open = parts; open.length > 0; open = open.filter(part => !amounts.has(part))) {
    const left = total - sumOf([...amounts.values()], amount => amount)
    const weight = sumOf(open, part => part.weight)
    const wanted = (part: Part): number => left * (part.weight / weight)
    const bounded = (part: Part): number => Math.min(part.most, Math.max(part.least, wanted(part)))
    const surplus = sumOf(open, part => wanted(part) - bounded(part))
    // After a surplus the other parts get more, so only those at their upper bound are final. After
    // a deficit, only those at their lower bound are.
    const final = open.filter(part => (wanted(part) - bounded(part)) * surplus > 0)
    for (const part of final.length > 0 ? final : open) amounts.set(part, bounded(part))
  }
  return amounts
}

function sumOf<T> (items: readonly T[], valueOf: (item: T) => number): number {
  return items.reduce((sum, item) => sum + valueOf(item), 0)
}
