/**
 * Which shard a key is in, which placement group a shard is in, and which shards and placement
 * groups a cache has. One object answers for a cache on a node or client. No other code computes a
 * place.
 *
 * Must never change: the shard of a key in a topology that was not split, and the placement group
 * of a shard (SPEC E13). Stored data and committed cursors are filed under these numbers; golden
 * values in the test hold them.
 *
 * A split doubles the shards, and a merge halves them again (generations.ts). Child shards have new
 * numbers, and stay in the placement group and the slice of their parents. Shard numbers are names:
 * callers iterate over allShards() or shardsOf(), and never count from 0, compute a sibling, or
 * take a remainder.
 */
import { Generations, doublingsOf, type Route } from './generations.js'
import { groupOf, pathOf, pathOfRoute, shardOf, shardsOfGroup } from './routing.js'

export { routeOf } from './routing.js'

/**
 * The minimum number of slices, and so of busy consumers, unless there are fewer initial shards.
 */
export const LEAST_SLICES = 256

/** The settings that decide where keys live. Nodes differ in `history` only, and not for long. */
export interface TopologyShape {
  /** The current number of shards, after all splits and merges. At least 1. */
  readonly shards: number
  /** The number of placement groups, from 1 to the initial number of shards. */
  readonly groups: number
  /** A letter for each split and merge, in order. Absent if there were none. */
  readonly history?: string | undefined
}

/** The initial number of shards, which is the cache's `shards` setting. */
export function firstShards ({ shards, history }: Omit<TopologyShape, 'groups'>): number {
  return history === undefined ? shards : shards / 2 ** doublingsOf(history)
}

/** Whether both describe the same cache. One may lack splits or merges that the other has made. */
export function isSameTopology (a: TopologyShape, b: TopologyShape): boolean {
  const [mine, theirs] = [a.history ?? '', b.history ?? '']
  return firstShards(a) === firstShards(b) && a.groups === b.groups &&
    (mine.startsWith(theirs) || theirs.startsWith(mine))
}

export class Topology {
  readonly #first: number
  readonly #groups: number
  readonly #slices: number
  #generations: Generations
  /** The shards of each placement group, computed on first use. */
  readonly #members = new Map<number, readonly number[]>()

  constructor (shape: TopologyShape) {
    this.#first = firstShards(shape)
    this.#groups = shape.groups
    this.#slices = Math.min(this.#first, Math.ceil(LEAST_SLICES / shape.groups) * shape.groups)
    this.#generations = new Generations(this.#first, shape.history ?? '')
  }

  /**
   * Applies a new history in place. Only a replica does this; readers build a new one (router.ts).
   */
  follow (history: string): void {
    this.#generations = new Generations(this.#first, history)
    this.#members.clear()
  }

  get generations (): Generations {
    return this.#generations
  }

  get history (): string {
    return this.#generations.history
  }

