/** The parts that keep figures, under a clock that the test moves. */
import { setImmediate as turn } from 'node:timers/promises'
import test from 'ava'
import { ADVICE } from '../../dashboard/figures/advice.js'
import { Journal } from '../../dashboard/figures/journal.js'
import type { ClusterFigures } from '../../dashboard/figures/overview.js'
import { RateHistory, totalsOf, type RatePoint } from '../../dashboard/figures/rate-history.js'
import { SharedLook } from '../../dashboard/figures/shared-look.js'
import { troublesOf } from '../../dashboard/figures/troubles.js'
import { limits, TimeoutError } from '../../index.js'
import { Histograms } from '../../node/observe/histograms.js'
import { alerts } from '../node/observe/samples.js'

function newClock () {
  const clock = { nowMs: 0, wallMs: () => clock.nowMs, monotonicMs: () => clock.nowMs }
  return clock
}

test('viewers share a look, which rests, and leaves no value when it fails (SPEC W4)', async t => {
  const clock = newClock()
  const asked: Array<{ resolve(value: string): void, reject(error: Error): void }> = []
  const ask = () => new Promise<string>((resolve, reject) => asked.push({ resolve, reject }))
  const look = new SharedLook(clock, ask, 4)
  t.is(asked.length, 0)
  t.deepEqual([look.peek(), look.peek(), asked.length], [{}, {}, 1])
  clock.nowMs = 1000
  asked[0]?.resolve('well')
  await turn()
  clock.nowMs = 4999
  t.deepEqual([look.peek(), asked.length], [{ value: 'well', ageMs: 3999 }, 1])
  clock.nowMs = 5000
  look.peek()
  asked[1]?.reject(new TimeoutError('a key', 1))
  await turn()
  t.deepEqual(look.peek(), { failure: 'TIMEOUT', ageMs: 0 })
  clock.nowMs += 3_600_000
  t.deepEqual([look.peek(), asked.length], [{}, 3], 'the answer of an hour ago is not shown')
})

test('the history has rates and quantiles of each step, and a bound (SPEC W5)', t => {
  const [clock, histograms, history] = [newClock(), new Histograms(), new RateHistory(2000, 3)]
  const step = (writes: number, tookMs = 2000): void => {
    clock.nowMs += tookMs
    history.note(totalsOf(histograms, writes), clock)
  }
  step(0)
  for (const cache of ['c', 'd']) {
    const delays = histograms.of('millpond_replication_delay_seconds', { cache })
    for (let i = 0; i < 50; i++) delays.add(i === 0 ? 200 : 7)
  }
  histograms.of('millpond_answer_duration_seconds', { request: 'get' }).add(1e9)
  step(4, 1000)
  t.is(history.points.length, 0)
  step(10, 1000)
  step(10)
  t.like(history.points, [
    { writes: 5, replication: [50, 7.55, 175], getAnswer: [0.5, 10_000, 10_000] },
    { writes: 0, replication: [0, null, null] }
  ])
  t.deepEqual(history.points[0]?.writeAnswer, [0, null, null])
  for (let i = 0; i < 5; i++) step(10)
  const { points } = JSON.parse(history.text) as { points: RatePoint[] }
  t.deepEqual(points.map(({ atMs }) => atMs), [12_000, 14_000, 16_000])
})

test('no flood of routine pushes damage out of the bounded journal (SPEC W5)', t => {
  const journal = new Journal(newClock(), limits)
  journal.note({ type: 'shard-damaged', cache: 'c', shard: 3, blobs: 2 })
  for (let i = 0; i < 1000; i++) {
    journal.note({ type: 'member-joined', node: `n${i}`, incarnation: i })
    journal.note({ type: 'gap-repaired', cache: 'c', node: 'b', batches: i })
  }
  const { rows } = journal
  t.is(rows.length, limits.maxStatusItems)
  t.like(rows[0], { type: 'gap-repaired', count: 1000, facts: { batches: 999 } })
  t.like(rows.at(-1), { type: 'shard-damaged', level: 'error', facts: { shard: 3 } })
})

