/**
 * The NATS transport against real servers: the contract on a shared one, and then what goes wrong
 * with servers of its own: they are killed, frozen, restarted, replaced, strict or absent.
 */
import { createServer, type AddressInfo, type Socket } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { limits } from '../../../../engine/limits.js'
import { systemPorts } from '../../../../node/system.js'
import { connectNats, NATS_REFUSED_RETRY_MS } from '../../../../replication/nats/nats-transport.js'
import type { NatsOptions } from '../../../../replication/nats/dialer.js'
import type { Transport } from '../../../../replication/transport/transport.js'
import { freePort, startNatsServer, type NatsServer } from '../../../support/nats-server.js'
import { seededRandom } from '../../../support/ports.js'
import { waitFor } from '../../../../verification/testing/support.js'
import { transportContract } from '../../../../verification/testing/transport-contract.js'
import { underAva } from '../../../contracts/under-ava.js'

let shared: NatsServer | undefined
test.before(async () => {
  shared = await startNatsServer()
})
test.after.always(async () => {
  await shared?.stop()
})

transportContract({
  test: underAva(test),
  name: 'nats',
  open: async () => {
    const opened: Transport[] = []
    return {
      connect: async (name, options) => {
        const transport = await connectNats({
          servers: shared?.url ?? '',
          limits,
          name,
          timers: systemPorts.timers,
          random: seededRandom(1),
          ...options
        })
        opened.push(transport)
        return transport
      },
      close: async () => {
        await Promise.all(opened.map(transport => transport.close()))
      }
    }
  }
})

async function serverFor (
  t: ExecutionContext,
  options?: Parameters<typeof startNatsServer>[0]
): Promise<NatsServer> {
  const server = await startNatsServer(options)
  t.teardown(() => server.kill())
  return server
}

async function connectFor (
  t: ExecutionContext,
  servers: string | string[],
  options: Partial<NatsOptions> = {}
): Promise<Transport> {
  const transport = await connectNats({
    servers,
    limits,
    name: 'test',
    timers: systemPorts.timers,
    random: seededRandom(1),
    ...options
  })
  t.teardown(() => transport.close())
  return transport
}

const one = new Uint8Array([1])

/** Timers of a transport that asks for refused subscriptions again at once. */
function retryingSoon () {
  let retries = 0
  return {
    get retries () {
      return retries
    },
    after: (delayMs: number, fn: () => void) => {
      const isRetry = delayMs === NATS_REFUSED_RETRY_MS
      if (isRetry) retries++
      return systemPorts.timers.after(isRetry ? 10 : delayMs, fn)
    }
  }
}

test('publishes while a server is down are dropped and counted, then messages flow', async t => {
  const server = await serverFor(t)
  const transport = await connectFor(t, server.url)
  const seen: boolean[] = []
  const arrived: number[] = []
  transport.onConnection(connected => {
    seen.push(connected)
  })
  transport.subscribe('x', ({ bytes }) => {
    arrived.push(bytes[0] ?? -1)
  })
  await transport.flush()

  const flushing = [transport.flush().catch((error: unknown) => error)]
  await server.kill()
  flushing.push(transport.flush().catch((error: unknown) => error))
  await waitFor(() => !transport.connected, 'the connection to be lost')
  // Whether the first one made it is up to the operating system; that it settles is not.
  await Promise.all(flushing)
  for (let i = 0; i < 60; i++) t.false(transport.publish('x', one))
  t.is(transport.dropped, 60)
  await t.throwsAsync(() => transport.flush(), { code: 'CONNECTION' })
  transport.subscribe('later', ({ bytes }) => {
    arrived.push(bytes[0] ?? -1)
  })

  await serverFor(t, { port: server.port })
  await waitFor(() => transport.connected, 'the connection to be found again')
  t.true(transport.publish('x', new Uint8Array([2])))
  t.true(transport.publish('later', new Uint8Array([3])))
  await waitFor(() => arrived.length === 2, 'the messages after the outage')
  t.deepEqual(arrived, [2, 3])
  t.deepEqual(seen, [false, true])
  t.is(transport.dropped, 60)
})

