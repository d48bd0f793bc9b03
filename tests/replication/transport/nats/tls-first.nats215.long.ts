/** Servers with `handshake_first`, which send their greeting only inside TLS. */
import test from 'ava'
import { waitFor } from '../../../../verification/testing/support.js'
import { newPlace, nodeWithRecord } from '../../../cli/settings/places.js'
import { connectFor, LONG_MS, serverFor, tlsFor } from './servers.js'

const FIRST = 'handshake_first: true'

test('a TLS-first server is reached by address and by name, also after a restart', async t => {
  const { config, caFile } = await tlsFor(t, FIRST)
  const server = await serverFor(t, { config })
  const tls = { caFile, handshakeFirst: true }
  const both = [
    await connectFor(t, server.url, { tls }),
    await connectFor(t, `tls://localhost:${server.port}`, { tls })
  ]
  await server.kill()
  await serverFor(t, { config, port: server.port })
  await waitFor(() => both.every(({ changes }) => changes.includes(true)), 'both', LONG_MS)
  t.deepEqual(both.flatMap(({ problems }) => problems), [])
})

test('a mismatch of the two sides names the setting', async t => {
  const { config, caFile, certificates } = await tlsFor(t, FIRST)
  const first = await serverFor(t, { config })
  const usual = await serverFor(t, { config: certificates.configOf('good') })
  const errors = await Promise.all([
    t.throwsAsync(connectFor(t, first.url, { tls: { caFile }, connectTimeoutMs: 3000 }), {
      message: /handshake_first.* set nats\.tls\.handshakeFirst/
    }),
    t.throwsAsync(
      connectFor(t, usual.url, { tls: { caFile, handshakeFirst: true }, connectTimeoutMs: 3000 }),
      { message: /leave out nats\.tls\.handshakeFirst/ }
    )
  ])
  for (const { message } of errors) t.notRegex(message, /start nats-server/)
})

test('certificates are checked on both sides', async t => {
  const { config, caFile, certificates } = await tlsFor(t, FIRST)
  const { url } = await serverFor(t, {
    config: config.replace(FIRST, `${FIRST}, verify: true, ca_file: "${caFile}"`)
  })
  await t.throwsAsync(connectFor(t, url, { tls: { handshakeFirst: true } }), {
    message: /unknown authority/
  })
  const tls = { caFile, handshakeFirst: true }
  await t.throwsAsync(connectFor(t, url, { tls }), { message: /requires a client certificate/ })
  const [certFile, keyFile] = ['good.pem', 'server.key'].map(name => certificates.fileOf(name))
  t.true((await connectFor(t, url, { tls: { ...tls, certFile, keyFile } })).transport.connected)
})

test('a full TLS-first server is named', async t => {
  const { config, caFile } = await tlsFor(t, FIRST)
  const { url } = await serverFor(t, { config: `${config}max_connections: 1` })
  const tls = { caFile, handshakeFirst: true }
  await connectFor(t, url, { tls })
  await t.throwsAsync(connectFor(t, url, { tls, connectTimeoutMs: 2500 }), {
    message: /max_connections/
  })
})

test.serial('a node, a flag, a variable, a file and a context all reach it', async t => {
  t.timeout(5 * LONG_MS)
  const [place, { config, caFile }] = [newPlace(t), await tlsFor(t, `${FIRST}, timeout: 30`)]
  const { url } = await serverFor(t, { config })
  const nats = { servers: url, tls: { caFile, handshakeFirst: true } }
  await nodeWithRecord(t, nats)
  const found = { status: 0, stdout: '{"n":1}\n', stderr: '' }
  const flags = ['--nats', url, '--tls-ca', caFile]
  t.like(await place.run(['get', 'k', ...flags], 'MILLPOND_NATS_TLS_HANDSHAKE_FIRST=true'), found)
  t.like(await place.run(['get', 'k', '--config', place.file('first.json', { nats })]), found)
  t.like(await place.run(['context', 'add', 'first', ...flags, '--tls-first']), { status: 0 })
  t.like(await place.run(['get', 'k', '--context', 'first']), found)
})
