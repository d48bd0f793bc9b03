/** The costs of one record as it grows: by elements, fields, writers' lives and feeds. */
import assert from 'node:assert/strict'
import { listOf, chunksOf } from '../../engine/base/collections.js'
import { limits } from '../../engine/limits.js'
import { rowOf } from '../../engine/row/row.js'
import { keyOf, seededRandom } from '../engine/records.js'
import { heapBytes, median, pause } from '../measure.js'
import { SHORT_TURNS, type Costs, type Curve } from './curve.js'
import { LoneShard } from './lone-shard.js'
import { warmed, withSteps } from './pauses.js'

const WRITES = 20_000
/** As at a node that takes 2,000 writes a second. */
const WRITES_PER_FLUSH = 10
const ONE_WRITE = { writeUs: 20, ...SHORT_TURNS }

export const RECORD_CURVES: readonly Curve[] = [{
  name: 'elements of a set',
  sizes: [1000, 10_000, 100_000],
  measure: warmed(largeSet),
  most: { ...ONE_WRITE, newElementUs: 20 },
  mostRatio: { deltaBytes: 1.1 } // larger numbers take a byte more
}, {
  name: 'elements that came in batches',
  sizes: [1280, 12_800, 128_000],
  measure: warmed(batchedSet, 12_800),
  most: { elementUs: 20, ...SHORT_TURNS }
}, {
  name: 'fields of a record',
  sizes: [1000, 3000, 10_000],
  measure: warmed(wideRecord),
  most: ONE_WRITE
}, {
  name: 'lives of a counter',
  sizes: [100, 1000, 4000],
  measure: warmed(oldCounter),
  most: ONE_WRITE,
  mostRatio: { recordBytes: 1.5 }
}, {
  name: 'feeds of a record',
  sizes: [1, 2],
  measure: manyFeeds,
  mostRatio: { firstGetNs: 1.5, getNs: 1.5, recordBytes: 1.5 }
}]

/** The mean cost of a write with its share of a flush. */
function writeCosts (lone: LoneShard, writes: number, write: (i: number) => void) {
  let i = 0
  const allMs = withSteps(() => {
    for (const end = i + WRITES_PER_FLUSH; i < end; i++) write(i)
    lone.shard.flush()
    return i >= writes
  })
  return { writeUs: allMs * 1000 / writes, deltaBytes: lone.lastDeltaBytes }
}

/** The set grows to its size. Then its elements are added again. */
function largeSet (size: number, scale: number): Costs {
  const [lone, random] = [new LoneShard(), seededRandom(1)]
  const add = (i: number): void =>
    lone.operate('k', [{ kind: 'add', field: 's', element: keyOf(i) }])
  const grown = writeCosts(lone, size, add)
  const costs = writeCosts(lone, WRITES / scale, () => add(Math.floor(random() * size)))
  assert.equal((lone.shard.get('k')?.['s'] as unknown[] | undefined)?.length, size)
  return { ...costs, newElementUs: grown.writeUs }
}

/** Each later batch has known elements of as many earlier ones as it can. */
function batchedSet (size: number, scale: number): Costs {
  const [lone, { maxClaimsPerEntry: most }] = [new LoneShard(), limits]
  const add = (elementAt: (i: number) => number): void => {
    lone.operate(
      'k',
      listOf(most, i => ({ kind: 'add', field: 's', element: keyOf(elementAt(i)) }))
    )
    lone.shard.flush()
  }
  for (let from = 0; from < size; from += most) add(i => from + i)
  const batches = Math.ceil(100 / scale)
  let batch = 0
  const allMs = withSteps(() => {
    add(i => (batch + i * 131) % size)
    return ++batch === batches
  })
  return { elementUs: allMs * 1000 / (batches * most) }
}

/** The record is written in the largest puts that there are, and then field by field. */
function wideRecord (size: number, scale: number): Costs {
  const [lone, random] = [new LoneShard(), seededRandom(1)]
  const fields = Array.from({ length: size }, (_, i) => [`field${i}`, i] as const)
  for (const some of chunksOf(fields, limits.maxFieldsPerWrite)) {
    lone.put('k', rowOf(Object.fromEntries(some)))
  }
  const puts = listOf(WRITES / scale, i => ({ [`field${Math.floor(random() * size)}`]: i }))
  const costs = writeCosts(lone, puts.length, i => lone.put('k', rowOf(puts[i] ?? {})))
  assert.equal(Object.keys(lone.shard.get('k') ?? {}).length, size)
  return costs
}

function oldCounter (incarnations: number, scale: number): Costs {
  const lone = new LoneShard()
  const increment = [{ kind: 'increment', field: 'n', by: 1 }] as const
  for (let incarnation = 0; incarnation < incarnations; incarnation++) {
    const earlier = new LoneShard(incarnation + 2)
    earlier.operate('k', increment)
    lone.shard.merge(earlier.shard.encode())
    lone.takeOver()
  }
  const costs = writeCosts(lone, WRITES / scale, () => lone.operate('k', increment))
  assert.equal(lone.shard.get('k')?.['n'], incarnations + WRITES / scale)
  return { ...costs, recordBytes: lone.shard.encode().length }
}

/** A record has twelve fields, however many feeds share them. Only its first get decodes it. */
function manyFeeds (feeds: number, scale: number): Costs {
  const keys = Array.from({ length: 100_000 / scale }, (_, i) => keyOf(i))
  const before = heapBytes()
  const lone = new LoneShard()
  keys.forEach((key, i) => {
    const fields = Array.from({ length: 12 }, (_, f) => [`field${f}`, `value ${i} ${f}`] as const)
    for (const some of chunksOf(fields, 12 / feeds)) lone.put(key, rowOf(Object.fromEntries(some)))
  })
  lone.shard.flush()
  const recordBytes = (heapBytes() - before) / keys.length
  const passesNs = Array.from({ length: 15 }, () =>
    pause(() => {
      for (const key of keys) assert(lone.shard.get(key))
    }) * 1e6 / keys.length)
  return { firstGetNs: passesNs[0] as number, getNs: median(passesNs), recordBytes }
}
