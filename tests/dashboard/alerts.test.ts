/** What the dashboard makes of whole clusters with fewer replicas than nodes, in virtual time. */
import test, { type ExecutionContext } from 'ava'
import { type LiveCache, History } from '../../dashboard/stats/collectors.js'
import { EventLog } from '../../dashboard/stats/event-log.js'
import { missingNodesAlert } from '../../dashboard/stats/alerts.js'
import { Monitor } from '../../dashboard/stats/monitor.js'
import type { Overview } from '../../dashboard/stats/cluster-view.js'
import { pause } from '../../engine/async/timers.js'
import { Topology } from '../../engine/topology/topology.js'
import { limits, limitsWith } from '../../index.js'
import type { LocalNode } from '../../node/lifecycle/local-node.js'
import { ColdCluster } from '../storage/spilling/cold-cluster.js'
import { CACHE, Cluster, type ClusterOptions } from '../support/cluster.js'

function watch (cluster: Cluster, name = 'a') {
  const { clock } = cluster.time.ports('viewer')
  const log = new EventLog(clock, limits)
  const parts = { clock, limits, readsLag: true, log, recent: new History(1000, 1) }
  const monitor = new Monitor(cluster.node(name) as LocalNode, parts)
  /** Every title that was shown, to find those that were wrong for a moment. */
  const shown = new Set<string>()
  const view = (): Overview => {
    const overview = monitor.overview()
    for (const { title } of overview.alerts) shown.add(title)
    return overview
  }
  const after = async (ms: number): Promise<Overview> => {
    for (let at = 0; at < ms; at += 500) {
      view()
      await cluster.time.advance(500)
    }
    return view()
  }
  const events = (): string[] => log.all.map(it => it.text).reverse()
  return { monitor, shown, view, after, events }
}

async function threeNodes (t: ExecutionContext, options: ClusterOptions = {}) {
  const cluster = new Cluster(t, options)
  await cluster.start('a', 'b', 'c')
  await cluster.untilSettled()
  const client = await cluster.connect('client')
  const records = Array.from({ length: 200 }, (_, n) => [`k${n}`, { n }] as const)
  await cluster.time.wait(client.cache(CACHE).putMany(records))
  const viewer = watch(cluster)
  t.like(await viewer.after(3000), { alerts: [undefined], isPartial: false })
  return { cluster, client, ...viewer }
}

test('a killed node is down for more than a minute, and is replaced (SPEC W7)', async t => {
  const { cluster, after, events, shown } = await threeNodes(t)
  cluster.kill('b')
  const { alerts, absent, caches } = await after(70_000)
  t.like(alerts, [{ title: 'Node b is down', severity: 'warning' }, undefined])
  t.regex(String(alerts[0]?.details), /has all its replicas.* only b has accepted.* on its disk/)
  t.notRegex(JSON.stringify(alerts), /forget/)
  t.like(absent, [{ name: 'b', state: 'down' }])
  t.like(caches, [{ state: 'ok', totals: { records: 200, isPartial: false } }])
  t.deepEqual([...shown].filter(title => !title.startsWith('Node b ')), [])
  // A node that starts later learns of it from the others.
  await cluster.start('d')
  t.like((await watch(cluster, 'd').after(10_000)).alerts, [{ title: 'Node b is down' }, undefined])
  await cluster.start('b')
  t.deepEqual((await after(10_000)).alerts, [])
  t.deepEqual(events().filter(text => text.startsWith('Node b')), ['Node b went down',
    'Node b is back'])
})

test('data is at risk while too few nodes are left to restore its replicas (SPEC W7)', async t => {
  const { cluster, after } = await threeNodes(t)
  await cluster.close('c')
  t.like(await after(5000), { alerts: [undefined], absent: [{ name: 'c', state: 'stopped' }] })
  cluster.kill('b')
  const { alerts } = await after(10_000)
  t.like(alerts, [{ title: 'Node b is down' }, undefined])
  t.regex(String(alerts[0]?.details), /8 of 8 .* at risk if another node fails.* Too few nodes/)
})

test('two killed nodes are one alert, and a loss follows only from forget (SPEC W7)', async t => {
  const { cluster, after } = await threeNodes(t)
  for (const name of ['b', 'c']) cluster.kill(name)
  const { alerts, caches } = await after(15_000)
  t.like(alerts, [{
    severity: 'critical',
    title: 'Nodes b and c are down, or cut off from this node'
  }, undefined])
  t.regex(String(alerts[0]?.details), /no reachable replica.* still on the disks of b and c/)
  t.regex(String(alerts[0]?.details), /fewer than 2 replicas.* New writes have only 1 copy/)
  t.regex(String(alerts[0]?.lastResort), /^The cluster waits .* Only if a disk is gone for good/)
  t.like(caches, [{ state: 'partly-unavailable', totals: { isPartial: true } }])
  for (const name of ['b', 'c']) await cluster.forget(name)
  t.deepEqual((await after(15_000)).alerts.map(it => it.rule), ['MillpondDataLost',
    'MillpondTooFewNodes'])
})

