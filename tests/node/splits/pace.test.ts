/** A split beside other work: timers that are late, and deltas of a peer that is ahead. */
import test, { type ExecutionContext } from 'ava'
import { pause } from '../../../engine/async/timers.js'
import { limits } from '../../../engine/limits.js'
import type { MergeResult } from '../../../engine/merge.js'
import { intervals } from '../../../engine/timing.js'
import { timeSlicerOf } from '../../../engine/time-slices.js'
import { ParentSweep, SPLIT_YIELD_FACTOR,
  MAX_SPLIT_YIELD_MS } from '../../../storage/split-sweep.js'
import { CACHE, Cluster } from '../../support/cluster.js'
import { keysOf } from '../zones/zoned-cluster.js'
import { FIRST, splitCluster } from './split-cluster.js'

const { splitPauseMs } = intervals
/** Enough for several steps. */
const KEYS = keysOf(1000)

for (
  const [loop, lateMs, rests] of [
    ['an idle', 1, [splitPauseMs]],
    ['a busy', 3, [splitPauseMs, 2 * SPLIT_YIELD_FACTOR]],
    ['an overloaded', 500, [splitPauseMs, MAX_SPLIT_YIELD_MS]]
  ] as const
) {
  test(`on ${loop} event loop a split pauses ${rests.join(' + ')} ms (SPEC R61)`, async t => {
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

/** Node a has its child shards and b has none. `write` makes three deltas of one key at a. */
async function behindAPeer (t: ExecutionContext, how: 'split' | 'merge') {
  const shape = { shards: 1, groups: 1, limits: { ...limits, maxBlockBytes: 4096 } }
  const cluster = new Cluster(t, shape)
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  const client = await cluster.connect('client')
  if (how === 'merge') await cluster.time.wait(client.split(CACHE, 2))
  const [cache, keys] = [cluster.cache('a'), keysOf(3 * limits.maxItemsPerStep)]
  await cluster.time.wait(cache.putMany(keys.map(key => [key, { n: 1 }]), { ack: 'all' }))
  const [ahead, behind] = ['a', 'b'].map(node =>
    cluster.insides.get(node)?.replicas.get(CACHE)?.replicator.shards
  )
  if (ahead === undefined || behind?.cold === undefined) throw new Error('no store')
  Object.defineProperty(behind, 'pressure', { value: new Promise(() => {}) }) // halts the sweep
  await cluster.time.wait(client[how](CACHE, how === 'split' ? 2 : 1))
  await cluster.time.until(() => ahead.lineage.parents.size === 0, 'the heirs at a')

  /** @param before is called with the number of each delta, as it reaches b */
  const write = async (before: (delta: number) => void) => {
    const mergeSoon = behind.mergeSoon.bind(behind)
    const results: Array<Promise<MergeResult>> = []
    behind.mergeSoon = (shard, delta) => {
      before(results.length)
      const result = mergeSoon(shard, delta)
      results.push(Promise.resolve(result))
      return result
    }
    await cluster.time.wait(Promise.all([2, 3, 4].map(n => {
      const put = cache.put(keys[0] as string, { n }, { ack: 'all' })
      ahead.flush()
      return put
    })))
    t.deepEqual((await Promise.all(results)).map(it => it.outcome), ['merged', 'merged', 'merged'])
    t.deepEqual((await cluster.scan(cluster.cache('b'), 'b')).get(keys[0] as string), { n: 4 })
  }
  return { behind, write }
}

for (const how of ['split', 'merge'] as const) {
  test(`in a ${how}, a large child is made in steps for a live delta too (SPEC R61)`, async t => {
    const { behind, write } = await behindAPeer(t, how)
    const step = behind.materializer.step.bind(behind.materializer)
    const stepsBefore: number[] = []
    let steps = 0
    behind.materializer.step = parent => (steps++, step(parent))
    await write(() => stepsBefore.push(steps))
    t.true(steps > 3)
    t.true(stepsBefore.every(some => some <= 1), `steps before each: ${stepsBefore.join()}`)
  })
}

test('no delta overtakes those that wait for a child, once it is made (SPEC R61)', async t => {
  const { behind, write } = await behindAPeer(t, 'split')
  await write(delta => delta === 1 ? behind.materializer.now(0) : undefined)
})

test('a delta does not wait long for a child whose steps have no turn (SPEC R27)', async t => {
  const { behind, write } = await behindAPeer(t, 'split')
  const { ports, ports: { clock, timers } } = (behind.cold ?? t.fail()).context
  Object.assign(timeSlicerOf(ports), {
    isOver: () => behind.materializer.waits.size > 0,
    next: () => pause(timers, 10)
  })
  const fromMs = clock.monotonicMs()
  await write(() => {})
  t.true(clock.monotonicMs() - fromMs >= intervals.maxDeltaWaitForChildMs)
})
