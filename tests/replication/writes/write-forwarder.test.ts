/**
 * Writes on their way to a replica that refuses, hears twice or died meanwhile; whole clusters of
 * them are in tests/node.
 */
import { limits, limitsWith } from '../../../engine/limits.js'
import test from 'ava'
import { BusyError, ClosedError, type MillpondError, StoreError, TimeoutError, UnavailableError,
  WriteConcernError } from '../../../engine/errors.js'
import { HybridClock } from '../../../engine/base/hlc.js'
import { writeIdentityOf, type Write } from '../../../engine/write/write.js'
import { InProcessNetwork } from '../../../replication/transport/in-process-network.js'
import { Topology } from '../../../engine/topology/topology.js'
import { Messenger } from '../../../replication/transport/messenger.js'
import type { Router } from '../../../replication/membership/router.js'
import { subjectsOf } from '../../../replication/transport/subjects.js'
import { WriteForwarder } from '../../../replication/writes/write-forwarder.js'
import { WriteServer } from '../../../replication/writes/write-server.js'
import { timingWith } from '../../support/timing.js'
import { VirtualTime } from '../../support/virtual-time.js'
import { NO_ROW, rowOf, fieldsIn } from '../../../engine/row/row.js'

const topology = new Topology({ shards: 4, groups: 2 })

/**
 * A forwarder that believes that incarnation 1 is running, and a replica that takes a write as
 * `take` says.
 */
function forwarding (
  take: (write: Write, timeoutMs: number) => Promise<void>,
  { duplicate = 0, loss = 0, life = 1, clock = {}, replicas = ['holder'], above = () => 0 }: {
    duplicate?: number,
    loss?: number,
    life?: number,
    clock?: { skewMs?: number },
    replicas?: readonly string[],
    above?: (write: Write) => number
  } = {}
) {
  const time = new VirtualTime(1)
  const ports = time.ports('both')
  const faults = { duplicate, loss, delayMs: [0, 3] } as const
  const network = new InProcessNetwork({ limits, ...ports, faults })
  const subjects = subjectsOf('test')
  const messengerOf = (name: string) =>
    new Messenger({ transport: network.connect(name), ports, limits, onEvent: () => {} })
  const ownClock = { ...ports.clock, wallMs: () => ports.clock.wallMs() + (clock.skewMs ?? 0) }
  const server = new WriteServer({
    incarnation: life,
    replicatorOf: () => ({
      writes: {
        together: takeAll => takeAll(),
        take: (_, write, __, timeoutMs) => take(write, timeoutMs)
      },
      shards: {
        homeOf: key => topology.shardOf(key),
        takesAtOnce: () => true,
        withShard: (_, __, work) => work(),
        newerVersionFor: (_, write) => above(write)
      }
    }),
    clock: new HybridClock(ownClock, limits),
    monotonic: ports.clock,
    limits
  })
  messengerOf('holder').serve(subjects.writes('holder'), batch => server.take(batch))
  let silent = 0
  messengerOf('silent').serve(subjects.writes('silent'), () => {
    silent++
    return new Promise(() => {})
  })
  const router = {
    topology,
    replicas: () => replicas,
    incarnationOf: () => 1
  } as unknown as Router
  const forwarder = new WriteForwarder(
    {
      cache: 'prices',
      limits,
      timing: timingWith({ requestTimeoutMs: 1000 }),
      ports,
      messenger: messengerOf('writer'),
      subjects,
      onEvent: () => {}
    },
    router,
    new HybridClock(ports.clock, limits),
    1
  )
  return { time, network, nowMs: ports.clock.wallMs(), forwarder, silent: () => silent }
}
const put: Write = { key: 'k', version: 1, stamp: 1, row: rowOf({ n: 1 }) }
const increment: Write = {
  key: 'k',
  version: 1,
  stamp: 1,
  row: NO_ROW,
  operations: [{ kind: 'increment', field: 'n', by: 1 }],
  entered: { writer: 1, sequence: 1 }
}

test('an increment its replica could not take yet is taken by the same replica later', async t => {
  let attempts = 0
  const { time, forwarder } = forwarding(() =>
    ++attempts < 3
      ? Promise.reject(new UnavailableError('not held here yet'))
      : Promise.resolve()
  )
  await time.wait(forwarder.submit(0, increment, 'buffered', 5000))
  t.is(attempts, 3)
})

// Each attempt had the time of one request, however much the call had.
test('a put with time enough gets over a link that is slower than a request (SPEC K1)', async t => {
  const { time, network, forwarder } = forwarding(() => Promise.resolve())
  network.setFaults({ delayMs: [700, 700] })
  await t.notThrowsAsync(time.wait(forwarder.submit(0, put, 'buffered', 20_000)))
})

