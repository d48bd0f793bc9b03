/** A node joins over a narrow link. All times are virtual. */
import test, { type ExecutionContext } from 'ava'
import { describeStatus } from '../../../cli/commands/status.js'
import { setStatus } from '../../../node/observe/metric-definitions.js'
import { CACHE, startCluster, type ClusterOptions } from '../../support/cluster.js'
import { slowLink } from '../../support/links/slow-link.js'

const RECORD_BYTES = 10_000

async function joining (
  t: ExecutionContext,
  replicas: readonly string[],
  { bytes, bytesPerSecond, ...options }: ClusterOptions & Record<'bytes' | 'bytesPerSecond', number>
) {
  const cluster = await startCluster(t, replicas, { replicas: replicas.length + 1, ...options })
  const { time } = cluster
  const text = 'x'.repeat(RECORD_BYTES)
  const records = bytes / RECORD_BYTES
  for (let i = 0; i < records; i++) void cluster.cache('a').put(`k${i}`, { text })
  await cluster.flush()
  await cluster.untilSettled()
  const link = slowLink(bytesPerSecond)
  cluster.slowLinks.set('new', link)
  const node = await cluster.startNode('new')
  /** @returns the seconds until the node is ready. The replicas take writes meanwhile */
  const untilReady = async (look = (): void => {}): Promise<number> => {
    let steps = 0
    for (; node.waitsFor !== undefined && steps < 1200; steps++) {
      for (const name of replicas) void cluster.cache(name).put(`k${steps % records}`, { steps })
      await time.advance(100)
      look()
    }
    await cluster.flush()
    t.is(node.status().caches[CACHE]?.records, records)
    t.deepEqual([...cluster.eventsOf('member-left'), ...cluster.eventsOf('repair-failed')], [])
    t.log(`${steps / 10} s, ${link.bytes} bytes, a heartbeat waited ${link.longestHeartbeatMs} ms`)
    return steps / 10
  }
  return { cluster, node, link, untilReady }
}

for (const [bytesPerSecond, shards] of [[1e6, 64], [1e6, 1], [2e5, 64]] as const) {
  test(`${shards} shards come at the ${bytesPerSecond} bytes/s of a link (SPEC R30)`, async t => {
    const bytes = bytesPerSecond * 10
    const shape = { shards, groups: Math.min(shards, 16) }
    const { link, untilReady } = await joining(t, ['a', 'b', 'c'], {
      ...shape,
      bytes,
      bytesPerSecond
    })
    t.true(await untilReady() <= 10 * 1.5)
    t.true(link.bytes <= bytes * 1.3)
    t.true(link.longestHeartbeatMs <= 1500)
  })
}

test('a far peer is not taken for a slow one (SPEC R30)', async t => {
  const far = { shards: 1, groups: 1, faults: { delayMs: [350, 350] }, bytes: 16e6 } as const
  const { untilReady } = await joining(t, ['a'], { ...far, bytesPerSecond: 1e9 })
  t.true(await untilReady() <= 12)
})

test('status and metrics say how far a transfer is (SPEC R30)', async t => {
  const one = { shards: 1, groups: 1, bytes: 4e6, bytesPerSecond: 1e6 }
  const { node, untilReady } = await joining(t, ['a'], one)
  const percents = new Set<number>()
  await untilReady(() => {
    const status = node.status()
    const [transfer] = status.caches[CACHE]?.transfers ?? []
    if (transfer === undefined || percents.has(transfer.percent)) return
    percents.add(transfer.percent)
    t.true(Math.abs(transfer.bytes / one.bytes * 100 - transfer.percent) < 5)
    const gauges = new Map<string, number>()
    setStatus(status, (name, _, value) => gauges.set(name, value))
    t.is(gauges.get('millpond_transfer_bytes'), transfer.bytes)
    t.is(gauges.get('millpond_shards_to_fetch'), 1)
    const text = describeStatus({ cluster: 'test', nodes: [status], unanswered: [] })
    t.true(text.includes(`of shard 0 from a, about ${transfer.percent} %`))
  })
  t.true(percents.size >= 5)
  t.like(node.status().caches[CACHE], { shardsToFetch: 0, transfers: [] })
  t.true((node.status().caches[CACHE]?.fetchedBytes ?? 0) >= one.bytes)
})

test('a large shard comes beside its writers, and a burst of them (SPEC R30)', async t => {
  const one = { shards: 1, groups: 1, bytes: 1.5e6, bytesPerSecond: 1e5 }
  const { cluster, link, untilReady } = await joining(t, ['a'], one)
  const text = 'y'.repeat(RECORD_BYTES)
  let step = 0
  await untilReady(() => {
    const every = ++step > 120 && step < 270 ? 2 : 5
    if (step % every === 0) void cluster.cache('a').put(`k${step % 149}`, { text })
  })
  t.true(link.longestHeartbeatMs < 3000)
})

const DEATHS = [['its receiver was closed', ['a'], 'new'], ['its receiver restarts', ['a'], 'new'],
  ['its sender restarts', ['a'], 'a'], ['its sender is gone', ['a', 'b'], 'sender']] as const
