/** The figures of running nodes, as a viewer gets them. */
import { setImmediate as turn } from 'node:timers/promises'
import test from 'ava'
import type { RatePoint } from '../../dashboard/figures/rate-history.js'
import { SHARD_STATES, ShardHeat, type HeatSample } from '../../dashboard/figures/shard-heat.js'
import { Topology } from '../../engine/topology/topology.js'
import { connect, limits, limitsWith, type MillpondNode } from '../../index.js'
import type { LocalNode } from '../../node/life/local-node.js'
import type { CacheReplica } from '../../node/replica/cache-replica.js'
import { systemPorts } from '../../node/system-ports.js'
import { waitFor } from '../../testing/wait-for.js'
import { temporaryFolder } from '../storage/stores/temporary-folder.js'
import { served, TOKEN } from './served.js'

const replicaOf = (node: MillpondNode) =>
  (node as LocalNode).inside.replicas.get('c') as CacheReplica

function decoded ({ bytes: { buffer, length: size } }: Pick<HeatSample, 'bytes'>) {
  const places = [...new Uint16Array(buffer, size / 8 * 6)]
  return {
    records: [...new Uint32Array(buffer, 0, size / 8)],
    heat: [...new Uint16Array(buffer, size / 2, size / 8)],
    states: places.map(place => SHARD_STATES[place % 4]),
    groups: places.map(place => place >> 2)
  }
}

test('a node that is lost is shown as gone until it is back (SPEC W7)', async t => {
  const { viewer, open, network } = await served(
    t,
    {},
    { caches: { c: { shards: 4, replicas: 2 } } }
  )
  const alone = await viewer.overviewWhen('all looks', it => !it.isPartial)
  t.like(alone.troubles, [{ alert: 'MillpondTooFewNodes' }])
  await open('b', { zone: 'west' })
  const well = await viewer.overviewWhen(
    'no trouble',
    it => !it.isPartial && it.troubles.length === 0
  )
  t.like(well.nodes, [{ name: 'a' }, { name: 'b', zone: 'west', phases: { c: { ready: 4 } } }])
  t.deepEqual(well.caches[0]?.spread, {
    summary: '2 zones',
    warnings: ['a has no zone, and counts as in another one than the others']
  })
  t.deepEqual((await viewer.get<unknown[]>('placement', { cache: 'c' }))[0], [['a', 'ready'], ['b',
    'ready']])
  network.disconnect('b')
  const lost = await viewer.overviewWhen('b to be gone', it => it.gone.length > 0)
  t.deepEqual([lost.gone, lost.nodes.map(it => it.name)], [['b'], ['a']])
  t.true(lost.troubles.some(({ text }) => text === 'node b is not heard any more'))
  network.reconnect('b')
  await viewer.overviewWhen('b to be back', it => it.gone.length === 0 && it.nodes.length === 2)
})

test('missing copies and losses are told of caches that only others run (SPEC W7)', async t => {
  const { viewer, open, network } = await served(
    t,
    {},
    { caches: { c: { shards: 1, replicas: 1 } } }
  )
  const other = await open('b', { caches: { c: { shards: 1, replicas: 1 }, d: { replicas: 2 } } })
  const replica = (other as LocalNode).inside.replicas.get('d') as CacheReplica
  const status = replica.status.bind(replica)
  replica.status = function* () {
    return { ...yield* status(), lostGroups: [0] }
  }
  const { troubles } = await viewer.overviewWhen(
    'a loss, and no trouble of the start',
    it => it.losses.length > 0 && it.otherCaches[0]?.short === 64 && it.troubles.length <= 2
  )
  t.deepEqual(troubles.map(it => it.text), [
    'node b goes on without a store that had data of d',
    '64 of 64 placement groups of d have fewer than 2 ready copies'
  ])
  network.disconnect('b')
  const lost = await viewer.overviewWhen('b to be gone', it => it.gone.length > 0)
  t.true(lost.troubles.some(it => it.text === '64 of 64 placement groups of d have no ready node'))
})

test('the history counts the writes of clients while there is no viewer (SPEC W5)', async t => {
  const { node, network, viewer } = await served(t)
  const client = await connect({ cluster: 'test' }, { network })
  t.teardown(() => client.close())
  await client.cache('c').putMany([['a', { n: 1 }], ['b', { n: 1 }]])
  await client.cache('c').increment('a', 'count')
  t.is(replicaOf(node).replicator.writes.taken, 3)
  await waitFor(async () => {
    const { points } = await viewer.get<{ points: RatePoint[] }>('history')
    return points.some(it => it.writes > 0) && points.some(it => it.writeAnswer[2] !== null)
  }, 'a point with these writes')
  t.is(replicaOf(node).onChange, undefined)
})

