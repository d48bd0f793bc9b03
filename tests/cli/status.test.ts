/** The status of a cluster as text, where something is wrong that no command could bring about. */
import test from 'ava'
import { askStatus, describeStatus, statusProblems } from '../../cli/commands/status.js'
import type { MillpondClient } from '../../node/client.js'
import type { CacheStatus, NodeStatus } from '../../pubsub/protocol/status.js'
import { ColdCluster } from '../storage/spilling/cold-cluster.js'
import { CACHE as PRICES, startCluster } from '../support/cluster.js'
import { DEFAULT_TIMING, NO_MAINTENANCE } from '../support/statuses.js'

const CACHE: CacheStatus = {
  shards: 4,
  groups: 2,
  replicas: 1,
  records: 7,
  liveEntries: 7,
  deadEntries: 0,
  lag: 3,
  fetchedBytes: 0,
  shardsToFetch: 0,
  transfers: [],
  unstoredBytes: 0,
  held: [{ group: 0, phase: 'ready', owners: ['n1'], sequence: 5, root: 'x' }],
  consumerGroups: [],
  unlistedConsumerGroups: 0,
  unreadable: [],
  unlistedUnreadable: 0,
  lostGroups: [],
  ...NO_MAINTENANCE
}

function text (of: Partial<CacheStatus>, node: Partial<NodeStatus> = {}): string {
  return describeStatus({
    cluster: 'c',
    nodes: [{
      node: 'n1',
      incarnation: 1,
      members: ['n1'],
      timing: DEFAULT_TIMING,
      caches: { offers: { ...CACHE, ...of } },
      consumers: [],
      unlistedConsumers: 0,
      ...node
    }],
    unanswered: []
  })
}

test('shards that wait for an upgrade are named with record and field (SPEC E26)', t => {
  const shown = text({
    unreadable: [{ shard: 3, key: 'a b', field: 'f', code: 9 }, { shard: 1, key: 'k' }],
    unlistedUnreadable: 5
  })
  t.deepEqual(shown.split('\n').slice(-4), [
    'n1 has to be upgraded for shard 3: a newer release wrote field "f" of kind 9 in record "a b"',
    'n1 has to be upgraded for shard 1: a newer release wrote record "k"',
    'n1 has to be upgraded for 5 more shards',
    ''
  ])
  t.notRegex(text({}), /upgraded/)
})

test('a node says what it waits for, and what it went on without (SPEC R22)', t => {
  const shown = text({ waitsFor: 'n1 waits for n2', lostGroups: [3, 7] }).split('\n')
  t.true(shown.includes('n1 is not ready: n1 waits for n2'))
  t.true(shown.includes('n1 went on without nodes that had data of placement groups 3, 7'))
  t.notRegex(text({}), /not ready:|went on/)
})

test('a node that goes by slower ones shows both timings (SPEC R13)', t => {
  const configured = { heartbeatMs: 500, failureTimeoutMs: 3000 }
  const slow = { heartbeatMs: 4000, failureTimeoutMs: 24_000 }
  t.true(
    text({}, { timing: { ...slow, configured } }).split('\n').includes(
      'n1 uses the heartbeat settings of slower nodes: heartbeat 4000 ms, failure timeout 24000 ' +
        'ms (its own are 500 ms and 3000 ms)'
    )
  )
  t.notRegex(text({}), /slower nodes/)
})

test('consumers that are not listed are said to be of all caches (SPEC B1)', t => {
  t.is(
    text({}, { unlistedConsumers: 4 }).split('\n\n').at(-1),
    'consumers that run inside nodes\nand 4 more on n1, of all caches\n'
  )
})

test('replicas are not called identical while a node lacks something (SPEC R24)', t => {
  t.regex(text({}), /replicas are identical/)
  t.regex(text({ waitsFor: 'n1 waits for n2' }), /replicas; 1 of 1 nodes are not ready\n/)
})

test('too few nodes and a loss stand right below the line of the cache', t => {
  t.regex(
    text({ replicas: 2, lostGroups: [1, 3] }),
    /identical\ntoo few nodes: 2 replicas need as many, and 1 answered\ndata may be lost: 2 /
  )
  t.notRegex(text({ replicas: 1 }), /too few nodes|may be lost/)
})

test('a store that fails is a problem of the status until it works again (SPEC I4)', async t => {
  const cluster = new ColdCluster(t, { expect: ['store-commit-failed'] })
  const cache = await cluster.up('a', 2 ** 30)
  const problems = () =>
    statusProblems({ cluster: 'c', nodes: [cluster.node('a').status()], unanswered: [] })
  cluster.isFull = true
  await t.throwsAsync(cluster.time.wait(cache.put('k', { n: 1 })), { code: 'STORE' })
  await cluster.time.until(() => problems().length > 0, 'the failure')
  t.regex(problems().join(), /^a cannot write its store of /)
  cluster.isFull = false
  await cluster.time.until(() => problems().length === 0, 'the recovery')
})

