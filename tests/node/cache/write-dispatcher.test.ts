/** The way a write takes from where it enters, and the answer its writer gets. */
import { limits } from '../../../engine/limits.js'
import { RecordClock } from '../../../replication/writes/write-versions.js'
import test from 'ava'
import { KindError } from '../../../engine/errors.js'
import { HybridClock } from '../../../engine/base/hlc.js'
import { Topology } from '../../../engine/topology/topology.js'
import type { Write } from '../../../engine/write/write.js'
import { type Phase, acceptsWrite } from '../../../replication/membership/phases.js'
import type { WriteCall } from '../../../node/cache/pending-writes.js'
import { systemPorts } from '../../../node/system.js'
import { WriteDispatcher,
  type WriteDispatcherOptions } from '../../../node/cache/write-dispatcher.js'
import { NO_ROW, rowOf } from '../../../engine/row/row.js'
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

test('writes of one call fail together once all have ended, admitting any change made', async t => {
  const refused = new KindError('field n is a counter')
  const some = dispatcherOn(
    'ready',
    ({ key }) => key === 'bad' ? Promise.reject(refused) : Promise.resolve()
  )
  await some.dispatcher.sendAll([fields('a'), fields('b')], {})
  t.is(await t.throwsAsync(some.dispatcher.sendAll([fields('bad')], {})), refused)
  t.is(await t.throwsAsync(some.dispatcher.sendAll([fields('bad'), fields('bad')], {})), refused)
  const error = await t.throwsAsync(some.dispatcher.sendAll([fields('bad'), fields('a')], {}), {
    code: 'FIELD_KIND',
    message: /field n is a counter; other parts of the call may have been written/
  })
  t.like(error, { changed: 'maybe', retryable: false })
})

test('a time to live is counted from the event time, or from now', t => {
  const { dispatcher } = dispatcherOn('ready')
  t.is(dispatcher.stamped('k', NO_ROW, { ttlMs: 1500 }).expires, (NOW_MS + 1500) * 1000)
  t.is(dispatcher.stamped('k', NO_ROW, { at: 5000, ttlMs: 0.0005 }).expires, 5_000_001)
  t.like(dispatcher.stamped('k', NO_ROW, { at: 5000 }), { version: 5_000_000, expires: undefined })
})

test('the stamp before that of an event is given to no other write (SPEC E10)', t => {
  const { dispatcher } = dispatcherOn('ready')
  const events = Array.from(
    { length: 3 },
    () => dispatcher.stamped('k', NO_ROW, { at: NOW_MS - 1000 }).stamp
  )
  const others = Array.from({ length: 3 }, () => dispatcher.stamped('k', NO_ROW, {}).stamp)
  const all = [...events, ...others]
  for (const stamp of events) t.false(all.includes(stamp - 1))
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
