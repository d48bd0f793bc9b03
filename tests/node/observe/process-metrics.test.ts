/** The metrics and the health of whole nodes and clients, in virtual time. */
import test, { type ExecutionContext } from 'ava'
import { createMetrics, health, openNode, type MetricsOptions } from '../../../index.js'
import { Cluster } from '../../support/cluster.js'
import { samplesOf } from './samples.js'

const OF_CACHE = '{cache="prices"}'
const OF_GROUP = '{cache="prices",consumer_group="g"}'
const KEYS = Array.from({ length: 20 }, (_, i) => `k${i}`)

async function measured (t: ExecutionContext, options: MetricsOptions = {}) {
  const cluster = new Cluster(t, { replicas: 2 })
  for (const name of ['a', 'b', 'far']) {
    cluster.metrics.set(name, createMetrics({ processMetrics: false, ...options }))
  }
  await cluster.start('a', 'b')
  await cluster.untilSettled()
  const { time } = cluster
  const far = await cluster.client('far')
  const scrape = async (name: string): Promise<Record<string, number>> =>
    samplesOf(await time.wait(cluster.metrics.get(name)?.text() ?? Promise.resolve('')))
  const consume = (): Promise<void> =>
    time.wait((async () => {
      for await (const batch of far.consume({ group: 'g', stopWhenIdleMs: 100 })) {
        await batch.commit()
      }
    })())
  return { cluster, time, far, scrape, consume }
}

test('writes, reads and commits are measured where they take place (SPEC H4)', async t => {
  const { cluster, time, far, scrape } = await measured(t)
  const of = async (name: string, metric: string, labels = OF_CACHE) => {
    const samples = await scrape(name)
    const [count = NaN, sum = NaN] = ['count', 'sum']
      .map(part => samples[`millpond_${metric}_seconds_${part}${labels}`])
    return { count, meanMs: sum / count * 1000, samples }
  }
  cluster.commitMs = 300
  const begunMs = time.nowMs
  await time.wait(far.put('k', { n: 1 }, { ack: { durable: 2 } }))
  const tookMs = time.nowMs - begunMs
  const put = await of('far', 'put_duration')
  t.true(put.count === 1 && put.meanMs >= 300 && put.meanMs <= tookMs + 1e-6, `${put.meanMs}`)
  t.like(put.samples, {
    'millpond_put_duration_seconds_bucket{cache="prices",le="0.25"}': 0,
    'millpond_put_duration_seconds_bucket{cache="prices",le="1"}': 1,
    'millpond_put_duration_seconds_bucket{cache="prices",le="+Inf"}': 1
  })
  t.true((await of('a', 'store_commit_duration')).meanMs >= 299)
  await time.wait(far.putMany(KEYS.map(key => [key, { n: 1 }])))
  t.is((await of('far', 'put_duration')).count, 21)
  await time.wait(Promise.all([far.get('k'), far.has('k'), far.getMany(['k'])]))
  await t.throwsAsync(time.wait(far.get('k', { signal: AbortSignal.abort() })))
  t.is((await of('far', 'get_duration')).count, 4)
  const atNodes = async (metric: string, labels?: string): Promise<number> =>
    (await of('a', metric, labels)).count + (await of('b', metric, labels)).count
  t.is(await atNodes('put_duration'), 0)
  t.is(await atNodes('answer_duration', '{request="get"}'), 3)
  t.true(await atNodes('answer_duration', '{request="write"}') >= 2)
  t.true(await atNodes('flush_duration') >= 2)
})

test('a delta that was lost shows in the delay of replication (SPEC H4)', async t => {
  const { cluster, time, scrape } = await measured(t)
  cluster.network.partition('a', 'b', 'one-way')
  await time.wait(cluster.cache('a').put('k', { n: 1 }, { ack: 'buffered' }))
  await time.advance(400)
  cluster.network.heal()
  await time.advance(2000)
  t.like(await scrape('b'), {
    'millpond_replication_delay_seconds_bucket{cache="prices",le="0.25"}': 0,
    'millpond_replication_delay_seconds_bucket{cache="prices",le="2.5"}': 1,
    [`millpond_replication_delay_seconds_count${OF_CACHE}`]: 1,
    [`millpond_gap_repairs_total${OF_CACHE}`]: 1
  })
})