test('nodes that start without their disks are told to get them back (SPEC W7)', async t => {
  const { cluster, after } = await threeNodes(t)
  for (const name of ['b', 'c']) {
    cluster.kill(name)
    cluster.disks.delete(name)
  }
  await Promise.all(['b', 'c'].map(name => cluster.startNode(name)))
  const { alerts, nodes } = await after(15_000)
  t.like(alerts, [{
    severity: 'critical',
    title: 'Nodes b and c started without their data of prices',
    action: 'Restart nodes b and c with the cache prices, on their previous data directories.'
  }, undefined])
  t.regex(String(alerts[0]?.lastResort), /Only if .* `millpond forget <node>`: .* is then lost/)
  t.regex(String(nodes[1]?.status.value?.[CACHE]?.waitsFor), /Only if .* is then lost/)
})

test('a full disk on another node puts the data of a killed one at risk (SPEC W7)', async t => {
  const cluster = new ColdCluster(t, { replicas: 2, expect: ['store-commit-failed'] })
  await cluster.start('a', 'b', 'c')
  await cluster.untilSettled()
  const { after } = watch(cluster)
  cluster.kill('b')
  await after(15_000)
  cluster.isFull = true
  void cluster.cache('a').put('k', { n: 1 }).catch(() => {})
  const [alert] = (await after(5000)).alerts.filter(({ rule }) => rule === 'MillpondNodeAway')
  t.regex(String(alert?.details), /latest writes to prices are at risk.* cannot write/)
  cluster.isFull = false
  await after(5000)
})

test('a node that was replaced is not blamed when NATS returns (SPEC W7)', async t => {
  const { cluster, after, view } = await threeNodes(t)
  cluster.kill('b')
  await after(15_000)
  for (const name of ['a', 'c']) cluster.network.disconnect(name)
  await after(10_000)
  cluster.commitMs = 1000
  for (const name of ['a', 'c']) cluster.network.reconnect(name)
  const said = new Set<string>()
  for (let step = 0; step < 2000; step++) {
    const alert = view().alerts.find(({ title }) => title === 'Node b is down')
    if (alert !== undefined) said.add([alert.severity, ...alert.details, alert.lastResort].join())
    await cluster.time.advance(5)
  }
  t.true(said.size > 0)
  // On a real network, all placement groups are out of sync for a moment.
  const overview = view()
  const syncing = { state: 'partly-unavailable', unavailable: 8 } as const
  const caches = overview.caches.map(cache => ({ ...cache, ...syncing }))
  const { severity, details, lastResort } = missingNodesAlert(
    { ...overview, caches },
    overview.absent
  )
  said.add([severity, ...details, lastResort].join())
  for (const text of said) {
    t.regex(text, /^warning,\w/)
    t.notRegex(text, /forget|no reachable replica|fewer than/)
  }
})

test('nodes that a deploy has replaced under new names are not missed (SPEC W7)', async t => {
  const cluster = new Cluster(t)
  await cluster.start('a1', 'b1')
  for (const name of ['a', 'b']) {
    await cluster.start(`${name}2`)
    await cluster.untilSettled()
    await cluster.close(`${name}1`)
    await cluster.time.advance(3000)
  }
  await cluster.close('b2')
  t.like((await watch(cluster, 'a2').after(10_000)).alerts, [
    { title: 'Node b2 was stopped', action: 'Start node b2 again.' },
    undefined
  ])
})

test('the data of nodes without a disk is not said to be on one (SPEC W7)', async t => {
  const { cluster, after } = await threeNodes(t, { inMemory: true })
  for (const name of ['b', 'c']) cluster.kill(name)
  const [alert] = (await after(10_000)).alerts
  t.regex(String(alert?.details), /in the memory of b and c only/)
  t.is(alert?.lastResort, undefined)
})

test('a node without NATS blames nobody, and keeps earlier events (SPEC W5, W7)', async t => {
  const { cluster, after, events, shown } = await threeNodes(t)
  cluster.kill('b')
  await after(10_000)
  shown.clear()
  cluster.network.disconnect('a')
  const { absent, caches } = await after(20_000)
  t.like(absent, [{ name: 'b', state: 'unknown' }, { name: 'c', state: 'unknown' }])
  t.like(caches, [{ state: 'unknown', totals: undefined }])
  t.deepEqual([...shown], ['This node has no connection to NATS'])
  cluster.network.reconnect('a')
  t.like((await after(15_000)).alerts, [{ title: 'Node b is down' }, undefined])
  t.deepEqual(events().filter(text => /^Node|NATS/.test(text)), ['Node b went down',
    'This node lost its connection to NATS', 'This node is connected to NATS again'])
})

