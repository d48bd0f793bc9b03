/**
 * The knowledge that a node has of one store, and how that of two nodes joins.
 *
 * Only the node that has a store can say which placement groups are in it, and it says that anew
 * with every heartbeat. So what was said later counts, whoever heard it. A roster that was written
 * down long ago says nothing against a later one, and the clocks of two nodes are never compared.
 *
 * Where both heard the same heartbeat, one of them may know more: that others cover a group, or
 * that it began without this store. Then the store is waited for no longer, so the group is left
 * out.
 */
import type { NodeStore } from './node-stores.js'

/** One heartbeat of a node, among all of its lives. */
export interface BeatId {
  /** When that life opened the store (OwnStore). */
  readonly openedMs: number
  /** How many it had sent; BEATS_UNTIL_LOSS more for each time that it was lost and came back. */
  readonly count: number
}

/**
 * `all` that there was of a group, a `part` of it, which clients wrote before it was fetched, or
 * `unsure`: its node began to fetch the group, and nobody knows of anything that was there before.
 */
export type Having = 'all' | 'part' | 'unsure'

const BY_WEIGHT: readonly Having[] = ['unsure', 'part', 'all']

export interface KnownStore extends NodeStore {
  readonly told: BeatId
  /** The incarnations of the last processes that had it, the latest last. */
  readonly lives: readonly number[]
  /** It will not come back. */
  readonly isLost: boolean
  /**
   * Whether another node had it before. That one may have moved, too: its own store is not lost
   * because its name is there with this one.
   */
  readonly isMoved: boolean
  /** By placement group; one that is not there is not in the store, or others cover it. */
  readonly groups: ReadonlyMap<number, Having>
}

/** The id of what stands for stores that nobody can name, as those on a roster that was lost. */
export const UNNAMED = 'unknown'
export const UNNAMED_STORES: NodeStore = { id: UNNAMED, node: 'unknown stores', durable: true }

/** A store of which nothing was heard: it may have anything. */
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

/** The present life of a store, and those whose connections a server may not have ended yet. */
const LIVES_KEPT = 4

export function lastLives (earlier: readonly number[], later: readonly number[]): number[] {
  return [...earlier.filter(life => !later.includes(life)), ...later].slice(-LIVES_KEPT)
}

/** The greater of both: a store that had all of a group keeps it, whatever is added. */
export function most (a: Having, b: Having | undefined): Having {
  return b !== undefined && BY_WEIGHT.indexOf(b) > BY_WEIGHT.indexOf(a) ? b : a
}

/**
 * Above 0 where `a` was heard later, 0 where both are of the same heartbeat. How often a store was
 * lost and came back counts against a loss alone: nodes that had not lost it know nothing of that.
 */
export function order (a: KnownStore, b: KnownStore): number {
  const beatOf = ({ told: { count } }: KnownStore): number =>
    a.isLost || b.isLost ? count : count % BEATS_UNTIL_LOSS
  return a.told.openedMs - b.told.openedMs || beatOf(a) - beatOf(b)
}

/**
 * Heartbeats of one life until a loss is declared, with room to spare. Those that come after it are
 * counted from the next multiple on. So a store that was only away is there again also for nodes
 * that have heard of its loss, and not of its return.
 */
const BEATS_UNTIL_LOSS = 2 ** 40

/** Later than each heartbeat that was sent until now, whoever heard it. */
export function lastWordOn ({ told: { openedMs, count } }: KnownStore): BeatId {
  return { openedMs, count: (returnsIn(count) + 1) * BEATS_UNTIL_LOSS - 1 }
}

/**
 * The heartbeat of a store that is there, as later than all losses that were declared before.
 * @param known by this node or another one
 */
export function heardAfter (known: KnownStore | undefined, told: BeatId): BeatId {
  if (known?.told.openedMs !== told.openedMs) return told
  return withReturns(told, returnsIn(known.told.count) + (known.isLost ? 1 : 0))
}

function withReturns ({ openedMs, count }: BeatId, returns: number): BeatId {
  return {
    openedMs,
    count: Math.max(returns, returnsIn(count)) * BEATS_UNTIL_LOSS + count % BEATS_UNTIL_LOSS
  }
}

function returnsIn (count: number): number {
  return Math.floor(count / BEATS_UNTIL_LOSS)
}

/** All that two nodes know of one store. */
export function joined (a: KnownStore, b: KnownStore): KnownStore {
  const isSame = order(a, b) === 0
  const [later, earlier] = order(a, b) < 0 ? [b, a] : [a, b]
  const groups = new Map<number, Having>()
  for (const [group, having] of later.groups) {
    const before = earlier.groups.get(group)
    if (!isSame || before !== undefined) groups.set(group, most(having, before))
  }
  return {
    ...later,
    told: later.told.openedMs === earlier.told.openedMs
      ? withReturns(later.told, returnsIn(earlier.told.count))
      : later.told,
    lives: lastLives(earlier.lives, later.lives),
    isLost: later.isLost || (isSame && earlier.isLost),
    isMoved: later.isMoved || earlier.isMoved || later.node !== earlier.node,
    groups
  }
}

/** The same with a part of each group of which that was not known. */
export function sureOf (groups: ReadonlyMap<number, Having>): Map<number, Having> {
  return new Map([...groups].map(([group, having]) => [group, most(having, 'part')]))
}

export function haveSame (a: ReadonlyMap<number, Having>, b: ReadonlyMap<number, Having>): boolean {
  return a.size === b.size && [...a].every(([group, having]) => b.get(group) === having)
}

/** By placement group, the ids of the stores that have it in any way. */
export function byGroup (stores: Iterable<KnownStore>): Map<number, string[]> {
  const having = new Map<number, string[]>()
  for (const { id, groups } of stores) {
    for (const group of groups.keys()) having.set(group, [...having.get(group) ?? [], id])
  }
  return having
}

/** The other way round: by the id of each store, its placement groups. */
export function groupsByStore (
  stores: ReadonlyMap<number, readonly NodeStore[]>
): Map<string, Set<number>> {
  const groups = new Map<string, Set<number>>()
  for (const [group, its] of stores) {
    for (const { id } of its) groups.set(id, (groups.get(id) ?? new Set()).add(group))
  }
  return groups
}
