/** Membership: who joins, who leaves and why, and what one node hears of its own name. */
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import { TURN_BUDGET_MS } from '../../../engine/time-slices.js'
import { helloLingerMs, heartbeatSoonMs, intervals } from '../../../engine/timing.js'
import type { ReplicationEvent } from '../../../replication/events.js'
import { MAX_TIMING_REPORTS } from '../../../replication/membership/failure-detector.js'
import { NO_FAULTS, InProcessNetwork } from '../../../replication/transport/in-process-network.js'
import type { CacheState, Heartbeat } from '../../../replication/membership/heartbeat.js'
import { Membership } from '../../../replication/membership/membership.js'
import { Messenger } from '../../../replication/transport/messenger.js'
import { subjectsOf } from '../../../replication/transport/subjects.js'
import { cacheStateWith, encodeWhole, heartbeatWith } from '../../support/heartbeats.js'
import { timingWith } from '../../support/timing.js'
import { VirtualTime } from '../../support/virtual-time.js'

const subjects = subjectsOf('unit')
const timing = timingWith({ heartbeatMs: 100, failureTimeoutMs: 400 })

const beatWith = (given: Partial<Heartbeat> = {}): unknown[] =>
  encodeWhole(heartbeatWith({ timing: { heartbeatMs: 100, failureTimeoutMs: 400 }, ...given }))

function world (seed = 1) {
  const time = new VirtualTime(seed)
  const network = new InProcessNetwork({ limits, ...time.ports('network') })
  const events: string[] = []
  /** How long the work of each process took: virtual time stands still meanwhile. */
  const spent = new Map<string, number>()
  const spend = (connection: string, ms: number): void => {
    spent.set(connection, (spent.get(connection) ?? 0) + ms)
  }
  const open = (connection: string, id: string | undefined, incarnation = 1) => {
    const { clock, ...others } = time.ports(connection)
    const monotonicMs = (): number => clock.monotonicMs() + (spent.get(connection) ?? 0)
    const ports = { ...others, clock: { ...clock, monotonicMs } }
    const onEvent = (event: ReplicationEvent): void => {
      if (event.type === 'member-joined') {
        events.push(`${connection}: ${event.node} ${event.incarnation} joined`)
      } else if (event.type === 'member-left') {
        events.push(`${connection}: ${event.node} ${event.incarnation} left, ${event.why}`)
      } else if (event.type === 'name-taken') {
        events.push(`${connection}: ${event.node} taken by ${event.incarnation}`)
      } else events.push(event.type)
    }
    const transport = network.connect(connection)
    const messenger = new Messenger({ transport, ports, limits, onEvent })
    const context = { limits, timing, messenger, subjects, ports, onEvent }
    const membership = new Membership(
      context,
      id === undefined ? { minimumPace: { heartbeatMs: 0, failureTimeoutMs: 0 } } : {
        id,
        incarnation,
        describe: () => ({
          weight: 2,
          zone: 'z',
          caches: {
            prices: cacheStateWith({
              shards: 4,
              groups: 2,
              replicas: 2,
              held: [[0, 7, 'root', 'cursors', 'ready']]
            })
          }
        })
      }
    )
    return { membership, messenger }
  }
  const take = (): string[] => events.splice(0).sort()
  return { time, network, open, take, spend }
}

test('nodes learn of each other, and of what they hold, within a heartbeat', async t => {
  const { time, open, take } = world()
  const [a, b] = [open('a', 'a'), open('b', 'b', 2)]
  a.membership.start()
  b.membership.start()
  await time.advance(20)
  t.deepEqual(take(), ['a: b 2 joined', 'b: a 1 joined'])
  t.like(a.membership.members.get('b'), { id: 'b', incarnation: 2, weight: 2, zone: 'z' })
  t.deepEqual(a.membership.members.get('b')?.caches['prices']?.held.get(0), {
    sequence: 7,
    root: 'root',
    cursorRoot: 'cursors',
    phase: 'ready'
  })
  await time.advance(5000)
  t.deepEqual(take(), [])
})

