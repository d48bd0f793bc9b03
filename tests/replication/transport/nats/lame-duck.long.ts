/** A server in lame duck mode is left at once if, and only if, there is another one. */
import { once } from 'node:events'
import { connect } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { waitFor } from '../../../../verification/testing/support.js'
import { freePort } from '../../../support/nats-server.js'
import { connectFor, listenFor, serverFor, upstreamOf } from './servers.js'

/** The server itself closes no connection while a test runs. */
const LAME_DUCK = 'lame_duck_grace_period: "10m"\nlame_duck_duration: "20m"\n'
const WAIT_MS = 20_000

async function twoServers (t: ExecutionContext, extra = '') {
  const routes = `127.0.0.1:${await freePort()}`
  const withCluster = (settings: string) =>
    serverFor(t, { config: `${LAME_DUCK}cluster { name: c, ${extra} ${settings} }` })
  return [
    await withCluster(`listen: "${routes}"`),
    await withCluster(`listen: "127.0.0.1:-1", routes: ["nats://${routes}"]`)
  ] as const
}

async function greetingOf (port: number): Promise<string> {
  const socket = connect(port, '127.0.0.1')
  const [greeting] = await once(socket, 'data') as [Buffer]
  socket.destroy()
  return greeting.toString()
}

test('it is left for the only server that it advertises', async t => {
  const [first, second] = await twoServers(t)
  await waitFor(async () => (await greetingOf(first.port)).includes(`:${second.port}"`), 'a route')
  const reasons: unknown[] = []
  const { changes, problems } = await connectFor(t, first.url, {
    onSocket: (_, reason) => reason !== undefined && reasons.push(reason)
  })
  first.signal('SIGUSR2')
  await waitFor(() => changes.length === 2, 'the move', WAIT_MS)
  t.deepEqual([changes, problems], [[false, true], []])
  t.deepEqual(reasons, ['the server is in lame duck mode'])
})

test('with no_advertise it is left once its load balancer leads to another server', async t => {
  const [first, second] = await twoServers(t, 'no_advertise: true,')
  let [{ port }, dials] = [first, 0]
  const balancer = await listenFor(t, client => {
    dials++
    client.pipe(upstreamOf(client, port)).pipe(client)
  })
  const { transport, changes, problems } = await connectFor(t, balancer)
  first.signal('SIGUSR2')
  await waitFor(() => dials >= 3, 'two attempts to find another server', WAIT_MS)
  await transport.flush()
  t.deepEqual(changes, [], 'it stays while there is nowhere to go')

  port = second.port
  await waitFor(() => changes.length === 2, 'the move', WAIT_MS)
  t.deepEqual([changes, problems], [[false, true], []])
})
