/** A nats-server of the suite that fails by itself is no fault of the run, and none of Millpond. */
import { once } from 'node:events'
import { createServer } from 'node:net'
import test from 'ava'
import { NatsCluster } from '../../../verification/chaos/network-nats.js'
import { waitFor } from '../../../verification/testing/support.js'

test('a server that ends unasked is told of, also after it was started again', async t => {
  const nats = await NatsCluster.start(t, 1)
  await nats.at(0).kill()
  await nats.restart(0)
  t.notThrows(() => nats.assertNoServerFailed())
  process.kill(nats.at(0).pid, 'SIGKILL')
  await waitFor(() => !nats.at(0).isRunning, 'the server to end')
  await nats.at(0).kill()
  await nats.restart(0)
  t.throws(() => nats.assertNoServerFailed(), {
    message: /nats-server 0 exited, although no fault/
  })
})

test('a server whose port was taken meanwhile is told of', async t => {
  const nats = await NatsCluster.start(t, 1)
  await nats.at(0).kill()
  const other = createServer().listen(nats.ports[0], '127.0.0.1')
  t.teardown(() => void other.close())
  await once(other, 'listening')
  await t.throwsAsync(nats.restart(0))
  t.throws(() => nats.assertNoServerFailed(), { message: /did not start.*run it again/ })
})
