/** Writes beyond the window of a cache. All times are virtual. */
import test, { type ExecutionContext } from 'ava'
import { limits, limitsWith } from '../../../engine/limits.js'
import { timeSlicerOf } from '../../../engine/time-slices.js'
import { guardedPorts } from '../../../node/guards/ports.js'
import { Cluster, startCluster } from '../../support/cluster.js'

const WINDOW = 8

/** A client whose window is full. */
async function full (t: ExecutionContext, more: Parameters<typeof limitsWith>[0] = {}) {
  const small = limitsWith({ maxWritesInFlight: WINDOW, ...more })
  const cluster = await startCluster(t, ['a'], { replicas: 1, limits: small })
  const [cache, { time, network }] = [await cluster.client('far'), cluster]
  for (let n = 0; n < WINDOW; n++) void cache.put(`other${n}`, { n })
  return { cluster, cache, time, network, get: (key: string) => time.wait(cache.get(key)) }
}

test('20,000 puts that are not awaited are all written (SPEC K14)', async t => {
  const cluster = await startCluster(t, ['a'], { replicas: 1 })
  const cache = await cluster.client('far')
  t.true(limits.maxWritesInFlight < 20_000)
  for (let n = 0; n < 20_000; n++) void cache.put(`k${n}`, { n })
  await cluster.time.wait(cache.flush())
  t.is((await cluster.scan(cache)).size, 20_000)
})

test('writes that wait keep the order of their calls (SPEC K14)', async t => {
  const { cache, time, get } = await full(t)
  void cache.put('k', { a: 1, gone: 1 })
  void cache.increment('k', 'count', 5)
  void cache.delete('k')
  void cache.put('k', { a: 2 })
  void cache.put('k', { a: 3, b: 3 })
  void cache.putMany([['k', { a: 4 }], ['k', { a: 5 }]])
  for (let n = 0; n < 50; n++) void cache.increment('k', 'count')
  await time.wait(cache.flush())
  t.deepEqual(await get('k'), { a: 5, b: 3, count: 50 })
})

test('puts that wait coalesce, and each call ends (SPEC K14)', async t => {
  const { cache, time, get } = await full(t, { maxQueuedWriteBytes: 100_000 })
  const text = 'x'.repeat(10_000) // ten of these would reach the bound
  await time.wait(Promise.all(Array.from({ length: 100 }, (_, n) => cache.put('k', { n, text }))))
  t.like(await get('k'), { n: 99 })
})

test('at the bound a write rejects, and the flush reports it (SPEC K14, B2)', async t => {
  const { cache, time, get } = await full(t, { maxQueuedWriteBytes: 1000 })
  const puts = ['a', 'b', 'c'].map(key => cache.put(key, { n: 1 }))
  const refused = t.throwsAsync(puts[2] as Promise<void>, { code: 'TOO_BUSY' })
  t.like(await time.wait(t.throwsAsync(cache.flush())), { codes: { TOO_BUSY: 1 }, changed: 'no' })
  await refused
  t.deepEqual([await get('b'), await get('c')], [{ n: 1 }, undefined])
})

test('a burst may take longer than the default timeout (SPEC K14)', async t => {
  const { cluster, cache, time, network } = await full(t)
  network.setFaults({ delayMs: [100, 100] })
  const beginMs = time.wallMs()
  for (let n = 0; n < 400; n++) void cache.put(`k${n}`, { n })
  await time.wait(cache.flush())
  t.true(time.wallMs() - beginMs > 5000)
  t.is((await cluster.scan(cache)).size, 400 + WINDOW)
})

test('a write that waits ends with its timeout, its signal, or an outage (SPEC K14)', async t => {
  const { cache, time, network, get } = await full(t)
  network.partition('a', 'far')
  const [stop, beginMs] = [new AbortController(), time.wallMs()]
  for (let n = 0; n < 400; n++) void cache.put(`k${n}`, { n })
  const late = t.throwsAsync(cache.put('late', { n: 1 }, { timeoutMs: 100 }))
  const aborted = t.throwsAsync(cache.put('aborted', { n: 1 }, { signal: stop.signal }))
  stop.abort()
  t.like(await time.wait(aborted), { code: 'ABORTED', changed: 'no' })
  t.like(await time.wait(late), { code: 'TIMEOUT', changed: 'no' })
  t.true(time.wallMs() - beginMs < 200)
  t.like(await time.wait(t.throwsAsync(cache.flush())), { failed: 402 + WINDOW })
  t.true(time.wallMs() - beginMs < 9000)
  network.heal()
  await time.advance(3000)
  t.deepEqual([await get('late'), await get('aborted')], [undefined, undefined])
})

test('a close sends the writes that wait (SPEC K14)', async t => {
  const { cluster, cache } = await full(t)
  for (let n = 0; n < 100; n++) void cache.put(`k${n}`, { n })
  await cluster.close('far')
  t.is((await cluster.scan(cluster.cache('a'))).size, 100 + WINDOW)
})

test('the writes of a node wait while too many others await replicas (SPEC K14)', async t => {
  const small = limitsWith({ maxAckWaiters: WINDOW, maxWritesInFlight: WINDOW })
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2, limits: small })
  const cache = cluster.cache('a')
  for (let n = 0; n < 50; n++) void cache.put(`k${n}`, { n }, { ack: 'all' })
  void cache.put('k49', { n: 'last' })
  await cluster.time.wait(cache.flush())
  const all = await cluster.scan(cache)
  t.deepEqual([all.size, all.get('k49')], [50, { n: 'last' }])
})

test('writes that wait keep their order if a fast clock has written before (SPEC K14)', async t => {
  const small = limitsWith({ maxWritesInFlight: 2 })
  const cluster = await startCluster(t, ['a', 'b'], { replicas: 2, limits: small })
  const [cache, { time, network }] = [await cluster.client('far'), cluster]
  await time.wait(cache.put('k', { n: -1 }, { at: time.wallMs() + 2000, ack: 'all' }))
  network.setFaults({ reorder: 0.3, delayMs: [0, 20] })
  for (let n = 0; n < 30; n++) void cache.put('k', { n, [`f${n}`]: n })
  await time.wait(cache.flush())
  await time.advance(3000)
  t.like(await time.wait(cache.get('k')), { n: 29 })
})

test('a node that is busy with other work does not shrink the window (SPEC K15)', async t => {
  const cluster = new Cluster(t, { replicas: 1 })
  const { time, network } = cluster
  const [portsOf, plain] = [time.ports.bind(time), time.ports('a')]
  let turnMs = 0
  const after = (ms: number, run: () => void) => plain.timers.after(Math.max(ms, turnMs), run)
  const ports = { ...plain, timers: { after } }
  time.ports = owner => owner === 'a' ? ports : portsOf(owner)
  await cluster.start('a')
  await cluster.untilSettled()
  const cache = await cluster.client('far')
  for (let n = 0; n < 8; n++) {
    turnMs = 400
    timeSlicerOf(guardedPorts(ports)).isOver() // begins a long turn of the node's event loop
    turnMs = 0
    await time.advance(10)
    await time.wait(cache.put('k', { n }))
    await time.advance(1)
  }
  network.setFaults({ delayMs: [100, 100] })
  const beginMs = time.wallMs()
  await time.wait(cache.putMany(Array.from({ length: 1000 }, (_, n) => [`k${n}`, { n }])))
  t.true(time.wallMs() - beginMs < 400, 'all writes go in the first round trip')
})