for (const [title, replicas, victim] of DEATHS) {
  test(`a transfer goes on after ${title} (SPEC R31)`, async t => {
    const one = { shards: 1, groups: 1, bytes: 3e6, bytesPerSecond: 2e5 }
    const { cluster, link } = await joining(t, replicas, one)
    const status = () => cluster.node('new').status().caches[CACHE]
    await cluster.time.until(() => link.bytes > one.bytes * 0.7, 'most of the shard')
    if (title === 'its receiver was closed') await cluster.close(victim)
    else cluster.kill(victim === 'sender' ? status()?.transfers?.[0]?.node ?? '' : victim)
    if (victim !== 'sender') await cluster.start(victim)
    await cluster.untilSettled()
    t.is(status()?.records, one.bytes / RECORD_BYTES)
    t.log(`${link.bytes} bytes`)
    t.true(link.bytes < one.bytes * 1.2)
    await cluster.time.advance(1000)
    await cluster.close('new')
    const stored = [...cluster.disks.get('new')?.open().shards() ?? []]
    t.deepEqual(stored.map(shard => shard?.deltas.length), [0], 'the journal is gone')
  })
}

test('one large shard keeps no other placement group waiting (SPEC R31)', async t => {
  const cluster = await startCluster(t, ['a'], { shards: 64, groups: 16 })
  const [cache, text] = [cluster.cache('a'), 'x'.repeat(RECORD_BYTES)]
  for (let i = 0; i < 800; i++) void cache.put(`{large}${i}`, { text })
  for (let i = 0; i < 800; i++) void cache.put(`k${i}`, { i })
  await cluster.flush()
  const link = slowLink(1e6)
  cluster.slowLinks.set('new', link)
  const node = await cluster.startNode('new')
  const ready = () => node.status().caches[CACHE]?.held.filter(it => it.phase === 'ready').length
  await cluster.time.until(() => (ready() ?? 0) >= 15, 'the small placement groups')
  t.log(`${link.bytes} bytes`)
  t.true(link.bytes < 1e6)
  await cluster.time.advance(2000)
  await cluster.time.wait(cache.put('k0', { live: true }, { ack: 2, timeoutMs: 1500 }))
  t.is(ready(), 15)
  await cluster.untilSettled()
  t.is(node.status().caches[CACHE]?.records, 1600)
})

test('after a cut, small placement groups are ready before a large one (SPEC R31)', async t => {
  const shape = { shards: 8, groups: 4, bytes: 1e5, bytesPerSecond: 1e6 }
  const { cluster, node, link, untilReady } = await joining(t, ['a', 'b'], shape)
  await untilReady()
  cluster.network.partition(['a', 'b'], ['new'])
  await cluster.time.advance(5000)
  const text = 'x'.repeat(RECORD_BYTES)
  for (let i = 0; i < 800; i++) void cluster.cache('a').put(`{large}${i}`, { text })
  await cluster.time.advance(1000)
  cluster.network.heal()
  await cluster.time.until(() => link.bytes > 4e6, 'half of the large shard')
  t.is(node.status().caches[CACHE]?.held.filter(({ phase }) => phase === 'ready').length, 3)
  await cluster.untilSettled()
  t.true(link.bytes < 8e6 * 1.2)
})

test('a consumer and a scan read at the speed of a slow link (SPEC R30)', async t => {
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1 })
  const text = 'x'.repeat(RECORD_BYTES)
  for (let i = 0; i < 800; i++) void cluster.cache('a').put(`k${i}`, { text })
  await cluster.flush()
  cluster.slowLinks.set('reader', slowLink(1e6))
  const cache = await cluster.client('reader')
  let given = 0
  await cluster.time.wait((async () => {
    for await (const { changes } of cache.consume({ group: 'g', stopWhenIdleMs: 3000 })) {
      given += changes.length
    }
  })())
  t.deepEqual([given, (await cluster.scan(cache)).size], [800, 800])
  t.deepEqual(cluster.eventsOf('member-left'), [])
})

test('a reader takes no far node for a slow one (SPEC R30)', async t => {
  const far = { shards: 1, groups: 1, replicas: 1, faults: { delayMs: [300, 300] } } as const
  const cluster = await startCluster(t, ['a'], far)
  const text = 'x'.repeat(RECORD_BYTES)
  for (let i = 0; i < 600; i++) void cluster.cache('a').put(`k${i}`, { text })
  const cache = await cluster.client('reader')
  const beganMs = cluster.time.wallMs()
  t.is((await cluster.scan(cache)).size, 600)
  t.true(cluster.time.wallMs() - beganMs <= 6 * 600)
})

test('the replies to a getMany share the bytes of one reply (SPEC R30)', async t => {
  const cluster = await startCluster(t, ['a'], { shards: 1, groups: 1, replicas: 1 })
  const text = 'x'.repeat(RECORD_BYTES)
  const keys = Array.from({ length: 1500 }, (_, i) => `k${i}`)
  for (const key of keys) void cluster.cache('a').put(key, { text })
  await cluster.flush()
  cluster.slowLinks.set('reader', slowLink(2e6))
  const cache = await cluster.client('reader')
  const records = await cluster.time.wait(cache.getMany(keys, { timeoutMs: 30_000 }))
  t.is(records.filter(record => record?.['text'] === text).length, keys.length)
  t.deepEqual(cluster.eventsOf('member-left'), [])
})

test('the last replies to a getMany have all its bytes (SPEC R30)', async t => {
  const far = { shards: 1, groups: 1, replicas: 1, faults: { delayMs: [150, 150] } } as const
  const cluster = await startCluster(t, ['a'], far)
  const text = 'x'.repeat(RECORD_BYTES * 4)
  const keys = Array.from({ length: 2048 }, (_, i) => `k${i}`)
  for (const key of keys.slice(0, 256)) void cluster.cache('a').put(key, { text })
  const cache = await cluster.client('reader')
  t.is((await cluster.time.wait(cache.getMany(keys))).filter(Boolean).length, 256)
})
