/** The keys of one page, found without sorting all keys of a shard. */
import test from 'ava'
import { firstKeys } from '../../../engine/query/key-order.js'
import { describeSeed, pickSeed, seededRandom } from '../../support/ports.js'

test('the first keys after any position are those of the sorted list (SPEC E20)', t => {
  const seed = pickSeed()
  t.log(describeSeed(seed))
  const random = seededRandom(seed)
  const below = (end: number): number => random.uint32() % end
  for (let run = 0; run < 300; run++) {
    const all = new Set(Array.from({ length: below(3000) }, () => `k${below(5000)}`))
    const keys = [...all]
    const after = below(3) === 0 ? null : `k${below(5000)}`
    const [count, every] = [1 + below(400), 1 + below(4)]
    const isWanted = (key: string): boolean => Number(key.slice(1)) % every === 0
    const sorted = keys.filter(key => (after === null || key > after) && isWanted(key)).sort()
    t.deepEqual(firstKeys(keys, after, count, isWanted), sorted.slice(0, count))
  }
})

for (
  const [title, keyOf] of [
    ['written in their order', i => i],
    ['written in the opposite order', i => 20_000 - i],
    ['of hundreds of sources in turn', i => i % 400 * 50 + Math.floor(i / 400)]
  ] as ReadonlyArray<readonly [string, (i: number) => number]>
) {
  test(`a page looks at a small part of many keys ${title} (SPEC B6)`, t => {
    const keys = Array.from({ length: 20_000 }, (_, i) => String(keyOf(i)).padStart(5, '0'))
    for (const after of [null, '10000', '19000']) {
      let looked = 0
      const first = firstKeys(keys, after, 500, () => ++looked > 0)
      t.is(first.length, 500)
      t.true(looked < 1500, `${looked} after ${after}`)
    }
  })
}