const CACHE = { name: 'c', shards: 8, groups: 4, replicas: 2, indexes: {}, unheld: 0, short: 0 }
const WELL: ClusterFigures = {
  cluster: 'test',
  node: 'a',
  version: '1',
  atMs: 0,
  health: { isHealthy: true, isReady: true, reason: undefined },
  nodes: [],
  gone: [],
  missed: [],
  losses: [],
  otherCaches: [],
  caches: [CACHE],
  cacheNames: ['c'],
  events: []
}
const peer = (status: object) => ({ nodes: [{ name: 'b', status }] })
const event = (type: string, ageMs = 0) => ({ events: [{ type, ageMs, facts: {} }] })
const behind = (pausedShards: number) => {
  const groups = [{ name: 'g', lag: { ageMs: 1e6 }, pausedShards }]
  return { caches: [{ ...CACHE, consumers: { value: { groups } } }] }
}
const LATE = { replication: [1, 3000, 3000] } as unknown as RatePoint
const CASES: ReadonlyArray<readonly [keyof typeof ADVICE, object, RatePoint[]?]> = [
  ['MillpondDown', peer({ failure: 'TIMEOUT' })],
  ['MillpondDisconnected', { health: { isHealthy: false } }],
  ['MillpondNotReady', peer({ value: { c: { waitsFor: 'a store' } } })],
  ['MillpondNodeAway', { missed: ['b'] }],
  ['MillpondTooFewNodes', { caches: [{ ...CACHE, short: 1 }] }],
  ['MillpondDataLost', event('data-lost', 3_000_000)],
  ['MillpondStoreDamaged', event('shard-damaged')],
  ['MillpondReplicasDiffer', peer({ value: { c: { differingShards: 1 } } })],
  ['MillpondSilentDamage', event('scrub-repaired')],
  ['MillpondStoreFailing', peer({ value: { c: { isStoreFailing: true } } })],
  ['MillpondStoreSlow', event('store-slow')],
  ['MillpondMemoryPressure', peer({ value: { c: { residency: { isPressed: true } } } })],
  ['MillpondReplicationSlow', {}, Array.from({ length: 10 }, () => LATE)],
  ['MillpondRepairsFailing', event('repair-failed')],
  ['MillpondConflict', event('config-conflict')],
  ['MillpondClockDiffers', event('clock-differs')],
  ['MillpondUpgradeNeeded', peer({ value: { c: { unreadableShards: 1 } } })],
  ['MillpondWritesFailing', event('write-failed')],
  ['MillpondConsumerUnheld', { caches: [{ ...CACHE, unheld: 1 }] }],
  ['MillpondGroupBehind', behind(0)],
  ['MillpondLagUnknown', { caches: [{ ...CACHE, consumers: { failure: 'TIMEOUT' } }] }]
]

test('each trouble is told by its alert rule, the critical ones first (SPEC W7)', t => {
  const judged = (more: object, points: RatePoint[] = []) =>
    troublesOf({ ...WELL, ...more }, points)
  for (const more of [{}, behind(8), event('repair-failed', 61_000)]) t.deepEqual(judged(more), [])
  for (const [alert, more, points] of CASES) {
    t.deepEqual(judged(more, points).map(it => it.alert), [alert])
    t.true(alerts.has(alert), alert)
  }
  t.deepEqual(CASES.map(([alert]) => alert), Object.keys(ADVICE))
  const both = judged({ missed: ['b'], ...event('data-lost') })
  t.deepEqual(both.map(it => it.severity), ['critical', 'warning'])
})

test('a trouble is blamed on its cause, and ends with it (SPEC W7)', t => {
  const judged = (more: object) => troublesOf({ ...WELL, ...more }, []).map(it => it.alert)
  const alone = { nodes: [{ name: 'a' }], gone: ['b', 'c'], missed: ['b', 'c'] }
  const unheld = { caches: [{ ...CACHE, unheld: 1 }] }
  t.deepEqual(judged({ ...alone, ...unheld, health: { isHealthy: false } }), [
    'MillpondDisconnected'
  ])
  t.deepEqual([...new Set(judged(alone))], ['MillpondNodeAway'], 'its connection is well')
  t.deepEqual(judged({ gone: ['b'] }), [])
  t.true(judged({ gone: ['b'], ...unheld }).includes('MillpondNodeAway'))
})