test('a drain counts down to its end, and one that cannot end says so (SPEC W7)', async t => {
  const { cluster, client, after, events, shown } = await threeNodes(t)
  cluster.commitMs = 1500
  await cluster.time.wait(client.place('c', { isDrained: true }))
  const draining = await after(500)
  t.like(draining.nodes[2], { state: 'draining' })
  t.like(draining.operations[0], { title: 'Drain of node c', state: 'running' })
  t.regex(String(draining.operations[0]?.progress), /^\d placement groups? left$/)
  const drained = await after(20_000)
  t.like(drained.nodes[2], { state: 'drained', groups: 0 })
  t.like(drained.operations, [{ state: 'done', share: 1 }, undefined])
  t.deepEqual([events().slice(1), [...shown]], [['Node c began to drain', 'Node c is drained'], []])
  await cluster.time.wait(client.place('b', { isDrained: true }))
  const { alerts, operations } = await after(20_000)
  t.regex(String(alerts[0]?.title), /^The drain of node [bc] cannot finish$/)
  t.true(operations.some(({ state }) => state === 'stuck'))
})

test('a split has its progress and its end, also with no viewer there (SPEC W7)', async t => {
  const { cluster, client, after, monitor, events } = await threeNodes(t)
  cluster.commitMs = 1000
  await cluster.time.wait(client.split(CACHE, 32))
  const shares: number[] = []
  for (let step = 0; step < 8; step++) shares.push(Number((await after(500)).operations[0]?.share))
  t.true(shares.some(share => share > 0 && share < 1), shares.join())
  t.like((await after(20_000)).operations, [
    { title: 'Split of prices into 32 shards', state: 'done' }
  ])
  await cluster.time.wait(client.merge(CACHE, 16, { timeoutMs: 60_000 }))
  for (let second = 0; second < 90; second++) {
    monitor.update()
    await cluster.time.advance(1000)
  }
  t.deepEqual(
    events().slice(1),
    ['split of prices into 32', 'merge of prices into 16']
      .flatMap(what => [`The ${what} shards began`, `The ${what} shards finished`])
  )
  t.deepEqual(monitor.overview().operations, [])
})

test('a split that a node has no memory for is stuck (SPEC W7)', async t => {
  const cluster = new Cluster(t, {
    shards: 4,
    groups: 4,
    limits: { ...limits, minSplitRoomBytes: 1 }
  })
  await Promise.all([cluster.start('a', 'c'),
    cluster.startNode('b', { memoryBudgetBytes: 20_000 })])
  await cluster.untilSettled()
  const records = Array.from(
    { length: 200 },
    (_, n) => [`k${n}`, { text: 'x'.repeat(1000) }] as const
  )
  await cluster.time.wait(cluster.cache('a').putMany(records))
  const { after } = watch(cluster)
  await after(3000)
  // A client would be refused. This is how it comes to a node that was away meanwhile.
  cluster.insides.get('a')?.replicas.get(CACHE)?.splits.split(8)
  const { alerts, operations } = await after(15_000)
  t.like(alerts, [{ title: 'The split or merge of prices is stuck on node b' }, undefined])
  t.regex(String(alerts[0]?.action), /--memory-mib/)
  t.like(operations, [{ state: 'stuck' }])
})

test('a full disk and memory pressure of another node are alerts and events (SPEC W7)', async t => {
  const cluster = new ColdCluster(t, {
    shards: 200,
    groups: 8,
    replicas: 2,
    limits: limitsWith({ minPressureBytes: 2000 }),
    expect: ['store-commit-failed']
  })
  await Promise.all([cluster.start('a', 'c'),
    cluster.startNode('b', { memoryBudgetBytes: 20_000 })])
  await cluster.untilSettled()
  const { after, events, shown } = watch(cluster)
  const write = (text: string) =>
    cluster.cache('b').putMany(Array.from({ length: 300 }, (_, n) => [`k${n}`, { text }]), {
      ack: 'buffered'
    }).catch(() => {})
  cluster.commitMs = 900
  void write('x'.repeat(1000))
  await after(5000)
  t.deepEqual([...shown], ['Node b is short of memory'])
  cluster.commitMs = 0
  t.deepEqual((await after(20_000)).alerts, [])
  cluster.isFull = true
  void write('y')
  t.true((await after(3000)).alerts.every(({ rule }) => rule === 'MillpondStoreFailing'))
  t.true(shown.has('Node b cannot write to its disk'))
  cluster.isFull = false
  t.deepEqual((await after(25_000)).alerts, [])
  const ofB = events().filter(text => text.startsWith('Node b'))
  t.deepEqual(ofB.slice(0, 2), ['Node b is short of memory', 'Node b has enough memory again'])
  t.true(ofB.includes('Node b can write to its disk again'))
})