test('a transport can be closed while its server is away', async t => {
  const server = await serverFor(t)
  const transport = await connectFor(t, server.url)
  await server.kill()
  await waitFor(() => !transport.connected, 'the connection to be lost')
  await transport.close()
  t.throws(() => transport.publish('x', one), { code: 'CLOSED' })
  t.false(transport.connected)
})

/** The greeting of a server, in the few lines that a client needs. */
const infoOf = (maxPayload: number): string =>
  `INFO {"max_payload":${maxPayload},"version":"2.9.10","headers":true,"proto":1}\r\n`

/** A server of a few lines, for what the real one does not do when a test wants it. */
async function standIn (
  t: ExecutionContext,
  onSocket: (socket: Socket) => void
): Promise<string> {
  const server = createServer(onSocket)
  await new Promise<void>(resolve => {
    server.listen(0, '127.0.0.1', resolve)
  })
  t.teardown(() => {
    server.close()
  })
  return `nats://127.0.0.1:${(server.address() as AddressInfo).port}`
}

function greet (socket: Socket): void {
  socket.on('data', data => {
    if (data.includes('PING')) socket.write('PONG\r\n')
  })
  socket.write(infoOf(1_048_576))
}

test('a transport closed while it dials does not keep the connection dialled', async t => {
  // The client goes on dialling after it was closed and would hold on to the socket for ever.
  const sockets: Socket[] = []
  const url = await standIn(t, socket => {
    sockets.push(socket.on('error', () => undefined))
    if (sockets.length === 1) greet(socket)
  })
  const transport = await connectFor(t, url)
  sockets[0]?.destroy()
  await waitFor(() => sockets.length === 2, 'the second dial')
  const dialled = sockets[1] as Socket
  const closing = transport.close()
  greet(dialled)
  await closing
  await waitFor(() => dialled.closed, 'the client to hang up')
  t.is(sockets.length, 2)
})

test('a smaller limit that the server reports on its connection counts at once', async t => {
  const sockets: Socket[] = []
  const url = await standIn(t, socket => {
    sockets.push(socket.on('error', () => undefined))
    greet(socket)
  })
  const transport = await connectFor(t, url)
  t.is(transport.maxMessageBytes, limits.maxPartBytes)
  sockets[0]?.write(infoOf(65_536))
  await waitFor(() => transport.maxMessageBytes === 65_536, 'the news')
  t.throws(() => transport.publish('x', new Uint8Array(65_537)), { code: 'LIMIT_EXCEEDED' })
})

test('publish drops at the bound while a server does not read, and recovers after', async t => {
  const server = await serverFor(t)
  const transport = await connectFor(t, server.url, { maxUnflushedBytes: 1024 * 1024 })
  await transport.flush()
  const large = new Uint8Array(64 * 1024)
  server.signal('SIGSTOP')
  let accepted = 0
  while (transport.publish('x', large)) accepted++
  t.true(accepted >= 15 && accepted <= 16, `${accepted} messages of 64 KiB were accepted`)
  t.is(transport.dropped, 1)
  server.signal('SIGCONT')
  await transport.flush()
  t.true(transport.publish('x', large))
  t.is(transport.dropped, 1)
})

test('a burst far above the bound is not dropped as long as the server keeps up', async t => {
  const server = await serverFor(t)
  const transport = await connectFor(t, server.url, { maxUnflushedBytes: 1024 * 1024 })
  const large = new Uint8Array(128 * 1024)
  for (let round = 0; round < 20; round++) {
    for (let i = 0; i < 6; i++) t.true(transport.publish('x', large))
    await transport.flush()
  }
  t.is(transport.dropped, 0)
})

