/**
 * The topology of a cache: its shards and placement groups, the shard of each key, and the
 * placement group of each shard. A node or client has one Topology per cache, and no other code
 * computes these mappings.
 *
 * Two things must never change: the shard of a key in a topology that was not split, and the
 * placement group of a shard (SPEC E13). Stored data and committed cursors are filed under these
 * numbers, and golden values in the tests pin them.
 *
 * A split doubles the shards, and a merge halves them again. Child shards get new numbers, and stay
 * in the placement group and the slice of their parents. Treat shard numbers as opaque: iterate
 * over allShards() or shardsOf(), and never count from 0, compute a sibling, or take a remainder.
 */
import * as v from '../checks/schema.js'
import type { Limits } from '../limits.js'
import { groupOf, pathOf, pathOfRoute, shardOf, shardsOfGroup } from './routing.js'

/*
 * Shard numbers across the splits and merges of a cache (SPEC R60). Each change creates a
 * generation of shards, whose numbers follow those of the previous generation:
 *
 *   0 1   --split-->   2 3 4 5   --split-->   6 .. 13   --merge-->   14 15 16 17
 *
 * No number is reused, and child shards are in the same order as their parents. A shard of an
 * earlier generation is called a parent. A merge undoes a split. Two siblings have used the same
 * dots for different entries, so the incarnation ids of the second are shifted: by 1 in the first
 * merge, by 2 in the second, by 4 in the third.
 */

/** A history is a string with one of these letters for each change. */
export const [SPLIT, MERGE] = ['s', 'm']

/** A shard of another generation, and the shift of incarnation ids on the path to it. */
export type Route = readonly [shard: number, shift: number]

export function countIn (history: string, letter: string): number {
  return history.split(letter).length - 1
}

/** How many times a history has doubled the initial shards, net of merges. */
export function doublingsOf (history: string): number {
  return history.length - 2 * countIn(history, MERGE)
}

/** Whether the string has only the two letters, and each merge has a split to undo. */
export function isHistory (text: string): boolean {
  return /^[sm]*$/.test(text) &&
    text.split('').every((_, at) => doublingsOf(text.slice(0, at + 1)) >= 0)
}

/** The schema of a history in a message. */
export function historyWithin ({ maxShards, maxMerges }: Limits) {
  const most = Math.log2(maxShards) + 2 * maxMerges
  return v.custom<string>(it =>
    typeof it === 'string' && it.length > 0 && it.length <= most && isHistory(it)
  )
}

interface ShardGeneration {
  readonly least: number
  readonly level: number
  /** The shift of the merge that created this generation, or 0 after a split. */
  readonly shift: number
}

export class Generations {
  /** The lowest number of a current shard. All lower numbers are parents. */
  readonly least: number
  /** One more than the highest shard number. */
  readonly numbers: number
  readonly level: number
  readonly #all: ShardGeneration[] = [{ least: 0, level: 0, shift: 0 }]

  constructor (readonly first: number, readonly history: string) {
    let [least, level, merges] = [0, 0, 0]
    for (const letter of history) {
      least += first * 2 ** level
      level += letter === MERGE ? -1 : 1
      this.#all.push({ least, level, shift: letter === MERGE ? 2 ** merges++ : 0 })
    }
    this.least = least
    this.level = level
    this.numbers = least + first * 2 ** level
  }

  /** The generation of a shard or parent: how many changes preceded its creation. */
  ageOf (shard: number): number {
    return Math.max(0, this.#all.findLastIndex(({ least }) => least <= shard))
  }

  #at (age: number): ShardGeneration {
    return this.#all[age] as ShardGeneration
  }

  /** The shard or parent that holds a key after `age` changes. */
  shardAfter (age: number, key: string): number {
    const { least, level } = this.#at(age)
    return least + pathOf(key, this.first, level)
  }

  /** The initial shard from which a shard descends. An unknown number is returned unchanged. */
  firstOf (shard: number): number {
    if (shard < this.first || shard >= this.numbers) return shard
    const { least, level } = this.#at(this.ageOf(shard))
    return Math.floor((shard - least) / 2 ** level)
  }

  /** The direct children of a parent. */
  childrenOf (parent: number): Route[] {
    const age = this.ageOf(parent)
    const [place, { least, shift }] = [parent - this.#at(age).least, this.#at(age + 1)]
    return shift === 0
      ? [[least + 2 * place, 0], [least + 2 * place + 1, 0]]
      : [[least + (place >>> 1), place % 2 * shift]]
  }

  /** The direct parents of a shard. The first one has no shift. */
  parentsOf (shard: number): Route[] {
    const age = this.ageOf(shard)
    if (age === 0 || shard >= this.numbers) return []
    const [{ least }, own] = [this.#at(age - 1), this.#at(age)]
    const place = shard - own.least
    return own.shift === 0
      ? [[least + (place >>> 1), 0]]
      : [[least + 2 * place, 0], [least + 2 * place + 1, own.shift]]
  }

  /** All paths from a parent to the current shards. A current shard has one path, to itself. */
  routesOf (shard: number, shift = 0): Route[] {
    if (!(shard >= 0 && shard < this.least)) return [[shard, shift]]
    return this.childrenOf(shard).flatMap(([child, more]) => this.routesOf(child, shift + more))
  }

  /** The total shift on the path that a key takes from a parent to its current shard. */
  shiftOf (parent: number, key: string): number {
    let sum = 0
    for (let age = this.ageOf(parent) + 1; age < this.#all.length; age++) {
      const { shift, level } = this.#at(age)
      if (shift > 0) sum += pathOf(key, this.first, level + 1) % 2 * shift
    }
    return sum
  }

  /** Whether a child shard of this parent may also hold keys of another parent. */
  isMergedSince (parent: number): boolean {
    return this.history.includes(MERGE, this.ageOf(parent))
  }
}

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

/* Carrying per-shard state over to the child shards after a split or merge. */

interface ShardNumberSet extends Iterable<number> {
  add(shard: number): unknown
  delete(shard: number): unknown
}

export function passToChildren (topology: Topology, ...sets: readonly ShardNumberSet[]): void {
  for (const shards of sets) {
    for (const shard of [...shards]) {
      if (!topology.isParent(shard)) continue
      shards.delete(shard)
      for (const child of topology.childrenOf(shard)) shards.add(child)
    }
  }
}

/**
 * Like passToChildren, for a map. The child shards share their parent's value.
 * @param join combines the values of two merged siblings
 */
export function copyToChildren<T> (
  topology: Topology,
  byShard: Map<number, T>,
  join: (a: T, b: T) => T
): void {
  for (const [parent, value] of [...byShard].filter(([shard]) => topology.isParent(shard))) {
    byShard.delete(parent)
    for (const child of topology.childrenOf(parent)) {
      const other = byShard.get(child)
      byShard.set(child, other === undefined || other === value ? value : join(other, value))
    }
  }
}
