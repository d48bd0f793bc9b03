/** A node that starts before its NATS server. */
import test, { type ExecutionContext } from 'ava'
import { openNode, type MillpondEvent, type NodeConfig } from '../../index.js'
import { READY_REPORT_MS } from '../../node/wiring.js'
import { NATS_CONNECT_TIMEOUT_MS } from '../../replication/nats/dialer.js'
import { waitFor } from '../../verification/testing/support.js'
import { LONG_MS, serverFor } from '../replication/transport/nats/servers.js'
import { freePort } from '../support/nats-server.js'

async function starting (t: ExecutionContext, more: Partial<NodeConfig> = {}) {
  const [port, stop, waits] = [await freePort(), new AbortController(), [] as MillpondEvent[]]
  const nats = { servers: `nats://127.0.0.1:${port}` }
  const opening = openNode(
    { cluster: 'c', caches: { c: { shards: 1 } }, nats, ...more },
    {
      signal: stop.signal,
      onEvent: event => {
        if (event.type === 'waiting-for-nats') waits.push(event)
      }
    }
  )
  t.teardown(() => {
    stop.abort()
    return opening.then(node => node.close(), () => {})
  })
  const waited = (reports: number) =>
    Promise.race([opening, waitFor(() => waits.length >= reports, 'reports', LONG_MS)])
  return { port, stop, waits, opening, waited }
}

test('a node waits for NATS beyond the timeout of a client, and says so (SPEC N4)', async t => {
  const { port, waits, opening, waited } = await starting(t)
  await waited(2 + Math.floor(NATS_CONNECT_TIMEOUT_MS / READY_REPORT_MS))
  t.regex(JSON.stringify(waits[0]), /cannot connect to NATS at/)
  await serverFor(t, { port })
  await t.notThrowsAsync(opening)
})

test('a signal ends the wait of a node, and so does a refused login (SPEC N4)', async t => {
  const aborted = await starting(t)
  await aborted.waited(1)
  aborted.stop.abort()
  await t.throwsAsync(aborted.opening, { code: 'ABORTED' })
  const { port, opening, waited } = await starting(t)
  await waited(1)
  await serverFor(t, { port, config: 'authorization { token: a }' })
  await t.throwsAsync(opening, { code: 'CONNECTION', message: /refused the login/ })
})

test('a node with a connectTimeoutMs gives up (SPEC N4)', async t => {
  const { opening, waits } = await starting(t, { connectTimeoutMs: 10 })
  await t.throwsAsync(opening, { code: 'CONNECTION' })
  t.deepEqual(waits, [])
})
