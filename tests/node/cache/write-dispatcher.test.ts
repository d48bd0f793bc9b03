/** The way a write takes from where it enters, and the answer its writer gets. */
import { limits } from '../../../engine/limits.js'
import { RecordClock } from '../../../replication/writes/write-versions.js'
import test, { type ExecutionContext } from 'ava'
import { HybridClock } from '../../../engine/base/hlc.js'
import { Topology } from '../../../engine/topology/topology.js'
import { decodeWrites, type Write } from '../../../engine/write/write.js'
import { type Phase, acceptsWrite } from '../../../replication/membership/phases.js'
import type { WriteCall } from '../../../node/cache/pending-writes.js'
import { systemPorts } from '../../../node/system.js'
import { WriteDispatcher,
  type WriteDispatcherOptions } from '../../../node/cache/write-dispatcher.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
import { ClientRequests } from '../../support/client-requests.js'
import { startCluster } from '../../support/cluster.js'
import { NEVER_SPILLED } from '../../support/cold-shard.js'

const SHAPE = { shards: 4, groups: 2, replicas: 2 }

const NOW_MS = 1_700_000_000_000

/**
 * A dispatcher between a replica in this phase and a forwarder, both of which only note what they
 * are given.
 */
function dispatcherOn (
  phase: Phase | undefined,
  outcome: (write: Write) => Promise<void> = () => Promise.resolve(),
  replicas: readonly string[] = ['here'],
  above = 0
) {
  const [here, elsewhere] = [[] as string[], [] as string[]]
  let operations = 0
  const clock = new HybridClock({ wallMs: () => NOW_MS, monotonicMs: () => 0 }, limits)
  const options: { [name in keyof WriteDispatcherOptions]: unknown } = {
    name: 'prices',
    limits,
    clock,
    writer: 1,
    defaultTimeoutMs: () => 5000,
    nextOperation: () => ++operations,
    monotonic: { monotonicMs: () => 0 },
    ports: systemPorts,
    slicer: { giveWay: () => Promise.resolve() },
    router: { shape: SHAPE, topology: new Topology(SHAPE), replicas: () => replicas, here: 'here' },
    local: {
      held: { phase: () => phase, isAboutToDrop: () => false },
      writes: {
        together: (takeAll: () => void) => takeAll(),
        takes: (_: number, write: Write) => acceptsWrite(phase, write, 0),
        take: (_: number, write: Write) => {
          here.push(write.key)
          return outcome(write)
        }
      },
      shards: {
        ...NEVER_SPILLED,
        homeOf: (key: string) => new Topology(SHAPE).shardOf(key),
        newerVersionFor: () => above
      }
    },
    forwarder: {
      recordClock: new RecordClock(clock, limits),
      forward: (_: number, write: Write, __: unknown, caller: WriteCall) => {
        elsewhere.push(write.key)
        caller.follow(write, outcome(write))
      },
      isFull: false,
      takenHere: () => {},
      has: () => false,
      restamping: {},
      replicaToRead: () => undefined
    },
    onWriteFailed: () => {}
  }
  return { dispatcher: new WriteDispatcher(options as WriteDispatcherOptions), here, elsewhere }
}
const fields = (key: string): Write => ({ key, version: 1, stamp: 1, row: rowOf({ n: 1 }) })
const increment = (key: string): Write => ({
  key,
  version: 1,
  stamp: 1,
  row: NO_ROW,
  operations: [{ kind: 'increment', field: 'n', by: 1, retryUntil: 5 }]
})

for (
  const [phase, fieldsHere, operationsHere] of [[undefined, false, false], ['syncing', true, false],
    ['ready', true, true], ['stale', true, false], ['leaving', true, true], ['stray', true,
    false]] as const
) {
  const taken = `${fieldsHere ? '' : 'no '}fields and ${operationsHere ? '' : 'no '}operations`
  test(`a replica that is ${phase ?? 'not there'} takes ${taken}`, async t => {
    const { dispatcher, here, elsewhere } = dispatcherOn(phase)
    await dispatcher.send(fields('fields'), {})
    await dispatcher.send(increment('operations'), {})
    t.deepEqual(here, [...fieldsHere ? ['fields'] : [], ...operationsHere ? ['operations'] : []])
    t.deepEqual(elsewhere, [...fieldsHere ? [] : ['fields'],
      ...operationsHere ? [] : ['operations']])
  })
}