test('a batch that arrives twice is taken once, refused or not (SPEC R11, R12)', async t => {
  let [calls, counted] = [0, 0]
  const { time, forwarder } = forwarding(() => {
    if (++calls % 2 === 1) return Promise.reject(new UnavailableError('not held here yet'))
    counted++
    return Promise.resolve()
  }, { duplicate: 1 })
  for (let i = 0; i < 20; i++) await time.wait(forwarder.submit(0, increment, 'buffered', 5000))
  await time.advance(1000)
  t.deepEqual([calls, counted], [40, 20])
})

test('a batch that is lost, or its answer, is sent again: it counts once (SPEC K1)', async t => {
  let counted = 0
  const { time, forwarder } = forwarding(async () => {
    counted++
  }, { loss: 0.3, duplicate: 0.2 })
  for (let i = 0; i < 50; i++) await time.wait(forwarder.submit(0, increment, 'all', 60_000))
  t.is(counted, 50)
  await time.advance(1000)
  t.is(counted, 50)
  t.is(time.pending('both'), 0)
})

test('a write that was lost is not sent again once its caller has given it up', async t => {
  let counted = 0
  const { time, network, forwarder } = forwarding(async () => {
    counted++
  }, { loss: 1 })
  const ending = new AbortController()
  const given = forwarder.submit(0, increment, 'buffered', 60_000, { signal: ending.signal })
  const ended = t.throwsAsync(given, { code: 'ABORTED' })
  await time.advance(50)
  ending.abort()
  await time.wait(ended)
  network.setFaults({ loss: 0 })
  await time.advance(10_000)
  t.is(counted, 0)
})

test('writes that were given up count until their batch is forgotten (SPEC B1)', async t => {
  const { time, forwarder } = forwarding(() => new Promise(() => {}))
  const ending = new AbortController()
  const full = (): boolean => forwarder.isFull
  const given = Array.from(
    { length: limits.maxWritesInFlight },
    (_, n) =>
      forwarder.submit(0, { ...put, key: `k${n}` }, 'buffered', 60_000, { signal: ending.signal })
  )
  await time.advance(10)
  ending.abort()
  await Promise.allSettled(given)
  await t.throwsAsync(Promise.all(given), { code: 'ABORTED' })
  t.is(forwarder.pendingCalls, 0)
  t.true(full())
  await time.advance(1000)
  t.false(full())
})

test('a copy of a write leaves the replicas only the time that is left (SPEC K1)', async t => {
  const given: number[] = []
  const { time, network, forwarder } = forwarding(async (_, timeoutMs) => {
    given.push(timeoutMs)
  }, { loss: 1 })
  const taken = forwarder.submit(0, put, 'all', 2000)
  await time.advance(50)
  network.setFaults({ loss: 0 })
  await time.wait(taken)
  t.is(given.length, 1)
  t.true((given[0] as number) < 1500, String(given))
})

test('a write refused as too far ahead is not taken by a later copy of it (SPEC R12)', async t => {
  let taken = 0
  const clock = { skewMs: -120_000 }
  const { time, nowMs, forwarder } = forwarding(() => {
    taken++
    return Promise.resolve()
  }, { duplicate: 1, clock })
  const version = nowMs * 1000
  const refused = t.throwsAsync(
    forwarder.submit(
      0,
      { key: 'k', version, stamp: version, row: rowOf({ n: 1 }) },
      'buffered',
      5000
    ),
    {
      code: 'VERSION_IN_FUTURE',
      message: /the clock of its writer is [\d.]+ s ahead of the clock of this process/
    }
  )
  await time.wait(refused.then(() => {
    clock.skewMs = 0
  }))
  await time.advance(1000)
  t.is(taken, 0)
})

test('a batch for an earlier incarnation is left alone as uncertain (SPEC R11)', async t => {
  let taken = 0
  const { time, forwarder } = forwarding(() => {
    taken++
    return Promise.resolve()
  }, { life: 2 })
  await time.wait(
    t.throwsAsync(forwarder.submit(0, increment, 'buffered', 100), { code: 'TIMEOUT' })
  )
  t.is(taken, 0)
})

