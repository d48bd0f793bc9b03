/**
 * Serves metrics to Prometheus, and health to a process supervisor (SPEC H1, H2). None of these
 * paths is authenticated, so the server listens on the loopback interface by default.
 *
 *   /metrics   200
 *   /livez     200 while the event loop runs. It depends on nothing else, not even NATS
 *   /healthz   503 with a one-line reason while the process cannot do its work
 *   /readyz    503 also while a node lacks data (SPEC R24) or cannot write to a store
 */
import type { IncomingMessage, RequestListener, Server, ServerResponse } from 'node:http'
import type { AddressInfo, Socket } from 'node:net'
import { assertKnown, assertMethods, describe } from '../../engine/checks/arguments.js'
import { assertInteger } from '../../engine/checks/options.js'
import { ConfigError } from '../../engine/errors.js'
import type { Metrics } from './metrics.js'

/*
 * Keeps HTTP clients from stalling a node or locking out a health probe (SPEC H8). Node.js parses
 * everything that one read returns, which may be thousands of pipelined requests, even if the
 * connection was closed at the second one. So the parser is fed one small chunk at a time.
 *
 * Invariants:
 * - A connection is closed if a request arrives before the previous response has been sent.
 * - It is also closed if more than MAX_HTTP_REQUEST_BYTES arrive after the previous response.
 * - Beyond MAX_METRICS_CONNECTIONS, the longest idle connection is closed. That is the new one
 *   only if all others are waiting for a response.
 */

interface PortConnection {
  /** Set until the response has been sent completely. */
  response: ServerResponse | undefined
  /** The bytes read since the last response was sent. */
  bytes: number
}

/** Connections to the port of the metrics. Each takes a file, which the stores need too. */
export const MAX_METRICS_CONNECTIONS = 256

/** @returns a server that does not listen yet */
async function guardedServer (answer: RequestListener): Promise<Server> {
  const { createServer } = await import('node:http') // most programs never need it
  /** Ordered by the time of their last response. */
  const connections = new Map<Socket, PortConnection>()
  const onRequest: RequestListener = (request, response) => {
    const { socket } = request
    const connection = connections.get(socket)
    if (connection === undefined || connection.response !== undefined) return void socket.destroy()
    connection.response = response
    response.once('finish', () => {
      connection.response = undefined
      connection.bytes = 0
      if (connections.delete(socket)) connections.set(socket, connection)
    })
    answer(request, response)
  }
  // By default, Node.js itself answers a request without a host or with an unknown `expect`, which
  // would bypass this guard.
  return createServer({ requireHostHeader: false }, onRequest)
    .on('checkExpectation', onRequest)
    .on('connection', (socket: Socket) => {
      const connection = { response: undefined, bytes: 0 }
      connections.set(socket, connection)
      socket.once('close', () => connections.delete(socket))
      socket.on('readable', () => parseInChunks(socket, connection))
      if (connections.size > MAX_METRICS_CONNECTIONS) endLongestIdle(connections)
    })
}

/**
 * Bytes of one request to the metrics port. Node.js accepts 16 KiB of headers, and a body has at
 * most 8 KiB.
 */
export const MAX_HTTP_REQUEST_BYTES = 64 * 1024
/** Bytes of a request that are parsed at a time. They hold 28 of the shortest requests. */
const HTTP_PIECE_BYTES = 512

/** With a listener for `readable`, the parser gets only the bytes that `read` takes. */
function parseInChunks (socket: Socket, connection: PortConnection): void {
  while (!socket.destroyed) {
    const chunk = socket.read(Math.min(socket.readableLength, HTTP_PIECE_BYTES)) as
      | Buffer
      | null
    if (chunk === null) return
    connection.bytes += chunk.length
    if (connection.bytes > MAX_HTTP_REQUEST_BYTES) socket.destroy()
  }
}

function endLongestIdle (connections: Map<Socket, PortConnection>): void {
  for (const [socket, { response }] of connections) {
    if (response?.writableEnded === false) continue
    connections.delete(socket) // its 'close' event may come after the next connection
    return void socket.destroy()
  }
}

