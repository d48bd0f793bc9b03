/** A NATS server that stalls while a client has much to send to it. */
import test from 'ava'
import { limits } from '../../engine/limits.js'
import { systemPorts } from '../../node/system.js'
import { connectNats } from '../../replication/nats/nats-transport.js'
import { waitFor } from '../../verification/testing/support.js'
import { startNatsServer } from '../support/nats-server.js'
import { seededRandom } from '../support/ports.js'

// The client waited until all of it had left, which it never did: 15 minutes on Linux.
test('a connection is given up though its send buffer is full (SPEC K2)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.kill())
  const transport = await connectNats({
    servers: server.url,
    limits,
    name: 'test',
    timers: systemPorts.timers,
    random: seededRandom(1)
  })
  t.teardown(() => transport.close())
  const large = new Uint8Array(64 * 1024)
  server.signal('SIGSTOP')
  while (transport.publish('x', large)) await new Promise(resolve => setImmediate(resolve))
  await waitFor(() => !transport.connected, 'the connection to be given up', 30_000)
  server.signal('SIGCONT')
  await waitFor(() => transport.connected, 'another connection', 30_000)
  t.true(transport.publish('x', large))
})
