/** Nodes that fetch under limits. Bytes are counted where they arrive; all times are virtual. */
import test, { type ExecutionContext } from 'ava'
import type { NodeConfig } from '../../../index.js'
import { StatusTotals } from '../../../node/observe/metrics.js'
import { CACHE, Cluster, startCluster, type ClusterOptions } from '../../support/cluster.js'
import { slowLink } from '../../support/links/slow-link.js'

const RATE = 200_000
const RECORD_BYTES = 5000
const text = 'x'.repeat(RECORD_BYTES)
const PER_PEER = { repair: { peerBytesPerSecond: RATE } }

/** Writes what takes so many seconds at RATE. */
async function fill (cluster: Cluster, seconds: number, prefix = 'k', at = 'a'): Promise<void> {
  for (let i = 0; i < seconds * RATE / RECORD_BYTES; i++) {
    void cluster.cache(at).put(prefix + i, { text })
  }
  await cluster.flush()
}

async function holding (t: ExecutionContext, names: string[], options: ClusterOptions = {}) {
  const cluster = await startCluster(t, names, { shards: 64, groups: 16, ...options })
  await fill(cluster, 20)
  await cluster.untilSettled()
  return cluster
}

async function join (cluster: Cluster, config: Partial<NodeConfig> = PER_PEER) {
  const link = slowLink(1e9)
  cluster.slowLinks.set('new', link)
  const fromMs = cluster.time.wallMs()
  await cluster.startNode('new', config)
  const status = () => cluster.node('new').status().caches[CACHE]
  const seconds = (): number => (cluster.time.wallMs() - fromMs) / 1000
  const ready = (): number => status()?.held.filter(({ phase }) => phase === 'ready').length ?? 0
  /** @returns the seconds since the start */
  const untilReady = async (each = (): void => {}): Promise<number> => {
    while (cluster.node('new').waitsFor !== undefined && seconds() < 120) {
      each()
      await cluster.time.advance(100)
    }
    return seconds()
  }
  return { link, status, seconds, ready, untilReady }
}

for (const [shards, groups] of [[64, 16], [1, 1]] as const) {
  test(`${shards} shards come at the limit, and nothing times out (SPEC R42)`, async t => {
    const cluster = await holding(t, ['a'], { shards, groups })
    const { link, status, seconds, untilReady } = await join(cluster)
    let mostAheadBytes = 0
    const took = await untilReady(() => {
      mostAheadBytes = Math.max(mostAheadBytes, link.bytes - seconds() * RATE)
    })
    t.log(`${took} s, ${link.bytes} bytes, ${mostAheadBytes} ahead`)
    t.true(took >= 19 && took <= 23)
    t.true(mostAheadBytes <= RATE)
    t.is(status()?.records, 800)
    t.deepEqual(cluster.eventsOf('repair-failed'), [])
    const counts = new Map<string, number>()
    new StatusTotals((name, _, by = 1) => counts.set(name, by)).follow(cluster.node('new').status())
    t.true((counts.get('millpond_repair_wait_seconds_total') ?? 0) >= 18)
    t.is(counts.get('millpond_repair_urgent_bytes_total'), 0)
  })
}

for (const [zone, least, most] of [['east', 19, 23], ['west', 0, 2]] as const) {
  test(`the limit of zones, from the west to a node in the ${zone} (SPEC R42)`, async t => {
    const cluster = new Cluster(t, { replicas: 3 })
    await Promise.all(['a', 'b'].map(name => cluster.startNode(name, { zone: 'west' })))
    await cluster.untilSettled()
    await fill(cluster, 20)
    const { untilReady } = await join(cluster, { zone, repair: { zoneBytesPerSecond: RATE } })
    const took = await untilReady()
    t.true(took >= least && took <= most, `${took} s`)
  })
}

for (const [host, least, most] of [['other', 19, 23], ['same', 0, 2]] as const) {
  test(`a host without a zone is one zone, to a node on the ${host} host (SPEC R42)`, async t => {
    const cluster = new Cluster(t, { replicas: 3 })
    await Promise.all(['a', 'b'].map(name => cluster.startNode(name, { host: 'same' })))
    await cluster.untilSettled()
    await fill(cluster, 20)
    const { untilReady } = await join(cluster, { host, repair: { zoneBytesPerSecond: RATE } })
    const took = await untilReady()
    t.true(took >= least && took <= most, `${took} s`)
  })
}

for (const narrow of ['limit', 'link'] as const) {
  test(`a replica that is slow by its ${narrow} is waited for to the end (SPEC R25)`, async t => {
    const cluster = await startCluster(t, ['new'], { shards: 1, groups: 1 })
    await fill(cluster, 30, 'k', 'new')
    await cluster.close('new')
    if (narrow === 'link') cluster.slowLinks.set('a', slowLink(RATE))
    await cluster.startNode('a', narrow === 'limit' ? PER_PEER : {})
    await cluster.untilSettled()
    await (await join(cluster)).untilReady()
    t.is(cluster.node('a').status().caches[CACHE]?.records, 1200)
    t.deepEqual(cluster.eventsOf('repair-failed'), [])
  })
}

