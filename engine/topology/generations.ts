/**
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
import * as v from '../checks/schema.js'
import type { Limits } from '../limits.js'
import { pathOf } from './routing.js'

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
