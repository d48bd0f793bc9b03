/**
 * Compares replicas by their canonical encodings (SPEC E2). Each replica purges tombstones and
 * retires incarnations on its own schedule, so after a long run few have the same bytes. There are
 * therefore two comparisons:
 *
 *   asItIs      the shards themselves, if their GC horizons and state vectors are equal
 *   collected   fully garbage-collected copies, if the replicas have seen the same entries
 */
import { digest64 } from '../../engine/base/hash.js'
import { digestOf } from '../../engine/base/state-vector.js'
import { encodeHorizon, horizonBoundsOf, NO_HORIZON } from '../../engine/tombstones/horizon.js'
import { limits } from '../../engine/limits.js'
import { Shard } from '../../engine/shard.js'

/** Two digests. Replicas with equal `dependency` must also have equal `bytes`. */
interface EncodingDigest {
  readonly dependency: string
  readonly bytes: string
}

export interface ShardEncodings {
  readonly shard: number
  readonly asItIs: EncodingDigest
  readonly collected: EncodingDigest
}

/** How many pairs of replicas there are, and how many were compared in each way. */
export interface ComparedPairs {
  all: number
  asItIs: number
  collected: number
}

const END_OF_TIME = Number.MAX_SAFE_INTEGER

export function encodingsOf (original: Shard): ShardEncodings {
  const { shard, horizon, stateVector, known } = original
  const update = original.encode()
  const dependency = `${digest64(encodeHorizon({ ...NO_HORIZON, ...horizonBoundsOf(horizon) }))} ${
    digestOf(stateVector)
  }`
  const asItIs = { dependency, bytes: digest64(update) }
  let incarnation = 1
  while (known.has(incarnation)) incarnation++ // a shard rejects entries of its own incarnation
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
  return {
    shard,
    asItIs,
    collected: { dependency: digestOf(known), bytes: digest64(copy.encode()) }
  }
}

/** @returns descriptions of the replicas that differ, and the numbers of compared pairs */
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
      for (const { shard, [way]: { dependency, bytes } } of encodings) {
        const first = firsts.get(`${shard} ${dependency}`)
        if (first === undefined) firsts.set(`${shard} ${dependency}`, { node, bytes })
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