const ask = (client: MillpondClient) =>
  askStatus(client, { cluster: 'test', client: { cluster: 'test' } }, false)

test('totals count each record, write and read once, at fewer replicas than nodes', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'])
  const client = await cluster.connect('client')
  const [cache, { time }] = [client.cache(PRICES), cluster]
  for (let step = 0; step < 70; step++) {
    const keys = Array.from({ length: 5 }, (_, i) => `k${step * 5 + i}`)
    void cache.putMany(keys.map(key => [key, { step }]))
    void cluster.cache('a').getMany(keys.slice(0, 2))
    void cache.get('k0')
    await time.advance(100)
  }
  const status = await time.wait(ask(client))
  const { records, writesPerSecond = 0, readsPerSecond = 0 } = status.totals?.[PRICES] ?? {}
  t.is(records, 350)
  t.is(status.nodes.reduce((sum, it) => sum + Number(it.caches[PRICES]?.records), 0), 700)
  t.true(Math.abs(writesPerSecond - 50) < 4, `${writesPerSecond} writes/s`)
  t.true(Math.abs(readsPerSecond - 30) < 3, `${readsPerSecond} reads/s`)
  t.regex(describeStatus(status), /\ntotal: 350 records, [\d.]+ writes\/s, [\d.]+ reads\/s, /)
})

test('a dead node stays listed, and a cache without nodes is a problem (SPEC I4)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'])
  await cluster.startNode('d', { caches: { lone: { shards: 2, replicas: 1 } } })
  const [client, { time }] = [await cluster.connect('client'), cluster]
  cluster.kill('c')
  await time.advance(65_000)
  const replaced = await time.wait(ask(client))
  t.regex(describeStatus(replaced), /\nc is down: its heartbeats stopped 6\d s ago\n/)
  t.deepEqual(statusProblems(replaced), [])
  await cluster.close('d')
  await time.advance(1000)
  t.deepEqual(statusProblems(await time.wait(ask(client))), ['cache lone is unreachable: start d'])
  t.like(await time.wait(client.forget('d')), [{ cache: 'lone', node: 'd' }, undefined])
  t.like(await time.wait(ask(client)), { departed: [{ node: 'c' }, undefined] })
})

test('a drain and a split show what is left', t => {
  t.regex(text({}, { isDrained: true }), /\nn1 is draining: 1 placement groups left\n/)
  t.regex(text({ held: [] }, { isDrained: true }), /\nn1 is drained/)
  t.regex(text({ history: 's', parentsLeft: 3 }), /\nn1 is splitting shards, with 3 left\n/)
})

test('placement groups without an in-sync replica are a problem (SPEC I4)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'])
  const [client, { time }] = [await cluster.connect('client'), cluster]
  await time.advance(5000)
  for (const name of ['b', 'c']) {
    cluster.kill(name)
    cluster.disks.delete(name)
  }
  await Promise.all(['b', 'c'].map(name => cluster.startNode(name)))
  await time.advance(15_000)
  t.regex(
    statusProblems(await time.wait(ask(client))).join(),
    /^\d of 8 placement groups of prices have no in-sync replica/
  )
})

test('a cache without nodes stays a problem through a rolling restart (SPEC I4)', async t => {
  const cluster = await startCluster(t, ['a', 'b', 'c'])
  await cluster.startNode('d', { caches: { lone: { shards: 2, replicas: 1 } } })
  const [client, { time }] = [await cluster.connect('client'), cluster]
  await time.advance(2000)
  cluster.kill('d')
  await time.advance(60_000)
  const restartAll = async (): Promise<void> => {
    for (const name of ['a', 'b', 'c']) {
      await cluster.close(name)
      await cluster.start(name)
      await cluster.untilSettled()
    }
    await time.advance(2000)
  }
  await restartAll()
  const status = await time.wait(ask(client))
  t.deepEqual(statusProblems(status), ['cache lone is unreachable: start d'])
  t.like(status.departed, [{ node: 'd', state: 'down', hasDisk: true }, undefined])
  t.true(Number(status.departed?.[0]?.agoMs) > 55_000)
  t.like(await time.wait(client.forget('d')), [{ cache: 'lone', node: 'd' }, undefined])
  await restartAll()
  t.deepEqual(statusProblems(await time.wait(ask(client))), [])
})
