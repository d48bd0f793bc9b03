/** A split beside other work, which makes its timers late. */
import test from 'ava'
import { intervals } from '../../../engine/timing.js'
import { ParentSweep } from '../../../storage/splitting/parent-sweep.js'
import { CACHE } from '../../support/cluster.js'
import { keysOf } from '../zones/zoned-cluster.js'
import { FIRST, splitCluster } from './split-cluster.js'

const { splitRestMs, splitYieldFactor, maxSplitYieldMs } = intervals
/** Enough for several steps. */
const KEYS = keysOf(1000)

for (
  const [loop, lateMs, rests] of [
    ['an idle', 1, [splitRestMs]],
    ['a busy', 3, [splitRestMs, 2 * splitYieldFactor]],
    ['an overloaded', 500, [splitRestMs, maxSplitYieldMs]]
  ] as const
) {
  test(`on ${loop} event loop a split rests ${rests.join(' + ')} ms a step (SPEC R61)`, async t => {
    const { cluster, cache } = await splitCluster(t, ['a'], { replicas: 1 })
    await cluster.time.wait(cache.putMany(KEYS.map(key => [key, { n: 1 }] as const)))
    const replica = cluster.insides.get('a')?.replicas.get(CACHE)
    if (replica === undefined) throw new Error('no node runs')
    replica.splits.split(2 * FIRST)
    replica.splits.close()

    const { clock, timers } = cluster.time.ports('sweep')
    const asked: number[] = []
    const after = (ms: number, then: () => void) => {
      asked.push(ms)
      return timers.after(ms + lateMs, then)
    }
    const ports = { clock, timers: { ...timers, after } }
    const { shards } = replica.replicator
    const ended = new Promise(resolve => new ParentSweep(shards, ports, resolve).start())
    t.is(await cluster.time.wait(ended), undefined)
    t.true(asked.length > rests.length)
    t.deepEqual(asked, asked.map((_, i) => rests[i % rests.length]))
    t.is(shards.lineage.parents.size, 0)
    t.is((await cluster.scan(cluster.cache('a'))).size, KEYS.length)
  })
}
