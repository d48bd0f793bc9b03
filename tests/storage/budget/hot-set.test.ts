/** The hit rate of the hot set, beside LRU and the W-TinyLFU of `transitory`. */
import test from 'ava'
import { BoundedCache } from 'transitory'
import { HotSet, MIN_RESIDENCE_MS } from '../../../storage/spilling/memory-budget.js'
import { describeSeed, pickSeed, seededRandom } from '../../support/ports.js'

const [IDS, BYTES, USES] = [10_000, 10_000, 200_000]

function zipf (exponent: number, seed: number): number[] {
  const random = seededRandom(seed)
  const rise = 1 - exponent
  return Array.from(
    { length: USES },
    () => Math.floor((1 + random.uint32() / 2 ** 32 * (IDS ** rise - 1)) ** (1 / rise))
  )
}

/** In percent. */
function hitRates (trace: readonly number[], capacity: number) {
  const hot = new HotSet(IDS, () => {})
  hot.fit(capacity * BYTES)
  const oracle = new BoundedCache<number, true>({ maxSize: capacity })
  const recent = new Set<number>()
  const rates = { ours: 0, lru: 0, oracle: 0 }
  trace.forEach((id, nowMs) => {
    hot.use(id)
    if (hot.has(id)) rates.ours += 100 / USES
    else hot.admit(id, BYTES, nowMs)
    if (oracle.getIfPresent(id) === true) rates.oracle += 100 / USES
    else oracle.set(id, true)
    oracle.cleanUp()
    if (recent.delete(id)) rates.lru += 100 / USES
    if (recent.add(id).size > capacity) recent.delete(recent.values().next().value as number)
  })
  return rates
}

for (const [exponent, capacity] of [[0.7, 1000], [0.99, 1000], [0.99, 100]] as const) {
  test(`Zipf ${exponent}, room for ${capacity}: as LRU, 3 points more with scans (SPEC S18)`, t => {
    const seed = pickSeed()
    t.log(describeSeed(seed))
    const plain = zipf(exponent, seed)
    const scanned = plain.map((id, i) => i % 3 === 0 ? i / 3 % IDS : id)
    for (const [trace, lead] of [[plain, 0], [scanned, 3]] as const) {
      const { ours, lru, oracle } = hitRates(trace, capacity)
      t.log(`${ours.toFixed(1)} %, LRU ${lru.toFixed(1)} %, transitory ${oracle.toFixed(1)} %`)
      t.true(ours >= lru + lead && ours >= oracle - 2)
    }
  })
}

test('a large shard has to outdo all that go for it, once they have had their time', t => {
  const out: number[] = []
  const hot = new HotSet(4, id => out.push(id))
  hot.fit(300)
  for (const id of [0, 1, 2]) {
    hot.use(id, 10 + id)
    hot.admit(id, 100, 0)
  }
  hot.use(3, 20)
  t.false(hot.admit(3, 200, MIN_RESIDENCE_MS))
  hot.use(3, 20)
  t.false(hot.admit(3, 200, MIN_RESIDENCE_MS - 1))
  t.true(hot.admit(3, 200, MIN_RESIDENCE_MS))
  t.deepEqual([out, hot.bytes], [[0, 1], 300])
})
