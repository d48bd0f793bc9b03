/** The proxy of the repair benchmark, between a socket and a server that the test plays. */
import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { CountingProxy } from '../../bench/repair/counting-proxy.js'
import { NatsFrames } from '../../bench/repair/nats-frames.js'
import { subjectsOf } from '../../replication/transport/subjects.js'
import { waitFor } from '../../verification/testing/support.js'

const subjects = subjectsOf('c')
const message = (head: string, payload: string): string =>
  `${head} ${payload.length}\r\n${payload}\r\n`

const HEARTBEAT = message(`PUB ${subjects.heartbeat('a')}`, 'PING\r\nPUB x 1\r\n')
const REQUEST = message(`PUB ${subjects.peer('b', 'a')} inbox.7`, 'MP..bopediffs')
const ANSWER = message('HMSG inbox.7 1 12', 'NATS/1.0\r\n\r\nthe diffs')
const OTHER_REPLY = message('MSG inbox.8 1', 'taken')
const DELTA = message(`MSG ${subjects.deltas('offers', 'b', 'a')} 2`, 'a delta')

test('frames are the same wherever the stream is cut', t => {
  const stream = Buffer.from(['PING\r\n', HEARTBEAT, REQUEST, ANSWER].join(''))
  for (let cut = 0; cut < stream.length; cut++) {
    const frames = new NatsFrames()
    const all = [stream.subarray(0, cut), stream.subarray(cut)].flatMap(some => frames.add(some))
    t.deepEqual(all.map(({ bytes }) => String(bytes)), ['PING\r\n', HEARTBEAT, REQUEST, ANSWER])
    t.deepEqual(all.map(({ replyTo }) => replyTo), [undefined, undefined, 'inbox.7', undefined])
    t.is(String(all[3]?.payload), 'the diffs')
  }
})

async function joined (t: ExecutionContext) {
  const server = createServer().listen(0, '127.0.0.1')
  await once(server, 'listening')
  t.teardown(() => void server.close())
  const proxy = await CountingProxy.before(t, (server.address() as AddressInfo).port)
  const node = connect(Number(new URL(proxy.url).port), '127.0.0.1')
  const [far] = await once(server, 'connection') as [Socket]
  const got = { node: '', far: '' }
  node.on('data', bytes => got.node += String(bytes)).on('error', () => {})
  far.on('data', bytes => got.far += String(bytes)).on('error', () => {})
  return { proxy, node, far, got }
}

test('each byte is counted once, by direction and kind, and an answer by its request', async t => {
  const { proxy, node, far, got } = await joined(t)
  const traffic = proxy.watch()
  node.write(HEARTBEAT + REQUEST)
  await waitFor(() => got.far === HEARTBEAT + REQUEST, 'the question')
  far.write(ANSWER + ANSWER + OTHER_REPLY + DELTA)
  await waitFor(() => got.node.endsWith(DELTA), 'the delta')
  t.deepEqual(traffic.tallies.map(tally => Object.values(tally)), [
    ['sent', 'heartbeats', '', HEARTBEAT.length, 1],
    ['sent', 'questions', 'diffs', REQUEST.length, 1],
    ['received', 'answers', 'diffs', 2 * ANSWER.length, 2],
    ['received', 'rest', '', OTHER_REPLY.length, 1],
    ['received', 'deltas', '', DELTA.length, 1]
  ])
  t.is(traffic.bytes(), node.bytesRead + node.bytesWritten)
  t.is(traffic.messages({ way: 'received', op: 'diffs' }), 2)
})

test('a message that is dropped neither arrives nor counts as received', async t => {
  const { proxy, far, got } = await joined(t)
  const traffic = proxy.watch()
  proxy.drops = ({ kind }) => kind === 'deltas'
  far.write(DELTA + OTHER_REPLY)
  await waitFor(() => got.node.endsWith(OTHER_REPLY), 'the reply')
  t.is(got.node, OTHER_REPLY)
  t.is(traffic.bytes(), OTHER_REPLY.length)
})
