/**
 * Compares replicas by their canonical encodings (SPEC E2). Each replica drops tombstones and
 * retires lives in its own time, so after a long run few have the same bytes. There are two ways:
 *
 *   as they are   where floors and state vectors are equal
 *   collected     where they have seen the same: copies that have dropped all that can be dropped
 */
import { digest64 } from '../../engine/base/hash.js'
import { digestOf } from '../../engine/base/state-vector.js'
import { encodeFloor, marksOf, NO_FLOOR } from '../../engine/garbage/floor.js'
import { limits } from '../../engine/limits.js'
import { Shard } from '../../engine/shard.js'

/** Digests. Two replicas of the same `premise` have the same `bytes`. */
interface EncodingDigest {
  readonly premise: string
  readonly bytes: string
}

export interface ShardEncodings {
  readonly shard: number
  readonly asItIs: EncodingDigest
  readonly collected: EncodingDigest
}

/** Numbers of pairs of replicas. */
export interface ComparedPairs {
  all: number
  asItIs: number
  collected: number
}

const END_OF_TIME = Number.MAX_SAFE_INTEGER

export function encodingsOf (original: Shard): ShardEncodings {
  const { shard, floor, stateVector, known } = original
  const update = original.encode()
  const premise = `${digest64(encodeFloor({ ...NO_FLOOR, ...marksOf(floor) }))} ${
    digestOf(stateVector)
  }`
  const asItIs = { premise, bytes: digest64(update) }
  let incarnation = 1
  while (known.has(incarnation)) incarnation++ // a shard refuses entries of its own life
  let now = 0
  const ignore = (): void => {}
  const copy = new Shard({
    limits,
    shard,
    incarnation,
    now: () => now,
    onDelta: ignore,
    onEvent: ignore
  })
  const merged = copy.merge(update, true)
  if (merged.outcome === 'refused') {
    throw new Error(`shard ${shard} is unreadable: ${merged.reason}`)
  }
  now = END_OF_TIME
  copy.collect({ stable: known, before: END_OF_TIME, forcedBefore: 0 })
  copy.retire(known, new Set())
  return { shard, asItIs, collected: { premise: digestOf(known), bytes: digest64(copy.encode()) } }
}

/** @returns the replicas that differ, in words, and how many could have */
export function compareEncodings (byNode: ReadonlyMap<string, readonly ShardEncodings[]>) {
  const shards = [...byNode.values()].flat().map(({ shard }) => shard)
  const pairs: ComparedPairs = {
    all: shards.length - new Set(shards).size,
    asItIs: 0,
    collected: 0
  }
  const problems = new Map<string, string>()
  for (const way of ['asItIs', 'collected'] as const) {
    const firsts = new Map<string, { readonly node: string, readonly bytes: string }>()
    for (const [node, encodings] of byNode) {
      for (const { shard, [way]: { premise, bytes } } of encodings) {
        const first = firsts.get(`${shard} ${premise}`)
        if (first === undefined) firsts.set(`${shard} ${premise}`, { node, bytes })
        else {
          pairs[way]++
          if (first.bytes !== bytes) {
            const mistake = `${node} has other bytes of shard ${shard} than ${first.node}`
            problems.set(mistake, `${mistake}: digests ${bytes} and ${first.bytes}`)
          }
        }
      }
    }
  }
  return { pairs, problems: [...problems.values()] }
}