test('deliveries are counted with their age, also after their consumer (SPEC H3, H4)', async t => {
  const { time, far, scrape, consume } = await measured(t)
  await time.wait(far.putMany(KEYS.map(key => [key, { n: 1 }])))
  await time.advance(3000)
  await consume()
  const samples = await scrape('far')
  t.like(samples, {
    'millpond_delivery_age_seconds_bucket{cache="prices",le="2.5"}': 0,
    'millpond_delivery_age_seconds_bucket{cache="prices",le="10"}': 20,
    [`millpond_consumer_delivered_records_total${OF_GROUP}`]: 20
  })
  for (const name of ['poll', 'cursor_commit']) {
    t.true((samples[`millpond_${name}_duration_seconds_count${OF_CACHE}`] ?? 0) > 0, name)
  }
})

test('no counter goes down when placement groups move, or a node follows (SPEC H3)', async t => {
  const { cluster, time, scrape } = await measured(t)
  const write = async (): Promise<void> => {
    await time.wait(cluster.cache('a').putMany(KEYS.map(key => [key, { n: 1 }]), { ack: 'all' }))
  }
  const name = `millpond_published_batches_total${OF_CACHE}`
  await write()
  const first = (await scrape('a'))[name] ?? 0
  t.true(first > 0)
  t.is((await scrape('a'))[name], first, 'a scrape counts nothing')
  await cluster.start('c', 'd', 'e')
  await cluster.untilSettled()
  const second = (await scrape('a'))[name] ?? 0
  t.true(second >= first)
  await cluster.close('a')
  t.like(await scrape('a'), { [name]: second, millpond_ready: 0, millpond_connected: 0 })
  await cluster.start('a')
  await cluster.untilSettled()
  await write()
  t.true(((await scrape('a'))[name] ?? 0) > second)
})

test('the first node shows the lag of groups, and the next when it is gone (SPEC H5)', async t => {
  const { cluster, time, far, scrape, consume } = await measured(t)
  await time.wait(far.put('first', { n: 1 }))
  await consume()
  await time.wait(far.putMany(KEYS.map(key => [key, { n: 1 }]), { ack: 'all' }))
  const lagAt = async (name: string): Promise<number | undefined> => {
    await scrape(name)
    await time.advance(1000)
    return (await scrape(name))[`millpond_group_lag_keys${OF_GROUP}`]
  }
  t.deepEqual([await lagAt('a'), await lagAt('b')], [20, undefined])
  await cluster.close('a')
  await cluster.untilSettled()
  t.is(await lagAt('b'), 20)
})

test('a node with lagEveryMs 0 does not look at the lag (SPEC H5)', async t => {
  const { scrape } = await measured(t, { lagEveryMs: 0 })
  t.false(`millpond_lag_look_timestamp_seconds${OF_CACHE}` in await scrape('a'))
})

test('health needs no metrics, and follows a process to its close (SPEC H2)', async t => {
  const cluster = new Cluster(t, { expectNodes: 2 })
  t.deepEqual(health(undefined), { isHealthy: false, isReady: false, reason: 'starting' })
  const a = await cluster.startNode('a')
  t.deepEqual(health(a), { isHealthy: true, isReady: false, reason: a.waitsFor })
  await cluster.start('b')
  await cluster.time.wait(a.whenReady())
  const far = await cluster.connect('far')
  for (const [name, opened] of [['far', far], ['a', a]] as const) {
    t.deepEqual(health(opened), { isHealthy: true, isReady: true, reason: undefined })
    await cluster.close(name)
    t.deepEqual(health(opened), { isHealthy: false, isReady: false, reason: 'closed' })
  }
})

test('mistakes with metrics and health are refused by name', async t => {
  const refused = (call: () => unknown, message: RegExp): unknown =>
    t.throws(call, { instanceOf: TypeError, message })
  refused(() => createMetrics({ lagEveryMs: -1 }), /lagEveryMs .* got number -1/)
  refused(() => createMetrics({ processMetrics: 'no' as never }), /processMetrics .* got "no"/)
  refused(() => createMetrics({ port: 1 } as never), /port/)
  refused(() => health({} as never), /health takes a node/)
  const config = { cluster: 'test', caches: { c: { shards: 1 } } }
  await t.throwsAsync(openNode(config, { metrics: {} as never }), { message: /createMetrics/ })
  const metrics = createMetrics({ processMetrics: false })
  const node = await openNode(config, { metrics })
  t.teardown(() => node.close())
  await t.throwsAsync(openNode(config, { metrics }), { message: /already used/ })
  t.true(metrics.health().isHealthy, 'the first one keeps them')
})