test('fields go to a replica that has all, where this one may lack something newer', async t => {
  for (const phase of ['syncing', 'ready'] as const) {
    const { dispatcher, here, elsewhere } = dispatcherOn(phase, undefined, ['other', 'here'])
    await dispatcher.send(fields('k'), {})
    await dispatcher.send({ ...fields('event'), version: 0 }, {})
    const all = ['k', 'event'] // the program reads there as well
    t.deepEqual([here, elsewhere], phase === 'ready' ? [all, []] : [[], all])
  }
})

// A replica that had just taken over the placement group lacked an event of the future (seed 347).
test('a write for another replica is newer than what this node still has (SPEC T2)', async t => {
  const above = NOW_MS * 1000 + 5_000_000
  const versions: number[] = []
  const { dispatcher, elsewhere } = dispatcherOn(
    undefined,
    ({ version }) => {
      versions.push(version)
      return Promise.resolve()
    },
    ['there'],
    above
  )
  await dispatcher.send(fields('a'), {})
  t.deepEqual(elsewhere, ['a'])
  t.deepEqual(versions, [above + 1])
})

test('a flush from within a write reports its failure (SPEC B5)', async t => {
  const flushes: Array<Promise<void>> = []
  const { dispatcher } = dispatcherOn('ready', () => {
    flushes.push(dispatcher.flush())
    return new Promise((_, reject) => setImmediate(reject, new Error('refused')))
  })
  void dispatcher.send(fields('a'), {})
  void dispatcher.sendAll([fields('b')], {})
  const told = await Promise.allSettled(flushes)
  t.deepEqual(told.map(({ status }) => status), ['rejected', 'rejected'])
})

/** A client, and the writes that it has sent. */
async function withClient (t: ExecutionContext) {
  const cluster = await startCluster(t, ['a'], { seed: 1, shards: 1, groups: 1, replicas: 1 })
  const cache = await cluster.client('writer')
  const requests = new ClientRequests(cluster, 'writer')
  const sent = () =>
    requests.of('write').flatMap(({ writes, writer }) =>
      writes === undefined ? [] : decodeWrites(writes, writer, limits)
    )
  return { time: cluster.time, cache, sent }
}

test('writes of one call fail together once all have ended, admitting any change made', async t => {
  const { time, cache } = await withClient(t)
  await time.wait(Promise.all(['bad', 'worse'].map(key => cache.increment(key, 'n'))))
  const failureOf = (...keys: string[]) =>
    t.throwsAsync(time.wait(cache.putMany(keys.map(key => [key, { n: 1 }]))), {
      code: 'FIELD_KIND'
    })
  t.like(await failureOf('bad'), { changed: 'no' })
  t.like(await failureOf('bad', 'worse'), { changed: 'no' })
  const partial = await failureOf('bad', 'good')
  t.like(partial, { changed: 'maybe', retryable: false })
  t.regex(partial.message, /; other parts of the call may have been written/)
  t.deepEqual(await time.wait(cache.get('good')), { n: 1 })
})

test('a time to live is counted from the event time, or from now', async t => {
  const { time, cache, sent } = await withClient(t)
  const nowMs = time.wallMs()
  const at = nowMs - 1000
  for (const [i, options] of [{ ttlMs: 1500 }, { at, ttlMs: 0.0005 }, { at }].entries()) {
    await time.wait(cache.put(`k${i}`, { n: 1 }, options))
  }
  t.deepEqual(sent().map(({ expires }) => expires), [(nowMs + 1500) * 1000, at * 1000 + 1,
    undefined])
  t.is(sent()[2]?.version, at * 1000)
})

test('the stamp before that of an event is given to no other write (SPEC E10)', async t => {
  const { time, cache, sent } = await withClient(t)
  const at = time.wallMs() - 1000
  await time.wait(Promise.all([
    ...[0, 1, 2].map(i => cache.put(`event${i}`, { n: 1 }, { at })),
    ...[0, 1, 2].map(i => cache.put(`other${i}`, { n: 1 }))
  ]))
  const stamps = sent().map(({ stamp }) => stamp)
  const events = sent().filter(({ key }) => key.startsWith('event'))
  t.deepEqual(events.map(({ stamp }) => stamps.includes(stamp - 1)), [false, false, false])
})