test('a node that only listens is heard of by nobody, and gets an answer to its hello', async t => {
  const { time, open, take } = world()
  const a = open('a', 'a')
  a.membership.start()
  await time.advance(1030)
  const client = open('client', undefined)
  client.membership.hello()
  await time.advance(15)
  t.deepEqual(take(), ['client: a 1 joined'])
  t.is(a.membership.members.size, 0)
})

test('a node sends heartbeats while incoming messages delay its timers (SPEC R15)', async t => {
  const { time, open, spend } = world()
  const a = open('a', 'a')
  const watcher = open('watcher', undefined)
  a.membership.start()
  let busyMs = 0
  let heartbeats = 0
  a.messenger.on('work', 'deltas', costMs => {
    spend('a', costMs as number)
    busyMs += costMs as number
  })
  watcher.membership.onHeartbeat(() => heartbeats++)
  await time.advance(1030)
  const heartbeatsDuring = async (messages: number, costMs: number): Promise<number> => {
    const before = heartbeats
    for (let i = 0; i < messages; i++) watcher.messenger.send('work', 'deltas', costMs)
    await time.advance(10)
    return heartbeats - before
  }
  t.is(await heartbeatsDuring(100, 0), 0)
  const sent = await heartbeatsDuring(100, 30)
  t.is(busyMs, 3000)
  t.true(sent > busyMs / timing.failureTimeoutMs, `${sent} heartbeats`)
  t.true(sent <= busyMs / timing.heartbeatMs, `${sent} heartbeats`)
})

test('a node hears its peers while incoming messages delay its timers (SPEC R15)', async t => {
  const { time, open, spend } = world()
  const [a, b] = [open('a', 'a'), open('b', 'b', 2)]
  a.membership.start()
  b.membership.start()
  a.messenger.on('work', 'deltas', () => spend('a', 30))
  await time.advance(1030)
  const wasAway = new Set<boolean>()
  const isDeaf = new Set<unknown>()
  a.membership.onHeartbeat((_, how) => wasAway.add(how.wasAway))
  b.membership.onHeartbeat(member => isDeaf.add(member.isDeaf))
  for (let i = 0; i < 100; i++) {
    b.messenger.send('work', 'deltas', i)
    if (i % 3 === 0) b.membership.heartbeatNow()
  }
  await time.advance(300)
  t.deepEqual({ wasAway, isDeaf }, { wasAway: new Set([false]), isDeaf: new Set([false]) })
})

test('a thousand clients that connect at once are answered together (SPEC R5)', async t => {
  const { time, open } = world()
  const a = open('a', 'a')
  a.membership.start()
  const watcher = open('watcher', undefined)
  let heartbeats = 0
  watcher.membership.onHeartbeat(() => heartbeats++)
  await time.advance(1000)
  const before = heartbeats
  const saidMs = time.nowMs
  for (let i = 0; i < 1000; i++) {
    watcher.membership.hello()
    await time.advance(1)
  }
  const regular = (time.nowMs - saidMs) / timing.heartbeatMs
  t.true(heartbeats - before <= 2 * regular + 1, `${heartbeats - before} heartbeats`)
  const last = open('last', undefined)
  last.membership.hello()
  await time.advance(helloLingerMs(timing) + heartbeatSoonMs(timing))
  t.is(last.membership.members.size, 1)
  const after = heartbeats
  await time.advance(1000)
  t.is(heartbeats - after, 1000 / timing.heartbeatMs, 'nothing is left to answer')
})

for (const apartMs of [0, 30]) {
  const when = apartMs === 0 ? 'at once' : 'one after the other'
  test(`of two processes begun ${when} under one name, the greater learns it is taken`, async t => {
    for (const [first, second] of [[5, 9], [9, 5]] as const) {
      const { time, open, take } = world()
      const one = open('one', 'a', first)
      one.membership.hello()
      await time.advance(apartMs)
      const two = open('two', 'a', second)
      two.membership.hello()
      await time.advance(50)
      t.deepEqual(take(), [`${first > second ? 'one' : 'two'}: a taken by 5`])
      t.deepEqual(
        [one.membership.takenBy, two.membership.takenBy],
        first > second ? [5, undefined] : [undefined, 5]
      )
    }
  })
}

