/** Servers, proxies and transports that end with their test. */
import { once } from 'node:events'
import { connect, createServer, type AddressInfo, type Socket } from 'node:net'
import type { ExecutionContext } from 'ava'
import { Certificates } from '../../../../verification/chaos/network-nats.js'
import { limits } from '../../../../engine/limits.js'
import { systemPorts } from '../../../../node/system.js'
import type { NatsOptions } from '../../../../replication/nats/dialer.js'
import { connectNats } from '../../../../replication/nats/nats-transport.js'
import { startNatsServer, type NatsServerOptions } from '../../../support/nats-server.js'

/** Long enough for a busy machine. A test that passes does not wait for it. */
export const LONG_MS = 60_000

export async function serverFor (t: ExecutionContext, options?: NatsServerOptions) {
  const server = await startNatsServer(options)
  t.teardown(() => server.kill())
  return server
}

/** Dials the servers in the given order, and records what the transport reports. */
export async function connectFor (
  t: ExecutionContext,
  servers: string | string[],
  options: Partial<NatsOptions> = {}
) {
  const problems: string[] = []
  const transport = await connectNats({
    servers,
    limits,
    name: 'test',
    timers: systemPorts.timers,
    random: { uint32: () => 2 ** 32 - 1 },
    connectTimeoutMs: LONG_MS,
    onProblem: error => problems.push((error as Error).message),
    ...options
  })
  t.teardown(() => transport.close())
  const changes: boolean[] = []
  transport.onConnection(connected => changes.push(connected))
  return { transport, problems, changes }
}

/** A TCP server on the loopback. @returns its URL */
export async function listenFor (t: ExecutionContext, onSocket: (socket: Socket) => void) {
  const server = createServer(socket => onSocket(socket.on('error', () => {})))
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  return `nats://127.0.0.1:${(server.address() as AddressInfo).port}`
}

/** Opens the other half of a proxied connection. Each half ends with the other. */
export function upstreamOf (client: Socket, port: number): Socket {
  const upstream = connect(port, '127.0.0.1').on('error', () => client.destroy())
  client.on('close', () => upstream.destroy())
  return upstream
}

/** @param extra further settings of the server's `tls` block */
export async function tlsFor (t: ExecutionContext, extra = 'timeout: 30') {
  const certificates = await Certificates.make(t) as Certificates
  const config = certificates.configOf('good').replace('}', `, ${extra} }`)
  return { certificates, config, caFile: certificates.fileOf('authority.pem') }
}
