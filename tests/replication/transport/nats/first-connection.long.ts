/** How long the first connection keeps trying, and what it reports when it gives up. */
import type { Socket } from 'node:net'
import { setTimeout as sleep } from 'node:timers/promises'
import test from 'ava'
import { openNode } from '../../../../index.js'
import { NATS_CONNECT_TIMEOUT_MS,
  NATS_DIAL_TIMEOUT_MS } from '../../../../replication/nats/dialer.js'
import { waitFor } from '../../../../verification/testing/support.js'
import { freePort } from '../../../support/nats-server.js'
import { connectFor, listenFor, LONG_MS, serverFor, tlsFor, upstreamOf } from './servers.js'

const SLOW_MS = NATS_DIAL_TIMEOUT_MS + 500
/** A test that waits for this timeout never ends. */
const ENDLESS = { connectTimeoutMs: 3_600_000 }

test('a server that starts later is waited for', async t => {
  const port = await freePort()
  let failures = 0
  const connecting = connectFor(t, `nats://127.0.0.1:${port}`, { onSocket: () => failures++ })
  await Promise.race([connecting, waitFor(() => failures >= 2, 'two failed dials', LONG_MS)])
  await serverFor(t, { port })
  const { transport, problems } = await connecting
  await transport.flush()
  t.deepEqual(problems, [])
})

test('a node waits longer than the default for its server', async t => {
  const port = await freePort()
  const nats = { servers: `nats://127.0.0.1:${port}` }
  const opening = openNode({ cluster: 'c', nats, caches: { x: { shards: 1 } }, ...ENDLESS })
  await Promise.race([opening, sleep(NATS_CONNECT_TIMEOUT_MS + 500)])
  await serverFor(t, { port })
  await t.notThrowsAsync((await opening).close())
})

test('a server that greets and then stalls is passed over for the next one', async t => {
  const { url, port } = await serverFor(t)
  const stalling = await listenFor(t, client => upstreamOf(client.resume(), port).pipe(client))
  t.true((await connectFor(t, [stalling, url], ENDLESS)).transport.connected)
})

test('a slow login is waited for, also after a lost connection', async t => {
  const { port } = await serverFor(t, { config: 'authorization { token: a, timeout: 30 }' })
  const clients: Socket[] = []
  const url = await listenFor(t, client => {
    clients.push(client)
    const upstream = upstreamOf(client, port)
    upstream.pipe(client)
    setTimeout(() => client.pipe(upstream), SLOW_MS)
  })
  const { changes } = await connectFor(t, url, { token: 'a' })
  t.is(clients.length, 1)
  clients[0]?.destroy()
  await waitFor(() => changes.includes(true), 'the next login', LONG_MS)
})

test('a slow greeting is waited for', async t => {
  const { port } = await serverFor(t)
  const url = await listenFor(t, client => {
    setTimeout(() => client.pipe(upstreamOf(client, port)).pipe(client), SLOW_MS)
  })
  t.true((await connectFor(t, url)).transport.connected)
})

test('a silent server is dialled once, and then the next one', async t => {
  const { url } = await serverFor(t)
  const dials: Socket[] = []
  const silent = await listenFor(t, socket => dials.push(socket.resume()))
  await connectFor(t, [silent, url], ENDLESS)
  await waitFor(() => dials.every(({ closed }) => closed), 'the silent socket to close')
  t.is(dials.length, 1)
})

test('a server that hangs up during the login is dialled again', async t => {
  const { port } = await serverFor(t)
  let dials = 0
  const url = await listenFor(t, client => {
    const upstream = upstreamOf(client, port)
    upstream.pipe(client)
    if (++dials === 1) client.once('data', () => client.destroy())
    else client.pipe(upstream)
  })
  await connectFor(t, url, ENDLESS)
  t.is(dials, 2)
})

test('no socket stays open after the timeout', async t => {
  for (const tls of [undefined, { handshakeFirst: true }]) {
    const dials: Socket[] = []
    const silent = await listenFor(t, socket => dials.push(socket.resume()))
    await t.throwsAsync(connectFor(t, silent, { tls, connectTimeoutMs: 500 }), {
      code: 'CONNECTION',
      message: /no answer within 500 ms/
    })
    await waitFor(() => dials.length > 0 && dials.every(({ closed }) => closed), 'closed sockets')
  }
})

test('a wrong login fails without waiting, also if another server is down', async t => {
  const { url } = await serverFor(t, { config: 'authorization { token: a, timeout: 30 }' })
  const down = `nats://127.0.0.1:${await freePort()}`
  for (
    const servers of [[url], [url, down], [down, url], [url.replace('127.0.0.1', 'localhost')]]
  ) {
    await t.throwsAsync(connectFor(t, servers, { token: 'b', ...ENDLESS }), {
      code: 'CONNECTION',
      message: /refused the login/
    })
  }
})

test('a server that refuses the login is passed over for one that accepts it', async t => {
  const strict = await serverFor(t, { config: 'authorization { token: a }' })
  const open = await serverFor(t)
  t.true((await connectFor(t, [strict.url, open.url])).transport.connected)
})

for (const isSecure of [false, true]) {
  test(`a full server is named, and waited for (${isSecure ? 'TLS' : 'no TLS'})`, async t => {
    const { config, caFile } = isSecure ? await tlsFor(t) : { config: '', caFile: undefined }
    const options = isSecure ? { tls: { caFile } } : {}
    const { url } = await serverFor(t, { config: `${config}max_connections: 1` })
    const { transport: occupant } = await connectFor(t, url, options)
    const error = await t.throwsAsync(connectFor(t, url, { ...options, connectTimeoutMs: 2500 }), {
      code: 'CONNECTION',
      message: /raise max_connections/
    })
    t.notRegex(error.message, /start nats-server/)

    let isRefused = false
    const connecting = connectFor(t, url, {
      ...options,
      onSocket: (_, reason) => isRefused ||= reason !== undefined
    })
    await waitFor(() => isRefused, 'a refusal', LONG_MS)
    await occupant.close()
    t.true((await connecting).transport.connected)
  })
}

test('a server that is full after a lost connection is reported once', async t => {
  const [first, full] = [await serverFor(t), await serverFor(t, { config: 'max_connections: 1' })]
  const { transport: occupant } = await connectFor(t, full.url)
  let refusals = 0
  const { problems, changes } = await connectFor(t, [first.url, full.url], {
    onSocket: (_, reason = '') => refusals += Number(reason.includes('maximum connections'))
  })
  await first.kill()
  await waitFor(() => refusals >= 3, 'three refusals', LONG_MS)
  await occupant.close()
  await waitFor(() => changes.includes(true), 'the free place', LONG_MS)
  t.is(problems.length, 1, problems.join('\n'))
  t.regex(problems.join(), /raise max_connections/)
})