test('a goodbye counts at once, silence after the failure timeout', async t => {
  const { time, network, open, take } = world()
  const nodes = ['a', 'b', 'c'].map((id, i) => open(id, id, i + 1))
  for (const { membership } of nodes) membership.start()
  await time.advance(200)
  take()
  nodes[1]?.membership.close()
  await time.advance(1)
  t.deepEqual(take(), ['a: b 2 left, goodbye', 'c: b 2 left, goodbye'])
  network.kill('c')
  time.kill('c')
  await time.advance(300)
  t.deepEqual(take(), [])
  await time.advance(250)
  t.deepEqual(take(), ['a: c 3 left, silent'])
})

test('a few lost heartbeats do not make a node leave', async t => {
  const { time, network, open, take } = world(7)
  const nodes = ['a', 'b'].map((id, i) => open(id, id, i + 1))
  for (const { membership } of nodes) membership.start()
  await time.advance(200)
  take()
  network.partition('a', 'b')
  await time.advance(290)
  network.heal()
  await time.advance(2000)
  t.deepEqual(take(), [])
})

test('a node that was started again under its name replaces its former incarnation', async t => {
  const { time, network, open, take } = world()
  const a = open('a', 'a')
  a.membership.start()
  open('b', 'b', 2).membership.start()
  await time.advance(200)
  take()
  network.kill('b')
  time.kill('b')
  open('b', 'b', 3).membership.start()
  await time.advance(20)
  t.deepEqual(take(), ['a: b 2 left, replaced', 'a: b 3 joined', 'b: a 1 joined'])
  t.is(a.membership.members.get('b')?.incarnation, 3)
})

// Messages may be late or doubled. An ended incarnation never comes back, whatever still arrives
// of it.
test('a heartbeat after the goodbye of its incarnation does not revive it', async t => {
  const { time, network, open, take } = world()
  const [a, b] = [open('a', 'a'), open('b', 'b', 2)]
  a.membership.start()
  b.membership.start()
  await time.advance(200)
  take()
  network.setFaults({ delayMs: [50, 50] })
  b.membership.heartbeatSoon()
  await time.advance(15)
  network.setFaults(NO_FAULTS)
  b.membership.close()
  await time.advance(200)
  t.deepEqual(take(), ['a: b 2 left, goodbye'])
})

test('a late heartbeat of a former incarnation does not replace the present one', async t => {
  const { time, open, take } = world()
  const a = open('a', 'a')
  a.membership.start()
  const b = open('b', 'b', 2)
  b.membership.start()
  await time.advance(200)
  take()
  for (const incarnation of [8, 9, 8]) {
    a.messenger.send(subjects.heartbeat('c'), 'heartbeat', beatWith({ incarnation }))
  }
  await time.advance(50)
  t.deepEqual(take().filter(line => line.startsWith('a:')), ['a: c 8 joined',
    'a: c 8 left, replaced', 'a: c 9 joined'])
})

test('a node that hears another process under its own name says so once', async t => {
  const { time, open, take } = world()
  const [a, twin] = [open('a', 'a', 1), open('twin', 'a', 2)]
  a.membership.start()
  await time.advance(10)
  twin.membership.start()
  await time.advance(500)
  t.deepEqual(take(), ['a: a taken by 2', 'twin: a taken by 1'])
  t.is(a.membership.takenBy, 2)
})

test('a heartbeat that is not shaped as one is refused', async t => {
  const { time, open, take } = world()
  const a = open('a', 'a')
  const bad = [
    null,
    1,
    {},
    heartbeatWith(),
    ['x', ...beatWith().slice(1)],
    beatWith({ caches: { p: { shards: 1, held: [] } as unknown as CacheState } }),
    ...['beganMs', 'hears', 'timing'].map(field => beatWith({ [field]: undefined })),
    ...['store', 'isStored', 'keepsFetched'].map(field =>
      beatWith({ caches: { p: cacheStateWith({ [field]: undefined }) } })
    )
  ]
  for (const value of bad) a.messenger.send(subjects.heartbeat('x'), 'heartbeat', value)
  await time.advance(10)
  t.deepEqual(take(), bad.map(() => 'message-refused'))
  t.is(a.membership.members.size, 0)
})

