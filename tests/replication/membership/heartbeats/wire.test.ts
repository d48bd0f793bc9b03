/** The form in which heartbeats leave, and a listener that lacks the base of a partial one. */
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { helloLingerMs, fullHeartbeatEveryMs } from '../../../../engine/timing.js'
import { decodeCbor } from '../../../../engine/base/cbor.js'
import { listenForPeers } from '../../../../node/lifecycle/local-node.js'
import { Membership } from '../../../../replication/membership/membership.js'
import { decodePart } from '../../../../replication/transport/envelope.js'
import { Messenger } from '../../../../replication/transport/messenger.js'
import { subjectsOf } from '../../../../replication/transport/subjects.js'
import { InProcessNetwork } from '../../../../replication/transport/in-process-network.js'
import { cacheStateWith } from '../../../support/heartbeats.js'
import { timingWith } from '../../../support/timing.js'
import { VirtualTime } from '../../../support/virtual-time.js'

const subjects = subjectsOf('unit')

function world (timing = timingWith()) {
  const time = new VirtualTime(1)
  const network = new InProcessNetwork({ limits, ...time.ports('network') })
  let incarnations = 0
  const open = (id: string, isNode = true) => {
    const ports = time.ports(id)
    const events: string[] = []
    const onEvent = ({ type }: { type: string }): void => void events.push(type)
    const transport = network.connect(id)
    /** The form of each heartbeat that it has sent, and `hello`. */
    const sent: string[] = []
    const state = { root: 'first', isMute: false }
    const publish = transport.publish.bind(transport)
    transport.publish = (subject, bytes, replyTo) => {
      const { kind, content } = decodePart(bytes, subject, limits)
      const value = decodeCbor(content)
      if (Array.isArray(value)) sent.push(value[2] === 0 ? 'whole' : 'partial')
      else sent.push(kind)
      return state.isMute || publish(subject, bytes, replyTo)
    }
    const messenger = new Messenger({ transport, ports, limits, onEvent })
    const context = { limits, timing, messenger, subjects, ports, onEvent }
    const describe = () => ({
      weight: 1,
      caches: {
        prices: cacheStateWith({ held: [[0, 1, state.root, '', 'ready']] })
      }
    })
    const membership = new Membership(
      context,
      isNode ? { id, incarnation: ++incarnations, describe } : { minimumPace: timing }
    )
    const rootOf = (node: string) =>
      membership.members.get(node)?.caches['prices']?.held.get(0)?.root
    return { membership, context, messenger, events, sent, state, rootOf }
  }
  /** Nodes whose next ten heartbeats are partial. */
  const start = async <Ids extends string[]>(...ids: Ids) => {
    const nodes = ids.map(id => open(id))
    for (const { membership } of nodes) membership.start()
    await time.advance(fullHeartbeatEveryMs(timing) + 1.5 * timing.heartbeatMs)
    for (const { sent, events } of nodes) sent.length = events.length = 0
    return nodes as { [At in keyof Ids]: ReturnType<typeof open> }
  }
  return { time, network, timing, open, start }
}

const countOf = (sent: string[], form: string): number => sent.filter(it => it === form).length

test('one heartbeat in twenty is whole, and the others are partial (SPEC R35)', async t => {
  const { time, start } = world()
  const [a, b] = await start('a', 'b')
  a.state.root = 'second'
  await time.advance(20_000)
  t.deepEqual([countOf(a.sent, 'whole'), countOf(a.sent, 'partial'), a.sent.length], [2, 38, 40])
  t.is(b.rootOf('a'), 'second')
})

test('a hello and a new member are each given a whole heartbeat (SPEC R35)', async t => {
  const { time, open, start } = world()
  const [a] = await start('a')
  const client = open('client', false)
  client.membership.hello()
  await time.advance(100)
  t.deepEqual([a.sent.splice(0), client.sent, client.rootOf('a')], [['whole'], ['hello'], 'first'])
  const b = open('b')
  b.membership.start()
  await time.advance(100)
  t.deepEqual([a.sent, countOf(b.sent, 'hello'), b.rootOf('a')], [['whole'], 0, 'first'])
})

test('heartbeats that are lost within the failure timeout need no hello (SPEC R35)', async t => {
  const { time, timing, start } = world()
  const [a, b] = await start('a', 'b')
  Object.assign(a.state, { root: 'second', isMute: true })
  await time.advance(timing.failureTimeoutMs - timing.heartbeatMs)
  a.state.isMute = false
  await time.advance(timing.heartbeatMs)
  t.deepEqual([b.rootOf('a'), b.events, countOf(b.sent, 'hello')], ['second', [], 0])
  t.deepEqual([...new Set(a.sent)], ['partial'])
})

test('a listener without the base asks that node, and no other (SPEC R35)', async t => {
  const { time, network, timing, open, start } = world()
  const [a, b] = await start('a', 'b')
  const client = open('client', false)
  network.partition('b', 'client', 'one-way')
  await time.advance(timing.heartbeatMs + helloLingerMs(timing))
  t.deepEqual([client.sent, client.rootOf('a')], [['hello'], 'first'])
  t.deepEqual([countOf(a.sent, 'whole'), countOf(b.sent, 'whole')], [1, 0])
})

/** A client that cannot ask, and to which the next heartbeats of `a` tell too little. */
async function withoutBase () {
  const { time, network, timing, open, start } = world()
  const [a] = await start('a')
  const client = open('client', false)
  client.membership.hello()
  await time.advance(100)
  client.state.isMute = true
  client.events.length = 0
  const heard: Array<readonly [root: string | undefined, wasAway: boolean]> = []
  client.membership.onHeartbeat((_, { wasAway }) => heard.push([client.rootOf('a'), wasAway]))
  a.state.root = 'second'
  /** A partial heartbeat that tells only what changed after one that the client has missed. */
  const beat = (count: number): boolean =>
    a.messenger.send(subjects.heartbeat('a'), 'heartbeat', [1, count, count - 1, null, null, [],
      []])
  // From here on, `a` sends only the heartbeats that a test asks for.
  time.kill('a')
  a.messenger.onMessage = () => {}
  return { time, network, timing, a, client, heard, beat }
}

test('a member whose base is missing stays, and old state is not announced (SPEC R35)', async t => {
  const { time, timing, a, client, heard, beat } = await withoutBase()
  const before = client.membership.members.get('a')
  for (let count = 1000; count < 1020; count++) {
    beat(count)
    await time.advance(timing.heartbeatMs)
  }
  t.is(client.membership.members.get('a'), before)
  t.deepEqual([heard, client.events], [[], []])
  t.is(client.membership.deafMs, 19 * timing.heartbeatMs, 'that time is no absence')
  a.membership.hello()
  a.membership.heartbeatNow()
  await time.advance(10)
  t.deepEqual(heard, [['second', true]])
})

test('a single partial heartbeat keeps no dead node for long (SPEC R35)', async t => {
  const { time, timing, client, beat } = await withoutBase()
  beat(1000)
  await time.advance(timing.failureTimeoutMs + 2 * timing.heartbeatMs)
  t.deepEqual([client.events, client.membership.hasUndecoded], [['member-left'], false])
})

test('a node whose hellos are lost does not join past a node that it hears (SPEC R35)', async t => {
  const { time, open, start } = world()
  await start('a')
  const b = open('b')
  b.state.isMute = true
  await time.wait(listenForPeers(b.context, b.membership), 'the end of listening')
  t.is(b.rootOf('a'), 'first')
})
