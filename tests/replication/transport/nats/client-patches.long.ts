/** Servers that take a connection, and then greet too late or reset it. */
import { once } from 'node:events'
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { rootCertificates } from 'node:tls'
import test from 'ava'
import { Certificates } from '../../../../verification/chaos/network-nats.js'
import { Link } from '../../../../verification/chaos/network-links.js'
import { limits } from '../../../../engine/limits.js'
import { systemPorts } from '../../../../node/system.js'
import { connectNats } from '../../../../replication/nats/nats-transport.js'
import { waitFor } from '../../../../verification/testing/support.js'
import { startNatsServer } from '../../../support/nats-server.js'
import { seededRandom } from '../../../support/ports.js'

const PATIENT_MS = 30_000

// Seed 2 of the storm found it, after link-half-open.
test('the end of a dial that was given up leaves the next connection alone (SPEC K2)', async t => {
  const server = await startNatsServer()
  t.teardown(() => server.kill())
  const link = await Link.to(t, Number(new URL(server.url).port))
  const dials: Socket[] = []
  const mute = createServer(socket => dials.push(socket.on('error', () => {}).resume()))
  await once(mute.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void mute.close())
  const transport = await connectNats({
    servers: [link.url, `nats://127.0.0.1:${(mute.address() as AddressInfo).port}`],
    limits,
    name: 'test',
    connectTimeoutMs: PATIENT_MS,
    timers: systemPorts.timers,
    random: seededRandom(1)
  })
  t.teardown(() => transport.close())
  const changes: boolean[] = []
  transport.onConnection(connected => changes.push(connected))
  const before = dials.length
  link.cut()
  await waitFor(() => dials.length > before, 'a dial of the mute server', PATIENT_MS)
  link.mend()
  await waitFor(() => changes.includes(true), 'another connection', PATIENT_MS)

  for (const dial of dials) dial.end('INFO {"proto":1,"headers":true,"max_payload":1048576}\r\n')
  await waitFor(() => dials.every(({ closed }) => closed), 'the dials to end', PATIENT_MS)
  await transport.flush()
  t.deepEqual(changes, [false, true])
})

test('a reset while certificates are read fails the dial, and not the process', async t => {
  const server = createServer(socket => {
    socket.on('error', () => {})
    socket.write('INFO {"proto":1,"tls_required":true,"max_payload":1048576}\r\n')
    // Two turns on, the client has read the greeting; a file takes it four.
    setImmediate(() => setImmediate(() => socket.resetAndDestroy()))
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  const folder = mkdtempSync(join(tmpdir(), 'millpond-authority-'))
  t.teardown(() => rmSync(folder, { recursive: true }))
  const caFile = join(folder, 'ca.pem')
  writeFileSync(caFile, rootCertificates[0] ?? '')
  await t.throwsAsync(
    connectNats({
      servers: `nats://127.0.0.1:${(server.address() as AddressInfo).port}`,
      tls: { caFile }, // no handshake comes to use it
      limits,
      name: 'test',
      timers: systemPorts.timers,
      random: seededRandom(1)
    }),
    { code: 'CONNECTION' }
  )
})

test('no message and no server is believed that is named before TLS (SPEC N7)', async t => {
  const certificates = await Certificates.make(t) as Certificates
  const server = await startNatsServer({ config: certificates.configOf('good') })
  t.teardown(() => server.kill())
  const listening = async (onSocket: (socket: Socket) => void): Promise<number> => {
    const listener = createServer(onSocket).listen(0, '127.0.0.1')
    t.teardown(() => void listener.close())
    await once(listener, 'listening')
    return (listener.address() as AddressInfo).port
  }
  const heard: string[] = []
  const evilPort = await listening(socket => heard.push('a dial') && socket.destroy())
  const sockets: Socket[] = []
  const port = await listening(client => {
    const upstream = connect(server.port, '127.0.0.1')
    for (const socket of [client, upstream]) sockets.push(socket.on('error', () => {}))
    upstream.once('data', info => {
      const named = String(info).replace('{', `{"connect_urls":["127.0.0.1:${evilPort}"],`)
      client.write(`${named}MSG a 1 1\r\nx\r\n`)
      client.pipe(upstream).pipe(client)
    })
  })
  const transport = await connectNats({
    servers: `nats://127.0.0.1:${port}`,
    tls: { caFile: certificates.fileOf('authority.pem') },
    connectTimeoutMs: 60_000,
    limits,
    name: 'test',
    timers: systemPorts.timers,
    random: seededRandom(1)
  })
  t.teardown(() => transport.close())
  transport.subscribe('a', () => heard.push('a message'))
  let returns = 0
  transport.onConnection(connected => returns += Number(connected))
  for (const times of [1, 2]) {
    for (const socket of sockets.splice(0)) socket.destroy()
    await waitFor(() => returns >= times, 'the connection to come back')
  }
  t.deepEqual(heard, [])
})

test('no greeting makes a client that insists on TLS speak in the clear (SPEC N7)', async t => {
  const flags = [undefined, false, 0, null, 1, 'true', [], {}, true]
  const greetings = flags.flatMap(flag => [{ tls_available: flag }, { tls_required: flag }])
  await Promise.all(greetings.map(async greeting => {
    let heard = ''
    const server = createServer(socket => {
      socket.on('error', () => {}).on('data', bytes => {
        heard += bytes.toString('latin1')
        socket.destroy()
      })
      socket.write(`INFO ${JSON.stringify({ proto: 1, version: '2.10.0', ...greeting })}\r\n`)
    })
    await once(server.listen(0, '127.0.0.1'), 'listening')
    t.teardown(() => void server.close())
    const connecting = connectNats({
      servers: `tls://127.0.0.1:${(server.address() as AddressInfo).port}`,
      token: 'secret',
      limits,
      name: 'test',
      timers: systemPorts.timers,
      random: seededRandom(1)
    })
    await t.throwsAsync(connecting, { code: 'CONNECTION' })
    t.notRegex(heard, /CONNECT|secret/, JSON.stringify(greeting))
  }))
})