test('the slowest timing in view counts, until its node has left (SPEC R13)', async t => {
  const { time, open, take } = world()
  const [a, b] = [open('a', 'a'), open('b', 'b', 2)]
  a.membership.start()
  b.membership.start()
  await time.advance(20)
  t.deepEqual(a.membership.pace, { heartbeatMs: 100, failureTimeoutMs: 400 })
  take()
  const heartbeat = beatWith({ timing: { heartbeatMs: 300, failureTimeoutMs: 1000 } })
  b.messenger.send(subjects.heartbeat('x'), 'heartbeat', heartbeat)
  await time.advance(900)
  t.deepEqual(a.membership.pace, { heartbeatMs: 300, failureTimeoutMs: 1000 })
  t.deepEqual(take(), ['a: x 9 joined', 'b: x 9 joined', 'timing-differs', 'timing-differs'])
  await time.advance(500)
  t.deepEqual(take(), ['a: x 9 left, silent', 'b: x 9 left, silent', 'timing-agrees',
    'timing-agrees'])
  t.deepEqual(a.membership.pace, { heartbeatMs: 100, failureTimeoutMs: 400 })
})

test('a faster timing than the own changes nothing, and is said to differ (SPEC R13)', async t => {
  const { time, open, take } = world()
  const a = open('a', 'a')
  a.membership.start()
  const heartbeat = beatWith({ timing: { heartbeatMs: 20, failureTimeoutMs: 60 } })
  a.messenger.send(subjects.heartbeat('x'), 'heartbeat', heartbeat)
  await time.advance(300)
  t.deepEqual(take(), ['a: x 9 joined', 'timing-differs'])
  t.deepEqual(a.membership.pace, { heartbeatMs: 100, failureTimeoutMs: 400 })
})

test('a heartbeat that comes late takes nothing back that a later one said', async t => {
  const { time, open } = world()
  const a = open('a', 'a')
  for (const [count, weight] of [[5, 1], [7, 0], [6, 1], [7, 1]] as const) {
    a.messenger.send(subjects.heartbeat('x'), 'heartbeat', beatWith({ count, weight }))
  }
  await time.advance(10)
  t.is(a.membership.members.get('x')?.weight, 0)
})

test('no heartbeat can set a timing that no configuration could (SPEC R13)', async t => {
  const { time, open, take } = world()
  const a = open('a', 'a')
  const absurd = { heartbeatMs: Number.MAX_VALUE, failureTimeoutMs: Infinity }
  a.messenger.send(subjects.heartbeat('x'), 'heartbeat', beatWith({ timing: absurd }))
  await time.advance(10)
  t.deepEqual(a.membership.pace, { heartbeatMs: 60_000, failureTimeoutMs: 600_000 })
  take()
  for (const bad of [1, {}, { heartbeatMs: NaN, failureTimeoutMs: 1 }, { heartbeatMs: '1' }]) {
    a.messenger.send(
      subjects.heartbeat('y'),
      'heartbeat',
      beatWith({ timing: bad as Heartbeat['timing'] })
    )
  }
  await time.advance(10)
  t.deepEqual(take(), Array.from({ length: 4 }, () => 'message-refused'))
})

