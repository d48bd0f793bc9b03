/** Random histories on two replicas: `a` has memory for nothing, and `b` for all (SPEC S24). */
import test from 'ava'
import type { Cache } from '../../../node/cache/cache.js'
import { CACHE } from '../../support/cluster.js'
import { ColdCluster, keyAt } from '../spilling/cold-cluster.js'
import { SimRandom } from '../../../verification/sim/random.js'
import { limitsWith } from '../../../engine/limits.js'
import { pickSeed } from '../../support/ports.js'
import { pause } from '../../../engine/async/timers.js'

const RECORDS = 300
const CALLS = 400
const limits = limitsWith({
  minGuestBytes: 32 * 1024,
  maxBlockBytes: 1024,
  maxExcerptItems: 40,
  maxColdDeltas: 12,
  maxCompactAheadBytes: 2048
})

function callOf (cache: Cache, random: SimRandom, n: number): Promise<unknown> {
  const key = keyAt(random.int(0, random.pick([15, RECORDS + 20])))
  return random.pick([
    () => cache.put(key, { [random.pick(['n', 'm'])]: n }),
    () => cache.put(key, { [random.pick(['n', 'm'])]: n }, { at: 1000 + n }),
    () => cache.put(key, { sale: n }, { ttlMs: random.int(100, 3000) }),
    () => cache.replace(key, { m: n }),
    () => cache.delete(key),
    () => cache.unset(key, [random.pick(['n', 'sold'])]),
    () => cache.increment(key, 'sold'),
    () => cache.addToSet(key, 'tags', [random.pick(['x', 'y'])]),
    () => cache.removeFromSet(key, 'tags', [random.pick(['x', 'y'])])
  ])()
}

test('a replica that works from its blocks has what a resident one has (SPEC S24)', async t => {
  const timing = { tombstoneMinAgeMs: 500, collectIntervalMs: 500 }
  const seed = pickSeed()
  const cluster = new ColdCluster(t, { seed, limits, timing, replicas: 2 })
  const { time } = cluster
  const random = new SimRandom(seed)
  await cluster.up('a')
  await cluster.load(RECORDS)
  await cluster.up('b', 1e9)
  let compactions = 0
  cluster.beforeRead = () => pause(time.ports('disk').timers, random.int(0, 3))
  cluster.onBlocks = node =>
    compactions += Number(node === 'a' && cluster.nodes.has('a') && cluster.residency().cold === 1)
  for (let n = 0; n < CALLS; n++) {
    await time.wait(callOf(cluster.cache(random.pick(['a', 'b'])), random, n))
    await time.advance(random.pick([0, 10, 100]))
    if (n % 100 !== 50) continue
    await cluster.close('a')
    await cluster.up('a')
  }
  await time.advance(4000)
  await cluster.untilSettled()
  const all = await cluster.scan(cluster.cache('b'), 'b')
  t.deepEqual(await cluster.scan(cluster.cache('a'), 'a'), all)
  t.true(compactions > 0)
  const { records = 0, residency } = cluster.node('a').status().caches[CACHE] ?? {}
  t.true(residency?.areCountsExact === true ? records === all.size : records >= all.size)
  await cluster.close('b')
  cluster.disks.delete('b')
  t.deepEqual(await cluster.scan(await cluster.up('c', 1e9), 'c'), all)
})
