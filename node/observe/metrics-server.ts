/**
 * Serves metrics to Prometheus, and health to a supervisor of the process (SPEC H1, H2). None of
 * the paths asks who is calling, so the default is the loopback interface.
 *
 *   /metrics   200
 *   /livez     200: the event loop turns. It follows nothing else, least of all NATS
 *   /healthz   503 with a line that says why, while the process cannot do its work
 *   /readyz    503 as well while a node lacks something (SPEC R24), or cannot write a store
 */
import type { IncomingMessage, ServerResponse } from 'node:http'
import type { AddressInfo } from 'node:net'
import { assertMethods } from '../../engine/checks/has-calls.js'
import { assertKnown } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError } from '../../engine/errors.js'
import { guardedServer } from './port-connections.js'
import type { Metrics } from './process-metrics.js'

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
  if (!Number.isInteger(port) || port < 0 || port > 65_535) {
    throw new ConfigError(`port must be a whole number from 0 to 65535, got ${describe(port)}`)
  }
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
  await new Promise<void>((resolve, reject) => {
    // The listener stays attached, so that a later error, such as running out of file descriptors,
    // does not end the process.
    server.on('error', (error: NodeJS.ErrnoException) => {
      const fix = error.code === 'EADDRINUSE' || error.code === 'EACCES'
        ? 'choose a free port from 1024 up'
        : 'choose an address of this machine, or 0.0.0.0 for all'
      const where = `${host} port ${port}`
      reject(new ConfigError(`cannot serve metrics on ${where}: ${error.message}; ${fix}`, error))
    })
    server.listen(port, host, resolve)
  })
  const taken = (server.address() as AddressInfo).port
  return {
    port: taken,
    url: `http://${host.includes(':') ? `[${host}]` : host}:${taken}/metrics`,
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
