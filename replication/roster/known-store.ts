/**
 * The knowledge that a node has of one store, and how that of two nodes joins.
 *
 * Only the node that has a store can say which placement groups are in it, and it says that again
 * with every heartbeat. So what was said later counts, whoever heard it. A roster that was written
 * down long ago says nothing against a later one, and the clocks of two nodes are never compared.
 *
 * Where both heard the same heartbeat, one of them may know more: that others cover a group, or
 * that it began without this store. Then the store is waited for no longer, so the group is left
 * out.
 */
import type { NodeStore } from './node-stores.js'

/** Identifies one heartbeat of a node, across all its incarnations. */
export interface HeartbeatId {
  /** When that incarnation opened the store (OwnStore). */
  readonly openedMs: number
  /**
   * The heartbeat's sequence number, plus HEARTBEATS_UNTIL_LOSS for each time that the store was
   * declared lost and returned.
   */
  readonly count: number
}

/**
 * How much of a placement group a store has.
 * - `all`: it has had the whole group.
 * - `part`: it has what clients wrote to it before it had fetched the group.
 * - `unsure`: its node has begun to fetch the group, and no earlier data is known.
 */
export type Completeness = 'all' | 'part' | 'unsure'

const BY_COMPLETENESS: readonly Completeness[] = ['unsure', 'part', 'all']

export interface KnownStore extends NodeStore {
  readonly told: HeartbeatId
  /** The last incarnations that used the store, the latest last. */
  readonly lives: readonly number[]
  /** Whether the store is not expected to return. */
  readonly isLost: boolean
  /**
   * Whether another node used the store before. The current node's former store may have moved too,
   * so it does not count as lost just because that node has appeared with this one.
   */
  readonly isMoved: boolean
  /**
   * By placement group. A group is left out if the store does not have it, or if other stores cover
   * it.
   */
  readonly groups: ReadonlyMap<number, Completeness>
}

/** The id of a placeholder for unidentified stores, such as those on a roster that was lost. */
export const UNNAMED = 'unknown'
export const UNNAMED_STORES: NodeStore = { id: UNNAMED, node: 'unknown stores', durable: true }

/** A store from which no heartbeat was received. It may have any group. */
export function unknownStore (id: string, node: string): KnownStore {
  return {
    id,
    node,
    durable: true,
    lives: [],
    told: { openedMs: 0, count: 0 },
    isLost: false,
    isMoved: false,
    groups: new Map()
  }
}

/**
 * Enough for a store's current incarnation, and for those whose connections a server may still
 * keep.
 */
const INCARNATIONS_KEPT = 4

export function lastIncarnations (earlier: readonly number[], later: readonly number[]): number[] {
  return [...earlier.filter(incarnation => !later.includes(incarnation)), ...later].slice(-INCARNATIONS_KEPT)
}

/** The greater of the two: a store that has had the whole group keeps that status. */
export function maxCompleteness (a: Completeness, b: Completeness | undefined): Completeness {
  return b !== undefined && BY_COMPLETENESS.indexOf(b) > BY_COMPLETENESS.indexOf(a) ? b : a
}

/**
 * Positive if `a` is from a later heartbeat, and 0 if both are from the same one. The number of
 * returns counts only if one side says that the store is lost, because nodes that never declared it
 * lost do not know that number.
 */
export function compareStores (a: KnownStore, b: KnownStore): number {
  const heartbeatOf = ({ told: { count } }: KnownStore): number =>
    a.isLost || b.isLost ? count : count % HEARTBEATS_UNTIL_LOSS
  return a.told.openedMs - b.told.openedMs || heartbeatOf(a) - heartbeatOf(b)
}

/**
 * More heartbeats than an incarnation ever sends. After a declared loss, heartbeats are counted
 * from the next multiple of this. So a store that was only absent counts as present again, even at
 * nodes that have learned of its loss but not of its return.
 */
const HEARTBEATS_UNTIL_LOSS = 2 ** 40

/**
 * An id that is later than every heartbeat that the store has sent so far, whichever node received
 * it.
 */
export function finalHeartbeatId ({ told: { openedMs, count } }: KnownStore): HeartbeatId {
  return { openedMs, count: (returnsIn(count) + 1) * HEARTBEATS_UNTIL_LOSS - 1 }
}

/**
 * The id for a heartbeat of a present store, ordered after all earlier declarations of its loss.
 * @param known the state of the store, as this node or another one knows it
 */
export function idAfterLosses (known: KnownStore | undefined, heartbeat: HeartbeatId): HeartbeatId {
  if (known?.told.openedMs !== heartbeat.openedMs) return heartbeat
  return withReturns(heartbeat, returnsIn(known.told.count) + (known.isLost ? 1 : 0))
}

function withReturns ({ openedMs, count }: HeartbeatId, returns: number): HeartbeatId {
  return {
    openedMs,
    count: Math.max(returns, returnsIn(count)) * HEARTBEATS_UNTIL_LOSS + count % HEARTBEATS_UNTIL_LOSS
  }
}

function returnsIn (count: number): number {
  return Math.floor(count / HEARTBEATS_UNTIL_LOSS)
}

/** Merges what two nodes know about one store. */
export function mergeStores (a: KnownStore, b: KnownStore): KnownStore {
  const isSame = compareStores(a, b) === 0
  const [later, earlier] = compareStores(a, b) < 0 ? [b, a] : [a, b]
  const groups = new Map<number, Completeness>()
  for (const [group, having] of later.groups) {
    const before = earlier.groups.get(group)
    if (!isSame || before !== undefined) groups.set(group, maxCompleteness(having, before))
  }
  return {
    ...later,
    told: later.told.openedMs === earlier.told.openedMs
      ? withReturns(later.told, returnsIn(earlier.told.count))
      : later.told,
    lives: lastIncarnations(earlier.lives, later.lives),
    isLost: later.isLost || (isSame && earlier.isLost),
    isMoved: later.isMoved || earlier.isMoved || later.node !== earlier.node,
    groups
  }
}

/** Copies the groups, with `unsure` raised to `part`. */
export function assumePartial (groups: ReadonlyMap<number, Completeness>): Map<number, Completeness> {
  return new Map([...groups].map(([group, having]) => [group, maxCompleteness(having, 'part')]))
}

export function haveSameGroups (a: ReadonlyMap<number, Completeness>, b: ReadonlyMap<number, Completeness>): boolean {
  return a.size === b.size && [...a].every(([group, having]) => b.get(group) === having)
}

/** For each placement group, the ids of the stores that have any of it. */
export function storesByGroup (stores: Iterable<KnownStore>): Map<number, string[]> {
  const having = new Map<number, string[]>()
  for (const { id, groups } of stores) {
    for (const group of groups.keys()) having.set(group, [...having.get(group) ?? [], id])
  }
  return having
}

/** The inverse: for each store id, its placement groups. */
export function groupsByStore (
  stores: ReadonlyMap<number, readonly NodeStore[]>
): Map<string, Set<number>> {
  const groups = new Map<string, Set<number>>()
  for (const [group, its] of stores) {
    for (const { id } of its) groups.set(id, (groups.get(id) ?? new Set()).add(group))
  }
  return groups
}