test('the largest message is what the server takes', async t => {
  const server = await serverFor(t, { config: 'max_payload: 65536' })
  const problems: unknown[] = []
  const transport = await connectFor(t, server.url, {
    onProblem: error => {
      problems.push(error)
    }
  })
  let arrived = 0
  transport.subscribe('x', () => {
    arrived++
  })
  t.is(transport.maxMessageBytes, 65_536)
  t.throws(() => transport.publish('x', new Uint8Array(65_537)), { code: 'LIMIT_EXCEEDED' })
  t.true(transport.publish('x', new Uint8Array(65_536)))
  await waitFor(() => arrived === 1, 'the largest message')
  t.true(transport.connected)
  t.deepEqual(problems, [])
})

test('a server that comes back with a smaller limit is believed', async t => {
  const server = await serverFor(t)
  const transport = await connectFor(t, server.url)
  await server.kill()
  await waitFor(() => !transport.connected, 'the connection to be lost')
  await serverFor(t, { port: server.port, config: 'max_payload: 65536' })
  await waitFor(() => transport.connected, 'the connection to be found again')
  t.is(transport.maxMessageBytes, 65_536)
})

test('a server that takes too small messages is refused, with the setting to change', async t => {
  const server = await serverFor(t, { config: 'max_payload: 1024' })
  const error = await t.throwsAsync(() => connectFor(t, server.url), { code: 'CONNECTION' })
  t.regex(error.message, /max_payload to 65536/)
})

test('a server that is asked for with tls:// is not talked to in the clear', async t => {
  const server = await serverFor(t)
  const servers = server.url.replace('nats:', 'tls:')
  await t.throwsAsync(() => connectFor(t, servers), { code: 'CONNECTION', message: /tls/ })
})

test('an unreachable server is an error that names it and the fix', async t => {
  // On 127.0.0.1, the server of another test may take the port meanwhile.
  const url = `nats://127.0.0.3:${await freePort()}`
  const error = await t.throwsAsync(() => connectFor(t, url), { code: 'CONNECTION' })
  t.true(error.message.includes(url))
  t.regex(error.message, /start nats-server/)
})

test('a server that takes the connection and says nothing is given up on', async t => {
  const server = await serverFor(t)
  server.signal('SIGSTOP')
  const error = await t.throwsAsync(() => connectFor(t, server.url, { connectTimeoutMs: 100 }), {
    code: 'CONNECTION'
  })
  t.regex(error.message, /no answer within 100 ms/)
})

test('unworkable options are refused before dialling, without quoting a password', async t => {
  for (const servers of [[], '', 'not a url', 'nats://user:secret@127.0.0.1:4222']) {
    const error = await t.throwsAsync(() => connectFor(t, servers), { code: 'CONFIG_INVALID' })
    t.false(error.message.includes('secret'))
  }
  await t.throwsAsync(
    () => connectFor(t, 'nats://127.0.0.1:4222', { inboxPrefix: 'not a subject' }),
    { code: 'CONFIG_INVALID' }
  )
  for (const option of ['connectTimeoutMs', 'maxUnflushedBytes']) {
    const error = await t.throwsAsync(
      () => connectFor(t, 'nats://127.0.0.1:4222', { [option]: NaN }),
      { instanceOf: TypeError }
    )
    t.is(error.message, `${option} of connectNats must be a number from 1 up, got number NaN`)
  }
})

test('a wrong password is refused at once, and a missing permission reported', async t => {
  const config =
    'authorization { users = [{ user: u, password: p, permissions: { publish: "ok.>", subscribe: ' +
    '["ok.>", "_INBOX_test.>"] } }] }'
  const server = await serverFor(t, { config })
  const error = await t.throwsAsync(() => connectFor(t, server.url, { user: 'u', pass: 'wrong' }), {
    code: 'CONNECTION'
  })
  t.regex(error.message, /refused the login/)

  const problems: string[] = []
  const transport = await connectFor(t, server.url, {
    user: 'u',
    pass: 'p',
    onProblem: problem => {
      problems.push((problem as Error).message)
    }
  })
  let arrived = 0
  transport.subscribe('ok.>', () => {
    arrived++
  })
  transport.subscribe(`${transport.inbox}.*`, () => undefined)
  const denied = transport.subscribe('secret', () => undefined)
  transport.publish('secret', one)
  transport.publish('ok.x', one)
  await waitFor(
    () => problems.length === 2 && arrived === 1,
    'two reports and the permitted message'
  )
  t.true(problems.some(problem => problem.includes('subscribing to secret')))
  t.true(problems.some(problem => problem.includes('publishing on secret')))
  t.true(transport.connected)
  denied.close()
})

