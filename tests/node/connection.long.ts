/** The event of a lost connection is all that an operator finds in the log of an outage. */
import test from 'ava'
import type { MillpondEvent } from '../../node/events.js'
import { openNode } from '../../node/open-node.js'
import { waitFor } from '../../verification/testing/support.js'
import { startNatsServer } from '../support/nats-server.js'

test('a lost connection is reported with its server and the reason (SPEC N4)', async t => {
  t.timeout(120_000)
  let server = await startNatsServer()
  t.teardown(() => server.stop())
  const events: MillpondEvent[] = []
  const node = await openNode(
    { cluster: 'c', nats: { servers: server.url }, caches: { offers: { shards: 4, replicas: 1 } } },
    {
      onEvent: event => {
        if (event.type === 'connection') events.push(event)
      }
    }
  )
  t.teardown(() => node.close())
  await server.kill()
  await waitFor(() => events.length > 0, 'the loss', 60_000)
  server = await startNatsServer({ port: server.port })
  await waitFor(() => events.length > 1, 'the return', 60_000)
  t.like(events[0], { connected: false, server: server.url })
  t.regex(JSON.stringify(events[0]), /"reason":"[^"]*(?:closed|ECONNRESET|EPIPE)/)
  t.deepEqual(events[1], { type: 'connection', connected: true, server: server.url })
})