test('a replica that fetches only what it refuses blocks nothing for ever (SPEC R25)', async t => {
  const cluster = await startCluster(t, ['new'], { shards: 8, groups: 4 })
  await fill(cluster, 30, 'k', 'new')
  await cluster.close('new')
  await cluster.startNode('a', PER_PEER)
  await cluster.untilSettled()
  const { shards } = cluster.insides.get('a')?.replicas.get(CACHE)?.replicator ?? t.fail()
  shards.merge = () => ({ outcome: 'refused', reason: 'damaged' })
  await (await join(cluster)).untilReady()
  t.is(cluster.node('new').waitsFor, undefined)
  t.not(cluster.eventsOf('repair-failed').length, 0)
})

test('a shard that takes long under the limit keeps no other group waiting (SPEC R42)', async t => {
  const cluster = await startCluster(t, ['a'], { shards: 64, groups: 16 })
  await fill(cluster, 15, '{large}')
  await fill(cluster, 1)
  const { ready, seconds, untilReady } = await join(cluster)
  await cluster.time.until(() => ready() >= 15, 'the small placement groups')
  t.true(seconds() <= 3, `${seconds()} s`)
  t.true(await untilReady() >= 15)
})

test('a shard whose writers are faster than the limit is caught up with (SPEC R43)', async t => {
  const cluster = await holding(t, ['a'], { shards: 1, groups: 1 })
  const { untilReady } = await join(cluster)
  let written = 0
  const took = await untilReady(() => {
    for (let i = 0; i < 8; i++) void cluster.cache('a').put(`k${written++ * 7 % 1600}`, { text })
  })
  t.true(took <= 30, `${took} s`)
  t.deepEqual(cluster.eventsOf('repair-failed'), [])
})

test('a transfer under a limit goes on after a restart (SPEC R31, R42)', async t => {
  const cluster = await holding(t, ['a'], { shards: 1, groups: 1 })
  const first = await join(cluster)
  await cluster.time.advance(14_000)
  t.is(first.ready(), 0)
  cluster.kill('new')
  const second = await join(cluster)
  await second.untilReady()
  t.is(second.status()?.records, 800)
  t.true(first.link.bytes + second.link.bytes <= 20 * RATE * 1.2)
})

test('a write that needs the limited node is acknowledged in time (SPEC R43)', async t => {
  const cluster = await holding(t, ['a'], { shards: 1, groups: 1 })
  const { status } = await join(cluster)
  await cluster.time.advance(1000)
  await cluster.time.wait(cluster.cache('a').put('k0', { live: 1 }, { ack: 2, timeoutMs: 1500 }))
  t.true((status()?.repairLimits?.urgentBytes ?? 0) > 0)
})

test('writes that others acknowledge leave the limit as it is (SPEC R43)', async t => {
  const cluster = await holding(t, ['a', 'b'], { replicas: 3 })
  const { status, untilReady } = await join(cluster, { repair: { peerBytesPerSecond: RATE / 2 } })
  const puts: Array<Promise<void>> = []
  const took = await untilReady(() => {
    puts.push(cluster.cache('a').put(`k${puts.length}`, { live: 1 }, { ack: 'majority' }))
  })
  await cluster.time.wait(Promise.all(puts))
  t.true(took >= 19 && took <= 50, `${took} s`)
  t.is(status()?.repairLimits?.urgentBytes, 0)
})

test('live deltas pass a node that waits for its limit (SPEC R43)', async t => {
  const cluster = await startCluster(t, ['a'], { shards: 64, groups: 16 })
  await fill(cluster, 30, '{large}')
  const { ready, status } = await join(cluster)
  await cluster.time.until(() => ready() >= 15, 'the small placement groups')
  await cluster.time.wait(cluster.cache('a').put('k0', { live: 1 }, { ack: 2, timeoutMs: 100 }))
  t.deepEqual([ready(), status()?.repairLimits?.urgentBytes], [15, 0])
})

test('a node that leaves hands over in time, whatever the limit (SPEC R43)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1, inMemory: true })
  await fill(cluster, 60)
  const { status, seconds } = await join(cluster)
  await cluster.close('a')
  t.true(seconds() <= 5, `${seconds()} s`)
  t.is(status()?.records, 2400)
})

test('after a cut the limit leaves no group without an in-sync replica (SPEC R43)', async t => {
  const cluster = new Cluster(t)
  await Promise.all(['a', 'b'].map(name => cluster.startNode(name, PER_PEER)))
  await cluster.untilSettled()
  cluster.network.partition(['a'], ['b'])
  await cluster.time.advance(5000)
  for (const name of ['a', 'b']) await fill(cluster, 20, name, name)
  await cluster.time.advance(1000)
  cluster.network.heal()
  await cluster.time.advance(3000)
  const held = [...cluster.nodes.values()].flatMap(node => node.status().caches[CACHE]?.held ?? [])
  t.is(new Set(held.filter(({ phase }) => phase === 'ready').map(({ group }) => group)).size, 8)
  await cluster.untilSettled()
  t.is(cluster.node('a').status().caches[CACHE]?.records, 1600)
})

test('a node closes, and a peer dies, while requests wait (SPEC R42)', async t => {
  const cluster = await holding(t, ['a', 'b'], { replicas: 3 })
  const { untilReady, status } = await join(cluster)
  await cluster.time.advance(2000)
  await cluster.close('new')
  await cluster.startNode('new', PER_PEER)
  await cluster.time.advance(2000)
  cluster.kill('a')
  await untilReady()
  t.is(status()?.records, 800)
  t.deepEqual(cluster.eventsOf('repair-failed'), [])
})
