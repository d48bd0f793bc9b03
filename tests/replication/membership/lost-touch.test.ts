/** The nodes that a process lost with its network: each has its time to be heard afterwards. */
import test from 'ava'
import type { Member } from '../../../replication/membership/heartbeat.js'
import { OutageTracker } from '../../../replication/membership/failure-detector.js'
import { VirtualTime } from '../../support/virtual-time.js'

const TIMEOUT_MS = 1500

const member = (id: string): Member => ({ id }) as unknown as Member

/** @returns the parts, and all that was told: `back a,b` or `gone a` */
function losing () {
  /** Set while the process is busy: the calls that wait until it has read everything. */
  const busy: { waiting?: Array<() => void> } = {}
  const time = new VirtualTime(1)
  const told: string[] = []
  const unread = new Set<string>()
  let tell = (_: boolean): void => {}
  const names = (members: readonly Member[]): string => members.map(({ id }) => id).join()
  const lostTouch = new OutageTracker({
    transport: {
      onConnection (listener) {
        tell = listener
        return { close () {} }
      }
    },
    ports: time.ports('a'),
    timeoutMs: () => TIMEOUT_MS,
    disregardLate: () => {},
    silent: () => [],
    isUnread: ({ id }) => unread.has(id),
    afterAll: call => {
      if (busy.waiting === undefined) call()
      else busy.waiting.push(call)
    },
    onBack: members => told.push(`back ${names(members)}`),
    onGone: members => told.push(`gone ${names(members)}`),
    onAlone: members => told.push(`alone ${names(members)}`)
  })
  const connection = (isThere: boolean): void => tell(isThere)
  return { time, told, lostTouch, connection, busy, unread }
}

test('a node that is heard in time is not gone, and the others are (SPEC R19)', async t => {
  const { time, told, lostTouch, connection } = losing()
  lostTouch.add(member('b'))
  lostTouch.add(member('c'))
  connection(true)
  t.true(lostTouch.isAwaited('b'))
  lostTouch.heard('c')
  t.false(lostTouch.isAwaited('c'))
  await time.advance(TIMEOUT_MS + 10)
  t.deepEqual(told, ['back b,c', 'gone b'])
  t.false(lostTouch.isAwaited('b'))
})

test('a heartbeat that has arrived counts, though this process is still busy (R15)', async t => {
  const { time, told, lostTouch, connection, busy } = losing()
  const waiting: Array<() => void> = busy.waiting = []
  lostTouch.add(member('b'))
  lostTouch.add(member('c'))
  connection(true)
  await time.advance(2 * TIMEOUT_MS)
  t.deepEqual(told, ['back b,c'])
  lostTouch.heard('b')
  for (const go of waiting) go()
  t.deepEqual(told, ['back b,c', 'gone c'])
})

test('a node is not gone while its heartbeats arrive without their base (SPEC R35)', async t => {
  const { time, told, lostTouch, connection, unread } = losing()
  for (const id of ['b', 'c']) lostTouch.add(member(id))
  unread.add('b')
  connection(true)
  await time.advance(3 * TIMEOUT_MS + 10)
  t.deepEqual(told, ['back b,c', 'gone c'])
  unread.clear()
  await time.advance(TIMEOUT_MS)
  t.deepEqual(told, ['back b,c', 'gone c', 'gone b'])
})

test('each node has all its time, whatever others had of theirs before', async t => {
  const { time, told, lostTouch, connection } = losing()
  lostTouch.add(member('b'))
  connection(true)
  await time.advance(1400)
  lostTouch.heard('b')
  connection(false)
  lostTouch.add(member('b'))
  connection(true)
  await time.advance(1400)
  t.deepEqual(told, ['back b', 'back b'])
})

test('a network that comes and goes adds up the time that nodes had (SPEC R19)', async t => {
  const { time, told, lostTouch, connection } = losing()
  lostTouch.add(member('b'))
  for (let turn = 0; turn < 2; turn++) {
    connection(true)
    await time.advance(700)
    connection(false)
    await time.advance(5000)
  }
  t.deepEqual(told, ['back b', 'alone b', 'back b', 'alone b'])
  connection(true)
  await time.advance(200)
  t.deepEqual(told.slice(4), ['back b', 'gone b'])
  connection(false)
  connection(true)
  t.is(told.length, 6, 'nobody is waited for any more')
})