test('a group has its lag, members and tombstones; a preview moves nothing (SPEC W3)', async t => {
  const { cache, admin } = await served(t, { adminToken: TOKEN })
  await cache.put('gone', { n: 0 })
  await cache.resetGroup('g', 'earliest')
  await cache.putMany([['a', { n: 1 }], ['b', { n: 2 }]])
  await cache.delete('gone')
  const { caches } = await admin.overviewWhen('all looks', it => !it.isPartial)
  const lag = { keys: 3, deletes: 1 }
  t.like(caches[0]?.consumers?.value?.groups, [{ name: 'g', members: [], lag }])
  t.is((await admin.get<number[][]>('lag', { cache: 'c', group: 'g' }))[0]?.[1], 3)
  const wish = { cache: 'c', group: 'g', to: 'latest' }
  t.like(await admin.act({ ...wish, action: 'preview' }), { body: { lag: { keys: 0 } } })
  t.like(await cache.describeGroup('g'), { lag })
  t.like(await admin.act({ ...wish, action: 'reset', group: 'typo' }), { status: 404 })
  t.like(await admin.act({ ...wish, action: 'reset' }), { status: 200 })
  await admin.overviewWhen(
    'no lag',
    it => it.caches[0]?.consumers?.value?.groups[0]?.lag.keys === 0
  )
  const handling = cache.handle({ group: 'g', member: { name: 'm' } }, () => {})
  await admin.overviewWhen(
    'the member',
    it => it.caches[0]?.consumers?.value?.groups[0]?.members?.[0]?.shards === 8
  )
  t.like(await admin.act({ ...wish, action: 'reset' }), { body: { code: 'GROUP_IN_USE' } })
  await handling.drain()
})

test('heat is counted only for viewers, who share a sample of many turns (SPEC W6)', async t => {
  const shape = { shards: 30_000, groups: 4 }
  const { node, cache, viewer } = await served(t, {}, { caches: { c: { ...shape, replicas: 1 } } })
  const clock = { nowMs: 0, wallMs: () => clock.nowMs, monotonicMs: () => clock.nowMs }
  const [replica, topology] = [replicaOf(node), new Topology(shape)]
  const context = { ports: systemPorts, limits: limitsWith({ maxStepsPerTurn: 8 }) }
  const heat = new ShardHeat(replica, clock, context)
  t.is(replica.onChange, undefined)
  const first = heat.sample()
  t.is(await Promise.race([first, turn('a turn')]), 'a turn')
  t.is((await first).spanMs, 0)
  t.is(heat.sample(), first)
  for (let n = 0; n < 6; n++) await cache.put('k', { n })
  clock.nowMs = 2000
  const [shard, sample] = [topology.shardOf('k'), decoded(await heat.sample())]
  t.deepEqual(Object.values(sample).map(all => all[shard]), [1, 3, 'resident',
    topology.groupOf(shard)])
  t.is(sample.states.filter(state => state === 'empty').length, 29_999)
  clock.nowMs = 60_000
  heat.rest()
  t.is(replica.onChange, undefined)
  t.is((await (await viewer.raw('heat', { cache: 'c' })).arrayBuffer()).byteLength, 240_000)
})

test('cold shards have their records in the map, and stay cold (SPEC W6)', async t => {
  const { node, cache } = await served(
    t,
    {},
    {
      dataDir: temporaryFolder(t),
      memoryBudgetBytes: 2 ** 20,
      caches: { c: { shards: 600, replicas: 1 } }
    }
  )
  for (let i = 0; i < 1200; i++) {
    await cache.put(`k${i}`, { n: i }, { ack: 'buffered', timeoutMs: 60_000 })
  }
  const residency = () => node.status().caches['c']?.residency
  await waitFor(() => Number(residency()?.cold) > 100, 'cold shards')
  const clock = { nowMs: 0, wallMs: () => clock.nowMs, monotonicMs: () => clock.nowMs += 1000 }
  const heat = new ShardHeat(replicaOf(node), clock, { ports: systemPorts, limits })
  const misses = residency()?.misses
  for (const sample of [await heat.sample(), await heat.sample()]) {
    const { records, states } = decoded(sample)
    t.is(records.reduce((sum, count) => sum + count), 1200)
    t.true(states.filter(state => state === 'cold').length > 100)
  }
  t.is(residency()?.misses, misses)
})