test('an increment with an id is tried elsewhere when no answer comes (SPEC R11, E9)', async t => {
  const taken: Write[] = []
  const { time, forwarder, silent } = forwarding(write => {
    taken.push(write)
    return Promise.resolve()
  }, { replicas: ['silent', 'holder'] })
  const once: Write = {
    ...increment,
    entered: writeIdentityOf('order 17'),
    operations: [{ kind: 'increment', field: 'n', by: 1, once: true }]
  }
  await time.wait(forwarder.submit(0, once, 'buffered', 600))
  t.is(silent(), 1)
  t.deepEqual(taken.map(({ entered }) => entered), [writeIdentityOf('order 17')])
})

test('a write ends when its time is up, though its replica is silent (SPEC K1)', async t => {
  const { time, forwarder } = forwarding(() => new Promise(() => {}))
  const begunMs = time.nowMs
  for (const concern of ['buffered', 'durable', 'all'] as const) {
    const late = forwarder.submit(0, put, concern, 300)
    t.like(await time.wait(t.throwsAsync(late)), { code: 'TIMEOUT', changed: 'maybe' })
  }
  t.is(time.nowMs - begunMs, 900)
})

test('a silent replica leaves the next one its part of the time (SPEC K1)', async t => {
  for (const concern of ['buffered', 'durable'] as const) {
    const { time, forwarder, silent } = forwarding(() => Promise.resolve(), {
      replicas: ['silent', 'holder']
    })
    const begunMs = time.nowMs
    await time.wait(forwarder.submit(0, put, concern, 600), concern)
    t.is(silent(), 1)
    t.true(time.nowMs - begunMs < 600)
  }
})

test('a store that takes too long leaves the next one its part of the time (SPEC K1)', async t => {
  const late = (timeoutMs: number): Promise<never> =>
    new Promise((_resolve, reject) => {
      time.ports('owner').timers.after(
        timeoutMs,
        () => reject(new TimeoutError('the store', timeoutMs))
      )
    })
  let asked = 0
  const { time, forwarder } = forwarding(
    (_, timeoutMs) => ++asked === 1 ? late(timeoutMs) : Promise.resolve(),
    { replicas: ['holder', 'holder'] }
  )
  await time.wait(forwarder.submit(0, put, 'durable', 600))
  t.is(asked, 2)
})

test('the only replica that can make a write durable has all the time (SPEC K1)', async t => {
  const waitsMs: number[] = []
  const { time, forwarder } = forwarding((_, timeoutMs) => {
    waitsMs.push(timeoutMs)
    return Promise.resolve()
  })
  await time.wait(forwarder.submit(0, put, 'durable', 30_000))
  t.true(waitsMs[0] as number > 20_000)
})

test('an increment that nobody is there to take has changed nothing (SPEC K3)', async t => {
  const { time, forwarder } = forwarding(() => Promise.resolve(), { replicas: [] })
  const begunMs = time.nowMs
  const error = await time.wait(
    t.throwsAsync(forwarder.submit(0, increment, 'buffered', 300), {
      code: 'TIMEOUT',
      message: /no replica of .* is reachable/
    })
  )
  t.like(error, { changed: 'no' })
  t.is(time.nowMs - begunMs, 300)
})

test('the replicas get less time than the writer has, so that it hears how far it got', async t => {
  const { time, forwarder } = forwarding((_, timeoutMs) =>
    new Promise((_resolve, reject) => {
      time.ports('holder').timers.after(
        timeoutMs,
        () => reject(new WriteConcernError('all', 1, 3, timeoutMs))
      )
    })
  )
  t.like(await time.wait(t.throwsAsync(forwarder.submit(0, put, 'all', 300))), {
    code: 'WRITE_CONCERN',
    timeoutMs: 300
  })
})

test('a writer that never pauses does not put the sending of its writes off', async t => {
  const armed: number[] = []
  const time = new VirtualTime(1)
  const ports = time.ports('both')
  const network = new InProcessNetwork({ limits, ...ports })
  const timers = {
    after: (delayMs: number, fn: () => void) => {
      armed.push(delayMs)
      return time.ports('forwarder').timers.after(delayMs, fn)
    }
  }
  const forwarder = new WriteForwarder(
    {
      cache: 'prices',
      limits: limitsWith({ maxWritesPerBatch: 4 }),
      timing: timingWith({ requestTimeoutMs: 1000 }),
      ports: { ...ports, timers },
      messenger: new Messenger({
        transport: network.connect('w'),
        ports,
        limits,
        onEvent: () => {}
      }),
      subjects: subjectsOf('test'),
      onEvent: () => {}
    },
    { topology, replicas: () => [] } as unknown as Router,
    new HybridClock(
      ports.clock,
      limits
    ),
    1
  )
  for (let i = 0; i < 50; i++) forwarder.submit(0, increment, 'buffered', 1000).catch(() => {})
  t.deepEqual(armed, [1000, 0])
  forwarder.close()
  await time.advance(10)
})

