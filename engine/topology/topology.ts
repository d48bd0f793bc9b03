/**
 * Which shard a key is in, which placement group a shard is in, and which shards and placement
 * groups a cache has. One object answers for a cache on a node or client. No other code computes a
 * place.
 *
 * Must never change: the shard of a key in a topology that was not split, and the placement group
 * of a shard (SPEC E13). Stored data and committed cursors are filed under these numbers; golden
 * values in the test hold them.
 *
 * A split doubles the shards, and a merge halves them again (generations.ts). Heirs have new
 * numbers, and stay in the placement group and the slice of their parents. Shard numbers are names:
 * callers iterate over allShards() or shardsOf(), and never count from 0, compute a sibling, or
 * take a remainder.
 */
import { Generations, doublingsOf, type Route } from './generations.js'
import { groupOf, pathOf, pathOfRoute, shardOf, shardsOfGroup } from './routing.js'

export { routeOf } from './routing.js'

/** A cache has so many slices at least, or one for each first shard: members that can have work. */
export const LEAST_SLICES = 256

/** The settings that decide where keys live. Nodes differ in `history` only, and not for long. */
export interface TopologyShape {
  /** From 1 up, after all splits and merges. */
  readonly shards: number
  /** Placement groups, from 1 to the first shards. */
  readonly groups: number
  /** A letter for each split and each merge, in their order. Left out for none. */
  readonly history?: string | undefined
}

/** How many shards the cache began with: its setting `shards`. */
export function firstShards ({ shards, history }: Omit<TopologyShape, 'groups'>): number {
  return history === undefined ? shards : shards / 2 ** doublingsOf(history)
}

/** Whether both are of one cache, one perhaps before a split or a merge that the other has made. */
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
  /** Lists of shards by placement group, made when they are first asked for. */
  readonly #members = new Map<number, readonly number[]>()

  constructor (shape: TopologyShape) {
    this.#first = firstShards(shape)
    this.#groups = shape.groups
    this.#slices = Math.min(this.#first, Math.ceil(LEAST_SLICES / shape.groups) * shape.groups)
    this.#generations = new Generations(this.#first, shape.history ?? '')
  }

  /** Only a replica calls it, on its own topology. Readers make a new one (router.ts). */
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

  /** Every number of a shard or a parent is below it: the length of an array by shard. */
  get numbers (): number {
    return this.#generations.numbers
  }

  /** The shard of a key. */
  shardOf (key: string): number {
    const { least, level } = this.#generations
    return least === 0 ? shardOf(key, this.#first) : least + pathOf(key, this.#first, level)
  }

  /** The shard of the keys that have this `routeOf`. */
  shardOfRoute (route: number): number {
    const { least, level } = this.#generations
    return least + pathOfRoute(route, this.#first, level)
  }

  /** The shard at a place among all, from 0. */
  shardAt (place: number): number {
    return this.#least + place
  }

  /** The shard that a shard or a parent descends from, among those that the cache began with. */
  firstOf (shard: number): number {
    return this.#generations.firstOf(shard)
  }

  /** The parents of a shard, the parents of these, and so on. */
  ancestorsOf (shard: number): number[] {
    const all = new Set([shard])
    for (const it of all) for (const [parent] of this.#generations.parentsOf(it)) all.add(parent)
    return [...all].slice(1)
  }

  /** The shards that may have keys of a parent, ascending. Any other number is its own heir. */
  heirsOf (shard: number): number[] {
    // Each write to a parent asks. Heirs follow each other, so the two outermost ones tell all.
    let [first, last] = [shard, shard]
    while (this.isParent(first)) {
      first = (this.#generations.childrenOf(first)[0] as Route)[0]
      last = (this.#generations.childrenOf(last).at(-1) as Route)[0]
    }
    const heirs = [first]
    while (first < last) heirs.push(++first)
    return heirs
  }

  /** Whether a shard of this number was split, or merged. */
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

  /** The shards of a placement group, ascending; none when there is no such group. */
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
    return this.#least === 0 ? firsts : firsts.flatMap(first => this.heirsOf(first))
  }

  /** All shards of a placement group that were split or merged, ascending. */
  parentsOf (group: number): number[] {
    if (this.#least === 0) return []
    const parents = new Set(this.shardsOf(group).flatMap(shard => this.ancestorsOf(shard)))
    return [...parents].sort((a, b) => a - b)
  }

  /** The index of a shard among those of its placement group. */
  placeInGroup (shard: number): number {
    const [place, heirs] = [shard - this.#least, 2 ** this.#generations.level]
    return Math.floor(place / heirs / this.#groups) * heirs + place % heirs
  }

  /** The slice of a shard: the least part of a placement group that a member is assigned. */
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

  /** How many placement groups have about so many shards; 1 at least. */
  groupsFor (shards: number): number {
    return Math.ceil(shards * this.#groups / (this.numbers - this.#least))
  }

  /** Whether there is a shard of this number. A parent is none any more. */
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
