/** Connections to the port of the metrics that idle, or that send more than they wait for. */
import { subscribe, unsubscribe } from 'node:diagnostics_channel'
import { once } from 'node:events'
import type { ServerResponse } from 'node:http'
import { connect, type Socket } from 'node:net'
import test, { type ExecutionContext } from 'ava'
import { health, serveMetrics } from '../../../index.js'
import { MAX_METRICS_CONNECTIONS,
  MAX_HTTP_REQUEST_BYTES } from '../../../node/observe/metrics-server.js'
import { waitFor } from '../../../verification/testing/support.js'

const get = (path: string, more = ''): string => `GET ${path} HTTP/1.1\r\nhost: a\r\n${more}\r\n`

/** The answer to /stream never ends. */
async function served (t: ExecutionContext) {
  const text = (): Promise<string> => Promise.resolve('figures')
  const metrics = { contentType: 'text/plain', text, health: () => health(undefined) }
  const handle = ({ url }: { url?: string | undefined }, response: ServerResponse): boolean => {
    if (url === '/stream') response.flushHeaders()
    return url === '/stream'
  }
  const server = await serveMetrics(metrics, { port: 0, dashboard: { handle } })
  t.teardown(() => server.close())
  return async (): Promise<Socket> => {
    const socket = connect(server.port, '127.0.0.1').on('error', () => {}).resume()
    await once(socket, 'connect')
    return socket
  }
}

function ask (socket: Socket, path: string): Promise<string> {
  socket.write(get(path))
  return new Promise(resolve => {
    const closed = (): void => resolve('closed')
    socket.once('close', closed).once('data', bytes => {
      socket.off('close', closed)
      resolve(String(bytes))
    })
  })
}

test.serial('at a full port the longest idle connection frees capacity (SPEC H8)', async t => {
  const open = await served(t)
  const [stream, scraper, idle] = [await open(), await open(), await open()]
  await ask(stream, '/stream')
  idle.write('GET /li')
  const others: Socket[] = []
  while (others.length < MAX_METRICS_CONNECTIONS - 3) others.push(await open())
  await ask(others.at(-1) as Socket, '/livez') // so the server has taken them all
  await ask(scraper, '/metrics')
  t.regex(await ask(await open(), '/livez'), /^HTTP\/1.1 200/)
  await waitFor(() => idle.closed, 'the end of the longest idle one')
  t.regex(await ask(scraper, '/metrics'), /^HTTP\/1.1 200/)
  t.false([stream, ...others].some(socket => socket.closed))
})

const ROWS = {
  'plain requests': get('/livez').repeat(1500),
  'requests without a host': 'GET / HTTP/1.1\r\n\r\n'.repeat(1500),
  'expectations behind a stream': get('/stream') + get('/', 'expect: x\r\n').repeat(1500)
}
for (const [name, row] of Object.entries(ROWS)) {
  test.serial(`of a row of ${name} only the first few are parsed (SPEC H8)`, async t => {
    let parsed = 0
    const count = (): void => {
      parsed++
    }
    subscribe('http.server.request.start', count)
    t.teardown(() => void unsubscribe('http.server.request.start', count))
    const socket = await (await served(t))()
    socket.write(row)
    await waitFor(() => socket.closed || parsed > 100, 'the end of the connection')
    t.true(parsed > 0 && parsed <= 100, `${parsed} were parsed`)
  })
}

test.serial('the bound on bytes is of one request, and not of a connection (SPEC H8)', async t => {
  const socket = await (await served(t))()
  const path = `/livez?${'x'.repeat(10_000)}`
  for (let sent = 0; sent < 2 * MAX_HTTP_REQUEST_BYTES; sent += path.length) {
    t.regex(await ask(socket, path), /^HTTP\/1.1 200/)
  }
  socket.write(get('/stream', 'content-length: 1000000\r\n'))
  socket.write(Buffer.alloc(MAX_HTTP_REQUEST_BYTES))
  await waitFor(() => socket.closed, 'the end of the connection')
})