test('a subscription the server refused is asked for again after a reconnect', async t => {
  const server = await serverFor(t, {
    config: 'authorization { users = [{ user: u, password: p, permissions: { subscribe: "ok" } }] }'
  })
  const problems: unknown[] = []
  const transport = await connectFor(t, server.url, {
    user: 'u',
    pass: 'p',
    onProblem: error => {
      problems.push(error)
    }
  })
  let arrived = 0
  transport.subscribe('secret', () => {
    arrived++
  })
  await waitFor(() => problems.length === 1, 'the refusal')
  await server.kill()
  await waitFor(() => !transport.connected, 'the connection to be lost')
  await serverFor(t, {
    port: server.port,
    config: 'authorization { users = [{ user: u, password: p }] }'
  })
  await waitFor(() => transport.connected, 'the connection to be found again')
  transport.publish('secret', one)
  await waitFor(() => arrived === 1, 'the message on the subject that was refused before')
  t.is(problems.length, 1)
})

test('a subscription that the server refused works once the permission is given', async t => {
  const users = (allowed: string): string =>
    `authorization { users = [{ user: u, password: p, permissions: { subscribe: ${allowed} } }] }`
  const server = await serverFor(t, { config: users('"ok"') })
  const timers = retryingSoon()
  const problems: unknown[] = []
  const allowed: string[] = []
  const transport = await connectFor(t, server.url, {
    user: 'u',
    pass: 'p',
    timers,
    onProblem: error => {
      problems.push(error)
    },
    onAllowed: subject => {
      allowed.push(subject)
    }
  })
  const connections: boolean[] = []
  transport.onConnection(connected => {
    connections.push(connected)
  })
  let arrived = 0
  transport.subscribe('secret', () => {
    arrived++
  })
  await waitFor(() => problems.length === 1, 'the refusal')
  await waitFor(() => timers.retries >= 3, 'further attempts')
  t.deepEqual(allowed, [])
  await server.configure(users('["ok", "secret"]'))
  await waitFor(() => allowed.length === 1, 'the permission')
  transport.publish('secret', one)
  await waitFor(() => arrived === 1, 'a message on the subject that was refused before')
  t.deepEqual([problems.length, allowed, connections], [1, ['secret'], []])
})

test('a server that is down during the first connection is used later all the same', async t => {
  const [first, port] = [await serverFor(t), await freePort()]
  const inThisOrder = { uint32: () => 2 ** 32 - 1 }
  const transport = await connectFor(t, [`nats://127.0.0.1:${port}`, first.url], {
    random: inThisOrder
  })
  await serverFor(t, { port })
  await first.kill()
  await waitFor(() => !transport.connected, 'the connection to be lost')
  await waitFor(() => transport.connected, 'the connection to the other server')
  t.true(transport.publish('x', one))
  await transport.flush()
})

test('a server in lame duck mode is left for another one', async t => {
  const [first, port] = [await serverFor(t), await freePort()]
  const transport = await connectFor(t, [first.url, `nats://127.0.0.1:${port}`])
  const seen: boolean[] = []
  transport.onConnection(connected => {
    seen.push(connected)
  })
  const second = await serverFor(t, { port })
  const observer = await connectFor(t, second.url)
  let arrived = 0
  observer.subscribe('x', () => {
    arrived++
  })
  await observer.flush()
  first.signal('SIGUSR2')
  await waitFor(() => seen.length === 2, 'the move to the other server')
  t.deepEqual(seen, [false, true])
  transport.publish('x', one)
  await waitFor(() => arrived === 1, 'a message by way of the other server')
})