test('a write that failed here says so when it cannot be sent elsewhere either (SPEC K4)', t => {
  const { forwarder } = forwarding(async () => {})
  const triedHere = new StoreError('the disk is full')
  while (forwarder.pendingCalls < limits.maxWritesInFlight) {
    void forwarder.submit(0, { ...put, key: `k${forwarder.pendingCalls}` }, 'durable', 1000).catch(
      () => {}
    )
  }
  const submit = (options: object) => () => forwarder.submit(0, put, 'durable', 1000, options)
  t.throws(submit({}), { instanceOf: BusyError })
  t.is(t.throws(submit({ triedHere })), triedHere)
  forwarder.close()
  t.throws(submit({}), { instanceOf: ClosedError })
  t.is(t.throws(submit({ triedHere })), triedHere)
})

test('a write with a stale timestamp is restamped above the record, and sent again', async t => {
  const taken: Write[] = []
  const asked: number[] = []
  const { time, nowMs, forwarder } = forwarding(write => {
    taken.push(write)
    return Promise.resolve()
  }, {
    above: ({ version }) => {
      asked.push(version)
      return version < standing ? standing : 0
    }
  })
  const standing = (nowMs + 30_000) * 1000
  await time.wait(forwarder.submit(0, put, 'majority', 5000))
  t.deepEqual(asked, [1, standing + 1])
  t.deepEqual(taken, [{ ...put, version: standing + 1, stamp: standing + 1, hasOwnKey: true }])
  const dated = { ...put, stamp: 2 }
  await time.wait(forwarder.submit(0, dated, 'buffered', 5000))
  t.deepEqual(
    taken.slice(1),
    [{ ...dated, hasOwnKey: true }],
    'an event time is taken as it is (SPEC T2)'
  )
  await time.wait(forwarder.submit(
    0,
    { ...increment, entered: { writer: 1, sequence: 5 } },
    'buffered',
    5000
  ))
  t.like(
    taken[2],
    { version: standing + 2, stamp: standing + 2, entered: { writer: 1, sequence: 5 } },
    'an operation stays the same one (SPEC E9)'
  )
})

test('a later write that failed takes nothing from one that is acknowledged (SPEC T2)', async t => {
  const taken: number[] = []
  let hasFailed = false
  const { time, forwarder, nowMs } = forwarding(({ row, version }) => {
    if (fieldsIn(row)['n'] === 2) return new Promise(() => {})
    if (!hasFailed) return Promise.reject(new UnavailableError('not held here yet'))
    taken.push(version)
    return Promise.resolve()
  }, { above: ({ version }) => hasFailed && version < stands() ? stands() : 0 })
  const stands = (): number => nowMs * 1000 + 5_000_000
  const first = forwarder.submit(0, put, 'buffered', 5000)
  const later = { ...put, version: 2, stamp: 2, fields: { n: 2 } }
  await t.throwsAsync(time.wait(forwarder.submit(0, later, 'buffered', 150)), { code: 'TIMEOUT' })
  hasFailed = true
  await time.wait(first)
  t.is(taken.length, 1)
  t.true((taken[0] ?? 0) > stands())
})

test('a version far in the future fails at once, and nothing changes (SPEC T2)', async t => {
  let taken = 0
  const { time, nowMs, forwarder } = forwarding(() => {
    taken++
    return Promise.resolve()
  }, { above: () => (nowMs + 86_400_000) * 1000 })
  const refused = t.throwsAsync(forwarder.submit(0, put, 'buffered', 5000), {
    code: 'SHADOWED',
    message: /^"k": the record has a timestamp [\d.]+ s ahead of the clock of this process,/
  })
  const error = await time.wait(refused) as MillpondError | undefined
  t.is(error?.changed, 'no')
  t.is(taken, 0)
})

test('a signal that throws as it is listened to ends the call before anything is sent', t => {
  const { forwarder, time } = forwarding(() => Promise.resolve())
  const signal = {
    aborted: false,
    addEventListener: () => {
      throw new Error('no listeners here')
    },
    removeEventListener: () => {}
  } as unknown as AbortSignal
  const submit = (): unknown => forwarder.submit(0, put, 'buffered', 1000, { signal })
  t.throws(submit, { message: 'no listeners here' })
  t.throws(submit, { message: 'no listeners here' }, 'nor is it taken for listened to')
  t.is(forwarder.pendingCalls, 0)
  t.is(time.pending('writer'), 0)
})