for (
  const [what, incarnations, timings] of [
    ['a node whose timing changes with every heartbeat', 1, [[110, 400], [111, 400]]],
    ['a node that starts again and again with another timing', 100, [[150, 450]]]
  ] as const
) {
  test(`${what} hides no silence, and is told of a few times (SPEC R13)`, async t => {
    const { time, open, take } = world()
    const [a, client] = [open('a', 'a'), open('client', undefined)]
    a.membership.start()
    const heartbeat = (id: string, count: number): void => {
      const [heartbeatMs, failureTimeoutMs] = timings[count % timings.length] ?? [0, 0]
      a.messenger.send(
        subjects.heartbeat(id),
        'heartbeat',
        beatWith({
          count: count + 1,
          incarnation: 9 + count % incarnations,
          timing: { heartbeatMs, failureTimeoutMs }
        })
      )
    }
    a.messenger.send(subjects.heartbeat('ghost'), 'heartbeat', beatWith())
    for (let count = 0; count < 50; count++) {
      heartbeat('x', count)
      await time.advance(60)
    }
    t.false(a.membership.members.has('ghost'))
    t.false(client.membership.members.has('ghost'))
    const told = take().filter(line => line.startsWith('timing-'))
    t.true(told.length > 0 && told.length <= 2 * MAX_TIMING_REPORTS, told.join())
    await time.advance(2 * intervals.timingReportMs)
    t.like(a.membership.pace, { heartbeatMs: 100, failureTimeoutMs: 400 })
    t.true([...told, ...take()].includes('timing-agrees'), 'the end of it is told, if late')
  })
}

test('a view is of another version when a node joins, leaves, or changes a phase', async t => {
  const { time, open } = world()
  const [a, b] = [open('a', 'a'), open('b', 'b', 2)]
  a.membership.start()
  const alone = a.membership.viewVersion
  b.membership.start()
  await time.advance(20)
  const together = a.membership.viewVersion
  t.true(together > alone)
  await time.advance(1000)
  t.is(a.membership.viewVersion, together)
  b.membership.close()
  await time.advance(20)
  t.true(a.membership.viewVersion > together)
})

test('closing leaves no timer', async t => {
  const { time, open } = world()
  const a = open('a', 'a')
  a.membership.start()
  await time.advance(250)
  a.membership.heartbeatSoon()
  a.membership.close()
  t.is(time.pending('a'), 0)
})

test('members that come or fall silent at once are spread over turns (SPEC B6)', async t => {
  const { time, open, spend } = world()
  const a = open('a', 'a')
  const ids = Array.from({ length: 20 }, (_, i) => `x${i}`)
  let turn = 0
  const count = (): void => {
    turn++
    if (turns.length < 2 * ids.length) setImmediate(count)
  }
  const turns: number[] = []
  const work = (): void => {
    turns.push(turn)
    spend('a', 4)
  }
  a.membership.onHeartbeat(work)
  a.membership.onLeft(work)
  count()
  for (const id of ids) a.messenger.send(subjects.heartbeat(id), 'heartbeat', beatWith())
  await time.advance(1)
  t.deepEqual([...a.membership.members.keys()], ids, 'all of them are heard, in their order')
  await time.advance(1000)
  t.is(a.membership.members.size, 0)
  const most = Math.max(...turns.map(each => turns.filter(other => other === each).length))
  t.is(most, Math.ceil(TURN_BUDGET_MS / 4))
})

test('a machine that was suspended has not heard the others meanwhile (SPEC R19)', async t => {
  const { time, open } = world()
  const [a, b] = [open('a', 'a'), open('b', 'b', 2)]
  a.membership.start()
  b.membership.start()
  await time.advance(200)
  const away: boolean[] = []
  a.membership.onHeartbeat((_, { wasAway }) => away.push(wasAway))
  await time.advance(100)
  time.suspend('a', 20 * 60_000)
  await time.advance(100)
  t.deepEqual(away, [false, true])
})

test('a node that wakes knows of its outage, whichever timer comes first (SPEC R19)', async t => {
  for (let offsetMs = 0; offsetMs < timing.heartbeatMs; offsetMs += 10) {
    const { time, open } = world()
    const [a, b] = [open('a', 'a'), open('b', 'b', 2)]
    await time.advance(offsetMs) // between its sweeps and its heartbeats
    a.membership.start()
    b.membership.start()
    await time.advance(200)
    const told: string[] = []
    a.membership.onBack((members, how) => told.push(`${members[0]?.id} ${how}`))
    b.messenger.send = () => true // it dies without a word
    await time.advance(130)
    time.suspend('a', 60_000)
    await time.advance(5000)
    t.deepEqual(told, ['b back', 'b gone'], `${offsetMs} ms`)
  }
})
