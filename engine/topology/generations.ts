/**
 * The numbers of shards through the splits and merges of a cache (SPEC R60). Each change makes a
 * generation of shards, whose numbers follow those of the one before:
 *
 *   0 1   --split-->   2 3 4 5   --split-->   6 .. 13   --merge-->   14 15 16 17
 *
 * So no number is given twice, and heirs follow each other as their parents did. A merge undoes a
 * split. Two siblings have used the same dots for other entries, so the incarnations of the second
 * one are shifted: by 1 in the first merge, by 2 in the second, by 4 in the third.
 */
import * as v from '../checks/schema.js'
import type { Limits } from '../limits.js'
import { pathOf } from './routing.js'

/** The letters of a history, which has one for each change. */
export const [SPLIT, MERGE] = ['s', 'm']

/** One way from a shard to another generation, and what it adds to the ids of incarnations. */
export type Route = readonly [shard: number, shift: number]

export function countIn (history: string, letter: string): number {
  return history.split(letter).length - 1
}

/** How often the first shards are doubled after a history. */
export function doublingsOf (history: string): number {
  return history.length - 2 * countIn(history, MERGE)
}

/** Whether it has the two letters only, and each merge has a split to undo. */
export function isHistory (text: string): boolean {
  return /^[sm]*$/.test(text) &&
    text.split('').every((_, at) => doublingsOf(text.slice(0, at + 1)) >= 0)
}

/** A history as a message has it. */
export function historyWithin ({ maxShards, maxMerges }: Limits) {
  const most = Math.log2(maxShards) + 2 * maxMerges
  return v.custom<string>(it =>
    typeof it === 'string' && it.length > 0 && it.length <= most && isHistory(it)
  )
}

interface ShardGeneration {
  readonly least: number
  readonly level: number
  /** That of the merge which has made it; 0 after a split. */
  readonly shift: number
}

export class Generations {
  /** The least number of a shard. All below are of parents. */
  readonly least: number
  /** Every number of a shard or a parent is below it. */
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

  /** How many changes there were before a shard or a parent came to be. */
  ageOf (shard: number): number {
    return Math.max(0, this.#all.findLastIndex(({ least }) => least <= shard))
  }

  #at (age: number): ShardGeneration {
    return this.#all[age] as ShardGeneration
  }

  /** The shard or the parent of a key after so many changes. */
  shardAfter (age: number, key: string): number {
    const { least, level } = this.#at(age)
    return least + pathOf(key, this.first, level)
  }

  /** The first shard that it descends from. A number that no change has given stays as it is. */
  firstOf (shard: number): number {
    if (shard < this.first || shard >= this.numbers) return shard
    const { least, level } = this.#at(this.ageOf(shard))
    return Math.floor((shard - least) / 2 ** level)
  }

  /** One step on from a parent. */
  childrenOf (parent: number): Route[] {
    const age = this.ageOf(parent)
    const [place, { least, shift }] = [parent - this.#at(age).least, this.#at(age + 1)]
    return shift === 0
      ? [[least + 2 * place, 0], [least + 2 * place + 1, 0]]
      : [[least + (place >>> 1), place % 2 * shift]]
  }

  /** One step back. The first one is not shifted. */
  parentsOf (shard: number): Route[] {
    const age = this.ageOf(shard)
    if (age === 0 || shard >= this.numbers) return []
    const [{ least }, own] = [this.#at(age - 1), this.#at(age)]
    const place = shard - own.least
    return own.shift === 0
      ? [[least + (place >>> 1), 0]]
      : [[least + 2 * place, 0], [least + 2 * place + 1, own.shift]]
  }

  /** All ways from a parent to the shards that there are now. A shard has one, to itself. */
  routesOf (shard: number, shift = 0): Route[] {
    if (!(shard >= 0 && shard < this.least)) return [[shard, shift]]
    return this.childrenOf(shard).flatMap(([child, more]) => this.routesOf(child, shift + more))
  }

  /** The shift on the one way that a key takes from a parent. */
  shiftOf (parent: number, key: string): number {
    let sum = 0
    for (let age = this.ageOf(parent) + 1; age < this.#all.length; age++) {
      const { shift, level } = this.#at(age)
      if (shift > 0) sum += pathOf(key, this.first, level + 1) % 2 * shift
    }
    return sum
  }

  /** Whether an heir of this parent may have keys of another one. */
  isMergedSince (parent: number): boolean {
    return this.history.includes(MERGE, this.ageOf(parent))
  }
}
