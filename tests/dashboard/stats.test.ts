/** The parts that keep stats, under a clock that the test moves, and the rarer alerts. */
import { setImmediate as turn } from 'node:timers/promises'
import test from 'ava'
import { alertsOf, type ADVICE, type Evidence } from '../../dashboard/stats/alerts.js'
import { EventLog } from '../../dashboard/stats/event-log.js'
import { bucketCountsOf, History, type HistoryPoint,
  SharedPoll } from '../../dashboard/stats/collectors.js'
import { limits, TimeoutError } from '../../index.js'
import { Histograms } from '../../node/observe/metric-definitions.js'
import { alerts } from '../node/observe/samples.js'

function newClock () {
  const clock = { nowMs: 0, wallMs: () => clock.nowMs, monotonicMs: () => clock.nowMs }
  return clock
}

test('viewers share a poll, which pauses, and leaves no value if it fails (SPEC W4)', async t => {
  const clock = newClock()
  const asked: Array<{ resolve(value: string): void, reject(error: Error): void }> = []
  const ask = () => new Promise<string>((resolve, reject) => asked.push({ resolve, reject }))
  const poll = new SharedPoll(clock, ask, tookMs => Math.max(4000, 4 * tookMs))
  t.is(asked.length, 0)
  t.deepEqual([poll.read(), poll.read(), asked.length], [{}, {}, 1])
  clock.nowMs = 1000
  asked[0]?.resolve('well')
  await turn()
  clock.nowMs = 4999
  t.deepEqual([poll.read(), asked.length], [{ value: 'well', ageMs: 3999 }, 1])
  clock.nowMs = 5000
  poll.read()
  clock.nowMs = 5001
  asked[1]?.reject(new TimeoutError('a key', 1))
  await turn()
  t.deepEqual(poll.read(), { failure: 'TIMEOUT', ageMs: 0 })
  clock.nowMs += 3_600_000
  t.deepEqual([poll.read(), asked.length], [{}, 3], 'the answer of an hour ago is not shown')
})

test('one slow poll does not freeze the page, and polls that stay slow rest (SPEC W4)', async t => {
  const clock = newClock()
  const durationsMs = [9000, 100, 9000, 9000, 100]
  const startsMs: number[] = []
  const ask = async () => {
    const tookMs = durationsMs[startsMs.length] ?? 0
    startsMs.push(clock.nowMs)
    clock.nowMs += tookMs
  }
  const poll = new SharedPoll(clock, ask, tookMs => Math.max(2000, 9 * tookMs))
  while (startsMs.length < durationsMs.length) {
    poll.read()
    await turn()
    clock.nowMs += 100
  }
  const pausesMs = startsMs.slice(1).map((ms, at) => ms - startsMs[at]! - durationsMs[at]!)
  t.deepEqual(pausesMs, [2000, 2000, 2000, 81_000])
})

test('the history has mean rates and quantiles of each step, and a bound (SPEC W5)', t => {
  const [clock, histograms, history] = [newClock(), new Histograms(), new History(2000, 3)]
  const step = (writes: number | undefined, tookMs = 2000): void => {
    clock.nowMs += tookMs
    const throughput = writes === undefined ? undefined : new Map([['c', [writes, 1] as const]])
    history.add(bucketCountsOf(histograms), throughput, clock)
  }
  step(undefined)
  for (const cache of ['c', 'd']) {
    const delays = histograms.of('millpond_replication_delay_seconds', { cache })
    for (let i = 0; i < 50; i++) delays.add(i === 0 ? 200 : 7)
  }
  histograms.of('millpond_answer_duration_seconds', { request: 'get' }).add(1e9)
  step(4, 1000)
  t.is(history.points.length, 0)
  step(10, 1000)
  step(undefined)
  t.like(history.points, [
    { caches: { c: [7, 1] }, replication: [7.55, 175], getAnswer: [10_000, 10_000] },
    { caches: null, replication: [null, null] }
  ])
  for (let i = 0; i < 5; i++) step(10)
  const { points } = JSON.parse(history.json) as { points: HistoryPoint[] }
  t.deepEqual(points.map(({ atMs }) => atMs), [12_000, 14_000, 16_000])
})

