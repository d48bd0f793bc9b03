/** The scrub beside writers, maintenance, and peers that do not take part. */
import test from 'ava'
import { EnvelopeError } from '../../../engine/errors.js'
import { limitsWith } from '../../../engine/limits.js'
import { CACHE } from '../../support/cluster.js'
import { flipping, PERIOD_MS, Scrubbed, THREE } from './scrubbed.js'

/** A pass takes many turns, and writes come between them. */
const SLOW = limitsWith({ maxItemsPerStep: 8, maxScrubBytesPerMs: 128 })

/** Each node writes every few milliseconds. @returns ends that */
function keepWriting (cluster: Scrubbed, write: (name: string, i: number) => Promise<unknown>) {
  const { timers } = cluster.time.ports('writers')
  let i = 0
  const next = (): void => {
    void write(THREE[++i % 3] as string, i)
    timers.after(4, next)
  }
  next()
  return () => cluster.time.kill('writers')
}

test('damage is found and repaired in a shard that is written all the time (SPEC R37)', async t => {
  const timing = { scrubPeriodMs: 300 }
  const cluster = await Scrubbed.open(t, THREE, { limits: SLOW, timing })
  const stop = keepWriting(cluster, (name, i) => cluster.cache(name).put(`k${i % 4}`, { n: i }))
  await cluster.damage('b', flipping('k7'))
  await cluster.time.until(() => cluster.eventsOf('scrub-repaired').length > 0, 'the repair')
  await cluster.round()
  t.like(cluster.scrubOf('a'), { differingShards: 0, partlyComparedShards: 1 })
  stop()
  t.deepEqual(await cluster.recordAt('b', 'k7'), { n: 14 })
  await cluster.round()
  t.like(cluster.scrubOf('a'), { partlyComparedShards: 0, uncomparedShards: 0 })
})

test('the status reports a shard with too many writes to be compared (SPEC R37)', async t => {
  const limits = limitsWith({ ...SLOW, maxScrubMovedKeys: 1, maxScrubAttempts: 2 })
  const cluster = await Scrubbed.open(t, THREE, { limits, timing: { scrubPeriodMs: 300 } })
  const stop = keepWriting(cluster, (name, i) => cluster.cache(name).put(`k${i % 40}`, { n: i }))
  await cluster.round()
  t.like(cluster.node('a').status().caches[CACHE]?.scrub, { uncomparedShards: 1 })
  stop()
  t.deepEqual(cluster.alarms, [])
})

test('other GC horizons, pending writes and expiry raise no alarm (SPEC R37)', async t => {
  const timing = { scrubPeriodMs: 100, tombstoneMinAgeMs: 0, collectIntervalMs: 150 }
  const cluster = await Scrubbed.open(t, ['a', 'b'], { replicas: 3, timing })
  await cluster.startNode('c', { timing: { ...timing, collectIntervalMs: 3_600_000 } })
  await cluster.untilSettled()
  const stop = keepWriting(cluster, (name, i) =>
    i % 2 === 0
      ? cluster.cache(name).put(`k${i % 50}`, { n: i }, { ttlMs: 100 })
      : cluster.cache(name).delete(`j${i}`))
  await cluster.time.advance(1200)
  stop()
  await cluster.time.advance(1500)
  const before = cluster.scrubOf('c')?.compared ?? 0
  await cluster.round()
  t.true(cluster.shards('a').open(0).liveEntries < cluster.shards('c').open(0).liveEntries)
  t.true((cluster.scrubOf('c')?.compared ?? 0) > before)
  t.deepEqual(cluster.alarms, [])
})

test('a peer that refuses the request has no vote, and is no failure (SPEC R37)', async t => {
  const cluster = await Scrubbed.open(t, ['a', 'b'], { replicas: 3 })
  await cluster.startNode('c', { timing: { scrubPeriodMs: 0 } })
  const { scrub } = cluster.insides.get('c')?.replicas.get(CACHE)?.replicator.maintenance ??
    t.fail()
  scrub.answer = () => Promise.reject(new EnvelopeError('shape', 'the request is malformed'))
  await cluster.untilSettled()
  await cluster.round()
  t.like(cluster.scrubOf('a'), { uncomparedShards: 1, differingShards: 0 })
  await cluster.damage('b', flipping('k7'), true)
  await cluster.round()
  t.deepEqual(cluster.alarms, ['a no-majority ab', 'b no-majority ab'])
  t.deepEqual(cluster.eventsOf('upkeep-failed'), [])
})

test('a period of 0 turns the scrub off (SPEC R37)', async t => {
  const cluster = await Scrubbed.open(t, THREE, { timing: { scrubPeriodMs: 0 } })
  await cluster.damage('b', flipping('k7'))
  await cluster.time.advance(5 * PERIOD_MS)
  t.deepEqual(cluster.alarms, [])
  t.like(cluster.scrubOf('a'), { periodMs: 0, compared: 0 })
})

test('a pass keeps to its speed, and may take longer than a request (SPEC R37)', async t => {
  const limits = limitsWith({ maxItemsPerStep: 8, maxScrubBytesPerMs: 1 })
  const cluster = await Scrubbed.open(t, ['a', 'b'], { limits, records: 0, inMemory: true })
  const puts = Array.from({ length: 40 }, (_, n) => cluster.cache('a').put(`k${n}`, { n }))
  await cluster.time.wait(Promise.all(puts))
  const fromMs = cluster.time.nowMs
  await cluster.time.until(() => cluster.scrubOf('a')?.compared === 1, 'a comparison')
  t.true(cluster.time.nowMs - fromMs > 40 * 128)
  t.is(cluster.scrubOf('a')?.uncomparedShards, 0)
})