  get #least (): number {
    return this.#generations.least
  }

  get shape (): TopologyShape {
    const [shards, groups, { history }] = [this.numbers - this.#least, this.#groups, this]
    return history === '' ? { shards, groups } : { shards, groups, history }
  }

  /** One more than the highest shard number: the length of an array that is indexed by shard. */
  get numbers (): number {
    return this.#generations.numbers
  }

  /** The shard of a key. */
  shardOf (key: string): number {
    const { least, level } = this.#generations
    return least === 0 ? shardOf(key, this.#first) : least + pathOf(key, this.#first, level)
  }

  /** The shard of the keys with this routing hash (`routeOf`). */
  shardOfRoute (route: number): number {
    const { least, level } = this.#generations
    return least + pathOfRoute(route, this.#first, level)
  }

  /** The current shard at a zero-based index. */
  shardAt (place: number): number {
    return this.#least + place
  }

  /** The initial shard from which a shard or parent descends. */
  firstOf (shard: number): number {
    return this.#generations.firstOf(shard)
  }

  /** The parents of a shard, the parents of these, and so on. */
  ancestorsOf (shard: number): number[] {
    const all = new Set([shard])
    for (const it of all) for (const [parent] of this.#generations.parentsOf(it)) all.add(parent)
    return [...all].slice(1)
  }

  /**
   * The current shards that may hold keys of a parent, ascending. Any other number yields itself.
   */
  childrenOf (shard: number): number[] {
    // This runs for each write to a parent. Child shards are consecutive, so it is enough to find
    // the first and the last.
    let [first, last] = [shard, shard]
    while (this.isParent(first)) {
      first = (this.#generations.childrenOf(first)[0] as Route)[0]
      last = (this.#generations.childrenOf(last).at(-1) as Route)[0]
    }
    const children = [first]
    while (first < last) children.push(++first)
    return children
  }

  /** Whether the shard with this number was split or merged. */
  isParent (shard: number): boolean {
    return shard < this.#least && shard >= 0 && Number.isInteger(shard)
  }

  /** The placement group of a shard or a parent. */
  groupOf (shard: number): number {
    return groupOf(this.firstOf(shard), this.#groups)
  }

  /** The placement group of a key. */
  groupOfKey (key: string): number {
    return groupOf(shardOf(key, this.#first), this.#groups)
  }

  /** The shards of a placement group, ascending. Empty if there is no such group. */
  shardsOf (group: number): readonly number[] {
    if (!this.includesGroup(group)) return []
    let members = this.#members.get(group)
    if (members === undefined) {
      this.#members.set(group, members = this.#every(group, this.#groups))
    }
    return members
  }

  #every (from: number, step: number): number[] {
    const firsts = shardsOfGroup(from, this.#first, step)
    return this.#least === 0 ? firsts : firsts.flatMap(first => this.childrenOf(first))
  }

  /** All shards of a placement group that were split or merged, ascending. */
  parentsOf (group: number): number[] {
    if (this.#least === 0) return []
    const parents = new Set(this.shardsOf(group).flatMap(shard => this.ancestorsOf(shard)))
    return [...parents].sort((a, b) => a - b)
  }

  /** The index of a shard among those of its placement group. */
  placeInGroup (shard: number): number {
    const [place, children] = [shard - this.#least, 2 ** this.#generations.level]
    return Math.floor(place / children / this.#groups) * children + place % children
  }

  /** The slice of a shard: the smallest part of a placement group that a consumer is assigned. */
  sliceOf (shard: number): number {
    return groupOf(this.firstOf(shard), this.#slices)
  }

  slicesOf (group: number): number[] {
    return shardsOfGroup(group, this.#slices, this.#groups)
  }

  shardsOfSlice (slice: number): number[] {
    return this.#every(slice, this.#slices)
  }

  includesSlice (slice: number): boolean {
    return Number.isInteger(slice) && slice >= 0 && slice < this.#slices
  }

  /** How many placement groups together hold about this many shards, rounded up. */
  groupsFor (shards: number): number {
    return Math.ceil(shards * this.#groups / (this.numbers - this.#least))
  }

  /** Whether this is the number of a current shard. Parents do not count. */
  includes (shard: number): boolean {
    return Number.isInteger(shard) && shard >= this.#least && shard < this.numbers
  }

  /** Whether the number is that of a shard or of a parent. */
  knows (shard: number): boolean {
    return this.includes(shard) || this.isParent(shard)
  }

  /** Whether there is a placement group of this number. */
  includesGroup (group: number): boolean {
    return Number.isInteger(group) && group >= 0 && group < this.#groups
  }

  /** Every shard, ascending. */
  *allShards (): Generator<number, void, undefined> {
    for (let shard = this.#least, end = this.numbers; shard < end; shard++) yield shard
  }

  /** Every number of a parent or a shard, ascending. */
  *allNumbers (): Generator<number, void, undefined> {
    for (let shard = 0; shard < this.numbers; shard++) yield shard
  }

  /** Every placement group, ascending. */
  *allGroups (): Generator<number, void, undefined> {
    for (let group = 0; group < this.#groups; group++) yield group
  }
}
