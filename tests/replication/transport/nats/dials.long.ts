/** Dials of advertised servers, and the server that is named where a dial is refused. */
import { once } from 'node:events'
import { connect, createServer, type AddressInfo } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { Certificates } from '../../../../verification/chaos/network-nats.js'
import { limits } from '../../../../engine/limits.js'
import { systemPorts } from '../../../../node/system.js'
import { connectNats } from '../../../../replication/nats/nats-transport.js'
import { waitFor } from '../../../../verification/testing/support.js'
import { freePort, startNatsServer } from '../../../support/nats-server.js'
import { seededRandom } from '../../../support/ports.js'

const PATIENT_MS = 20_000

async function serverOf (t: ExecutionContext, config: string) {
  const server = await startNatsServer({ config })
  t.teardown(() => server.kill())
  return server
}

async function greetingOf (port: number): Promise<string> {
  const socket = connect(port, '127.0.0.1')
  const [greeting] = await once(socket, 'data') as [Buffer]
  socket.destroy()
  return greeting.toString()
}

async function connected (t: ExecutionContext, servers: string[], more: object) {
  const problems: string[] = []
  const transport = await connectNats({
    servers,
    ...more,
    connectTimeoutMs: PATIENT_MS,
    limits,
    name: 'test',
    timers: systemPorts.timers,
    random: seededRandom(1),
    onProblem: error => problems.push((error as Error).message)
  })
  t.teardown(() => transport.close())
  return { transport, problems }
}

test('an advertised server is named for its own certificate (SPEC N4)', async t => {
  const certificates = await Certificates.make(t) as Certificates
  const routes = `127.0.0.1:${await freePort()}`
  const given = await serverOf(
    t,
    `${certificates.configOf('good')}cluster { name: c, listen: "${routes}" }`
  )
  const tls = { caFile: certificates.fileOf('authority.pem') }
  const { transport, problems } = await connected(t, [given.url], { tls })
  const other = await serverOf(
    t,
    `${certificates.configOf('expired')}cluster { name: c, listen: "127.0.0.1:-1", ` +
      `routes: ["nats://${routes}"] }`
  )
  await waitFor(async () => (await greetingOf(given.port)).includes(`:${other.port}"`), 'the route')
  await transport.flush() // the news of the other server has come before its answer
  await given.kill()
  await waitFor(() => problems.length > 0, 'the refusal', PATIENT_MS)
  t.regex(problems[0] ?? '', new RegExp(`at 127.0.0.1:${other.port} \\(certificate has expired`))
})

for (const [host, isTaken] of [['localhost', true], ['127.0.0.1', false]] as const) {
  const how = isTaken ? 'is taken by the name that was given' : 'is refused where none was given'
  test(`an advertised address that no certificate names ${how} (SPEC N3)`, async t => {
    const certificates = await Certificates.make(t) as Certificates
    const [good, routes] = [certificates.configOf('good'), `127.0.0.1:${await freePort()}`]
    const given = await serverOf(t, `${good}cluster { name: c, listen: "${routes}" }`)
    const tls = { caFile: certificates.fileOf('authority.pem') }
    const { transport, problems } = await connected(t, [`tls://${host}:${given.port}`], { tls })
    const elsewhere = createServer(client => {
      const upstream = connect(other.port, '127.0.0.1').on('error', () => client.destroy())
      client.on('error', () => upstream.destroy()).pipe(upstream).pipe(client)
    })
    await once(elsewhere.listen(0, '127.0.0.2'), 'listening')
    t.teardown(() => void elsewhere.close())
    const address = `127.0.0.2:${(elsewhere.address() as AddressInfo).port}`
    const other = await serverOf(
      t,
      `${good}client_advertise: "${address}"\n` +
        `cluster { name: c, listen: "127.0.0.1:-1", routes: ["nats://${routes}"] }`
    )
    await waitFor(async () => (await greetingOf(given.port)).includes(address), 'the route')
    await transport.flush()
    let isBack = false
    transport.onConnection(isConnected => isBack = isConnected)
    await given.kill()
    await waitFor(() => isBack || problems.length > 0, 'the dial', PATIENT_MS)
    t.is(isBack, isTaken, problems.join())
  })
}

test('each server that refuses a login is named, and once (SPEC N4)', async t => {
  const withToken = (token: string): string => `authorization { token: ${token} }`
  const servers = [await serverOf(t, withToken('old')), await serverOf(t, withToken('old'))]
  let dials = 0
  const authenticator = (): object => {
    dials++
    return { auth_token: 'old' }
  }
  const { problems } = await connected(t, servers.map(({ url }) => url), { authenticator })
  for (const server of servers) await server.configure(withToken('new'))
  await waitFor(() => dials > 8, 'several rounds', PATIENT_MS)
  t.deepEqual(
    problems.map(problem => /^NATS at (.*) refused the login/.exec(problem)?.[1] ?? '').sort(),
    servers.map(({ url }) => url).sort()
  )
})