export interface MetricsServerOptions {
  /** From 0 to 65535; 0 takes any free one. */
  readonly port: number
  /** An address or a name of this machine; '0.0.0.0' or '::' for all. Default: '127.0.0.1'. */
  readonly host?: string
  /** A dashboard from `createDashboard` of `millpond/dashboard`, served at `/`. Default: none. */
  readonly dashboard?: { handle(request: IncomingMessage, response: ServerResponse): boolean }
}

export interface MetricsServer {
  readonly port: number
  /** The URL of the metrics, such as `http://127.0.0.1:9464/metrics`. */
  readonly url: string
  /** Stops the server, which otherwise keeps the process running. */
  close(): Promise<void>
}

type HttpAnswer = [status: number, type: string, text: string]

const OPTIONS: ReadonlySet<string> = new Set<keyof MetricsServerOptions>(['port', 'host',
  'dashboard'])
const PLAIN = 'text/plain'

/**
 * Serves /metrics, /livez, /healthz and /readyz. Call it before openNode or connect, and close it
 * after the node or client: a supervisor that finds the port closed may kill the process.
 * @throws rejects with TypeError; with ConfigError when host or port cannot be used
 */
export async function serveMetrics (
  metrics: Metrics,
  options: MetricsServerOptions
): Promise<MetricsServer> {
  assertMethods('metrics', metrics, ['text', 'health'])
  assertKnown(options, OPTIONS, 'serveMetrics')
  const { port, host = '127.0.0.1', dashboard } = options
  if (dashboard !== undefined) assertMethods('dashboard', dashboard, ['handle'])
  assertInteger('port', port, 0, 65_535)
  // Node.js would treat an empty host as all interfaces.
  if (typeof host !== 'string' || host === '') {
    throw new ConfigError(`host must be an address such as 0.0.0.0, got ${describe(host)}`)
  }
  const server = await guardedServer((request, response) => {
    if (dashboard?.handle(request, response) === true) return
    answerTo((request.url ?? '/').replace(/\?.*$/, ''), metrics)
      .catch((error: unknown): HttpAnswer => [500, PLAIN, `${String(error)}\n`])
      .then(([status, type, text]) => {
        response.writeHead(status, { 'content-type': type, 'cache-control': 'no-store' }).end(text)
      })
      .catch(() => {
        response.destroy()
      })
  })
  const { origin, ...listening } = await listen(server, host, port, 'metrics')
  return { ...listening, url: `${origin}/metrics` }
}

/**
 * @param what names the content, for the error
 * @throws rejects with ConfigError when host or port cannot be used
 */
export async function listen (
  server: Server,
  host: string,
  port: number,
  what: string
): Promise<Omit<MetricsServer, 'url'> & { readonly origin: string }> {
  await new Promise<void>((resolve, reject) => {
    // The listener stays attached, so that a later error, such as running out of file descriptors,
    // does not end the process.
    server.on('error', (error: NodeJS.ErrnoException) => {
      const fix = error.code === 'EADDRINUSE' || error.code === 'EACCES'
        ? 'choose a free port from 1024 up'
        : 'choose an address of this machine, or 0.0.0.0 for all'
      const where = `${host} port ${port}`
      reject(new ConfigError(`cannot serve ${what} on ${where}: ${error.message}; ${fix}`, error))
    })
    server.listen(port, host, resolve)
  })
  const taken = (server.address() as AddressInfo).port
  return {
    port: taken,
    origin: `http://${host.includes(':') ? `[${host}]` : host}:${taken}`,
    async close () {
      server.closeAllConnections()
      await new Promise<void>(resolve => {
        server.close(() => resolve())
      })
    }
  }
}

async function answerTo (path: string, metrics: Metrics): Promise<HttpAnswer> {
  if (path === '/metrics') return [200, metrics.contentType, await metrics.text()]
  if (path === '/livez') return [200, PLAIN, 'ok\n']
  if (path !== '/healthz' && path !== '/readyz') {
    return [404, PLAIN, 'not found; the paths are /metrics, /livez, /healthz and /readyz\n']
  }
  const { isHealthy, isReady, reason = '' } = metrics.health()
  const isWell = path === '/healthz' ? isHealthy : isReady
  return isWell ? [200, PLAIN, 'ok\n'] : [503, PLAIN, `${reason}\n`]
}
