/** The sketch, its probes, and the search for the items that differ. */
import test from 'ava'
import { hashOfText, hexOf } from '../../../engine/base/hash.js'
import { GroupSketch, itemOf, type ItemKind, peel, estimateDifferences, differenceOf, emptySymbols,
  PRIME, type Symbols } from '../../../engine/base/rateless-sketch.js'
import { SimRandom } from '../../../verification/sim/random.js'
import { describeSeed, pickSeed } from '../../support/ports.js'

const SHARDS = Array.from({ length: 3000 }, (_, shard) => shard)
const isItem = (item: number): boolean => item >= 0 && item < 2 * SHARDS.length

/** Shards that have seen as much have one digest, as they do in a cache. */
function sketchOf (seen: readonly number[], sketch = new GroupSketch(SHARDS)): GroupSketch {
  sketch.update((shard: number, kind: ItemKind) =>
    kind === 'cursors' || seen[shard] === 0 ? null : hexOf(hashOfText(String(seen[shard])))
  )
  return sketch
}

function symbolsOf (sketch: GroupSketch, count: number): Symbols {
  const symbols = emptySymbols(count)
  sketch.addTo(symbols)
  return symbols
}

function differing (random: SimRandom, k: number) {
  const ours = SHARDS.map(() => random.int(0, 2))
  const shards = new Set<number>()
  while (shards.size < k) shards.add(random.int(0, SHARDS.length - 1))
  const theirs = ours.map((seen, at) => shards.has(at) ? (seen + random.int(1, 2)) % 3 : seen)
  const items = [...shards].map(shard => itemOf(shard, 'entries')).sort((a, b) => a - b)
  return { ours: sketchOf(ours), theirs: sketchOf(theirs), items }
}

test('symbols tell exactly the shards that differ, or that they are too few (SPEC R32)', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = new SimRandom(seed)
  for (const k of [1, 2, 5, 50, 500]) {
    const { ours, theirs, items } = differing(random, k)
    const at = (count: number) =>
      peel(differenceOf(symbolsOf(theirs, count), symbolsOf(ours, count)), isItem)
        ?.sort((a, b) => a - b)
    for (let count = 1; count < 2 * k; count += Math.ceil(k / 10)) {
      t.deepEqual(at(count) ?? items, items, `${k} shards, ${count} symbols`)
    }
    if (k > 1) t.is(at(k - 1), undefined)
    t.deepEqual(at(2 * k + 400), items)
  }
})

test('changes that would cancel each other in a plain sum are found (SPEC R32)', t => {
  const [ours, theirs] = [[1, 2], [2, 1]].map(first =>
    symbolsOf(sketchOf(SHARDS.map(at => first[at] ?? 0)), 30)
  ) as [Symbols, Symbols]
  t.deepEqual(peel(differenceOf(theirs, ours), isItem)?.sort(), [0, 2])
})

test('a sketch that follows each change is the one that is rebuilt (SPEC R32)', t => {
  const random = new SimRandom(1)
  const seen = SHARDS.map(() => 0)
  const kept = sketchOf(seen)
  for (let change = 1; change <= 2000; change++) {
    const shard = random.int(0, 300)
    seen[shard] = random.int(0, 5)
    kept.mark(shard, 'entries')
    if (change % 100 === 0) sketchOf(seen, kept)
  }
  const fresh = sketchOf(seen)
  t.deepEqual([symbolsOf(kept, 900), kept.probes], [symbolsOf(fresh, 900), fresh.probes])
  t.is(kept.filled, seen.filter(Boolean).length)
  const beyondKept = symbolsOf(kept, 5 * SHARDS.length)
  t.deepEqual(beyondKept.slice(0, 2700), symbolsOf(kept, 900))
})

test('probes tell the number of differences within a half', t => {
  const random = new SimRandom(1)
  for (const k of [5, 50, 500, 2500]) {
    const { ours, theirs } = differing(random, k)
    const estimate = estimateDifferences(theirs.probes, ours.probes, ours.places)
    t.true(Math.abs(estimate - k) <= k / 2, `${estimate} for ${k}`)
  }
})

test('symbols of no sketch tell nothing', t => {
  const random = new SimRandom(1)
  const forged = emptySymbols(2000).map(() => random.int(0, PRIME - 1))
  t.is(peel(forged, item => item >= 0 && item < 2 ** 17), null)
})

test('the symbols and probes of given digests stay as they are: releases compare them', t => {
  const sketch = sketchOf(SHARDS.map(at => at % 3))
  const text = `${symbolsOf(sketch, 500).join()} ${sketch.probes.join()}`
  t.is(hexOf(hashOfText(text)), '398c8ce7c92704fe')
})
