/** A node joins over a narrow link. All times are virtual. */
import test, { type ExecutionContext } from 'ava'
import { describeStatus } from '../../../cli/commands/status.js'
import { setStatus } from '../../../node/observe/gauges.js'
import { CACHE, startCluster, type ClusterOptions } from '../../support/cluster.js'
import { slowLink } from '../../support/links/slow-link.js'

const RECORD_BYTES = 10_000

async function joining (
  t: ExecutionContext,
  holders: readonly string[],
  { bytes, bytesPerSecond, ...options }: ClusterOptions & Record<'bytes' | 'bytesPerSecond', number>
) {
  const cluster = await startCluster(t, holders, { replicas: holders.length + 1, ...options })
  const { time } = cluster
  const text = 'x'.repeat(RECORD_BYTES)
  const records = bytes / RECORD_BYTES
  for (let i = 0; i < records; i++) void cluster.cache('a').put(`k${i}`, { text })
  await cluster.flush()
  await cluster.untilSettled()
  const link = slowLink(bytesPerSecond)
  cluster.slowLinks.set('new', link)
  const node = await cluster.startNode('new')
  /** @returns the seconds until the node is ready. The holders take writes meanwhile */
  const untilReady = async (look = (): void => {}): Promise<number> => {
    let steps = 0
    for (; node.waitsFor !== undefined && steps < 1200; steps++) {
      for (const name of holders) void cluster.cache(name).put(`k${steps % records}`, { steps })
      await time.advance(100)
      look()
    }
    await cluster.flush()
    t.is(node.status().caches[CACHE]?.records, records)
    t.deepEqual([...cluster.eventsOf('member-left'), ...cluster.eventsOf('repair-failed')], [])
    t.log(`${steps / 10} s, ${link.bytes} bytes, a heartbeat waited ${link.longestBeatMs} ms`)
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
    t.true(link.longestBeatMs <= 1500)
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
  t.true(link.longestBeatMs < 3000)
})