test('no flood of events pushes an incident or damage out of the log (SPEC W5)', t => {
  const clock = newClock()
  const log = new EventLog(clock, limits)
  log.add('critical', 'Node b went down')
  log.addNodeEvent({ type: 'shard-damaged', cache: 'c', shard: 3, blobs: 2 })
  for (let i = 0; i < 1000; i++) {
    clock.nowMs++
    log.addNodeEvent({ type: 'repair-failed', cache: 'c', node: `n${i}`, error: new Error('x') })
    log.addNodeEvent({ type: 'gap-repaired', cache: 'c', node: 'b', batches: i })
  }
  for (let i = 0; i < 5; i++) log.addNodeEvent({ type: 'store-slow', cache: 'c' })
  t.is(log.all.length, limits.maxStatusItems + 1)
  t.like(log.all[0], { text: 'This node waited over a second for its disk (cache c)', count: 5 })
  t.deepEqual(log.all.slice(-2).map(it => it.text), ['This node found damage in its store of c',
    'Node b went down'])
})

const CACHE = { name: 'c', state: 'ok', groups: 4, replicas: 2, nodes: ['a', 'b'], unavailable: 0 }
const NODE = { name: 'b', state: 'ready', failingStores: [], missingStores: [], status: {} }
const WELL = {
  atMs: 1e7,
  isCutOff: false,
  health: { isHealthy: true },
  nodes: [NODE],
  absent: [],
  caches: [CACHE],
  events: [],
  history: [],
  lossy: new Set(),
  disruptedMs: -Infinity
}
const peer = (more: object) => ({ nodes: [{ ...NODE, ...more }] })
const replica = (more: object) =>
  peer({ status: { value: { c: { scrub: { differingShards: 0 }, ...more } } } })
const cache = (more: object) => ({ caches: [{ ...CACHE, ...more }] })
const event = (type: string, ageMs = 0) => ({ events: [{ type, lastMs: WELL.atMs - ageMs }] })
const behind = (pausedShards: number) =>
  cache({ consumers: { value: { groups: [{ name: 'g', lag: { ageMs: 1e6 }, pausedShards }] } } })
const rulesOf = (more: object) =>
  alertsOf({ ...WELL, ...more } as unknown as Evidence).map(it => it.rule)

const CASES: Record<keyof typeof ADVICE, object> = {
  MillpondDown: peer({ status: { failure: 'TIMEOUT' } }),
  MillpondDisconnected: { health: { isHealthy: false } },
  MillpondNotReady: cache({ state: 'partly-unavailable', unavailable: 1 }),
  MillpondTooFewNodes: cache({ state: 'under-replicated', nodes: ['a'] }),
  MillpondDataLost: { lossy: new Set('c') },
  MillpondStoreDamaged: {
    ...replica({ damage: 'the store of b is damaged' }),
    ...cache({ state: 'partly-unavailable', unavailable: 1 }),
    ...event('shard-damaged'),
    health: { isHealthy: false }
  },
  MillpondReplicasDiffer: replica({ scrub: { differingShards: 1 } }),
  MillpondSilentDamage: event('scrub-repaired', 3_000_000),
  MillpondStoreFailing: peer({ failingStores: ['c'], isMemoryPressed: true }),
  MillpondStoreSlow: event('store-slow'),
  MillpondMemoryPressure: peer({ isMemoryPressed: true }),
  MillpondReplicationSlow: { history: Array.from({ length: 10 }, () => ({ replication: [3000] })) },
  MillpondRepairsFailing: event('repair-failed'),
  MillpondConflict: event('config-conflict'),
  MillpondClockDiffers: event('clock-differs'),
  MillpondUpgradeNeeded: replica({ unreadableShards: 1 }),
  MillpondWritesFailing: event('write-failed'),
  MillpondGroupBehind: behind(0),
  MillpondLagUnknown: cache({ consumers: { failure: 'TIMEOUT' } })
}

test('each cause is one alert that names its rule, the critical ones first (SPEC W7)', t => {
  for (const more of [{}, behind(8), event('repair-failed', 61_000)]) t.deepEqual(rulesOf(more), [])
  for (const [rule, more] of Object.entries(CASES)) {
    t.deepEqual(rulesOf(more), [rule])
    t.true(alerts.has(rule), rule)
  }
  t.deepEqual(rulesOf({ ...behind(0), ...event('shard-damaged') }), ['MillpondStoreDamaged',
    'MillpondGroupBehind'])
})

test('calls that failed during an incident are no alert after it (SPEC W7)', t => {
  for (const more of [event('write-failed', 5000), CASES.MillpondLagUnknown]) {
    t.deepEqual(rulesOf({ ...more, disruptedMs: WELL.atMs - 6000 }), [])
  }
})