test('a node has the heat of all 30,000 shards, and names the hottest key (SPEC W6)', async t => {
  const shape = { shards: 30_000, groups: 8 }
  const cluster = new Cluster(t, shape)
  await cluster.start('a', 'b', 'c')
  await cluster.untilSettled()
  const [topology, cache] = [new Topology(shape), await cluster.client('client')]
  const keys = Array.from({ length: 100 }, (_, n) => `k${n}`)
  const hot = keys.find(key => !cluster.replicas(topology.groupOfKey(key)).includes('a')) as string
  await cluster.time.wait(cache.putMany(keys.map(key => [key, { n: 0 }])))
  const { monitor } = watch(cluster)
  const read = () => monitor.heatOf(CACHE, monitor.caches.get(CACHE) as LiveCache)
  t.is(read(), read(), 'viewers share it')
  t.false((await cluster.time.wait(read())).hasRates)
  for (let n = 0; n < 100; n++) {
    void cache.put(hot, { n })
    await cluster.time.advance(25)
  }
  const { bytes: { buffer }, keys: hottest, unanswered } = await cluster.time.wait(read())
  const shard = topology.shardOf(hot)
  t.like(hottest, [{ key: hot, shard }, undefined])
  t.true(Math.abs(Number(hottest[0]?.writesPerSecond) - 40) < 4, JSON.stringify(hottest))
  const [records, rates] = [0, 1].map(at => new Uint32Array(buffer, at * 120_000, 30_000))
  t.is(records?.reduce((sum, count) => sum + count), 100)
  t.true(Math.abs(Number(rates?.[shard]) - 400) < 40)
  t.true(new Uint16Array(buffer, 240_000).every(place => place % 4 !== 0))
  t.deepEqual(unanswered, [])
})

test('cold shards count in the totals and the map, and stay cold (SPEC W6)', async t => {
  const cluster = new ColdCluster(t, { shards: 16, groups: 8, replicas: 2 })
  await Promise.all(['a', 'b', 'c'].map(name => cluster.up(name)))
  await cluster.untilSettled()
  await cluster.load(200)
  await cluster.time.advance(1000)
  await cluster.cool()
  const { monitor, after } = watch(cluster)
  const map = monitor.heatOf(CACHE, monitor.caches.get(CACHE) as LiveCache)
  const { bytes: { buffer } } = await cluster.time.wait(map)
  t.is(new Uint32Array(buffer, 0, 16).reduce((sum, count) => sum + count), 200)
  t.like((await after(1000)).caches, [{ totals: { records: 200 } }])
  t.false(cluster.reads.includes('block'))
})

test('a group that has never committed is listed, also on an empty cache (SPEC W6)', async t => {
  const { cluster, client, after } = await threeNodes(t)
  await cluster.startNode('d', { caches: { empty: { shards: 2, replicas: 1 } } })
  await after(3000)
  const ending = new AbortController()
  const reads = [CACHE, 'empty'].map(name =>
    client.cache(name).consume({ group: 'new', signal: ending.signal }).next()
  )
  const { caches } = await after(6000)
  t.like(caches.map(it => it.consumers?.value?.groups), [
    [{ name: 'new', lag: { keys: 0 }, members: [{ isAway: false }] }],
    [{ name: 'new', lag: { keys: 200 }, members: [{ isAway: false }] }]
  ])
  ending.abort()
  await cluster.time.wait(Promise.all(reads))
})

test('the time to catch up is steady and true for a steady consumer (SPEC C27)', async t => {
  const { cluster, client, after } = await threeNodes(t)
  const cache = client.cache(CACHE)
  await cluster.time.wait(cache.putMany(Array.from({ length: 3000 }, (_, n) => [`k${n}`, { n }])))
  const ending = new AbortController()
  const consume = async (): Promise<void> => {
    // 100 changes every 5 s, so that most pairs of polls show no progress at all.
    for await (
      const batch of cache.consume({ group: 'g', batchSize: 100, signal: ending.signal })
    ) {
      await pause(cluster.time.ports('program').timers, batch.changes.length * 50)
      await batch.commit()
    }
  }
  const consumed = consume()
  await after(30_000)
  for (let step = 0; step < 20; step++) {
    const [group] = (await after(2000)).caches[0]?.consumers?.value?.groups ?? []
    const ratio = Number(group?.catchUpMs) / (Number(group?.lag.keys) * 50)
    t.true(ratio > 0.85 && ratio < 1.15, `${ratio} of the real time`)
  }
  ending.abort()
  await cluster.time.wait(consumed)
})
