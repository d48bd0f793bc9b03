/** The port of a program, from before its node opens until after it has closed. */
import { execFile } from 'node:child_process'
import { connect } from 'node:net'
import { promisify } from 'node:util'
import test from 'ava'
import { ConfigError, createMetrics, createNetwork, health, openNode, serveMetrics,
  type Network } from '../../../index.js'
import { scriptOf } from '../../support/script.js'
import { samplesOf } from './samples.js'

test('all paths answer while a node cannot reach its network yet (SPEC H1, H2)', async t => {
  const metrics = createMetrics()
  const server = await serveMetrics(metrics, { port: 0 })
  t.teardown(() => server.close())
  t.is(server.url, `http://127.0.0.1:${server.port}/metrics`)
  const ask = async (path: string): Promise<string> => {
    const answer = await fetch(new URL(path, server.url), { headers: { connection: 'close' } })
    return `${answer.status} ${await answer.text()}`.trim()
  }
  const checks = (): Promise<string[]> => Promise.all(['livez', 'healthz', 'readyz'].map(ask))
  const starting = ['200 ok', '503 starting', '503 starting']
  t.deepEqual(await checks(), starting)
  const reached = createNetwork()
  const network: Network = {
    async connect (name, options) {
      t.deepEqual(await checks(), starting)
      t.like(samplesOf(await ask('metrics')), {
        millpond_ready: 0,
        millpond_connected: 0,
        'millpond_damaged_blobs_total{cache="c"}': 0
      })
      return reached.connect(name, options)
    }
  }
  const config = { cluster: 'test', caches: { c: { shards: 1 } }, timing: { joinWaitMs: 0 } }
  const node = await openNode(config, { network, metrics })
  await node.whenReady()
  t.deepEqual(await checks(), ['200 ok', '200 ok', '200 ok'])
  t.like(samplesOf(await ask('metrics')), { millpond_ready: 1, millpond_connected: 1 })
  await node.close()
  t.deepEqual(await checks(), ['200 ok', '503 closed', '503 closed'])
  t.regex(await ask('other'), /^404 .*\/livez/)
})

test('a host or a port that cannot be used is refused with the fix (SPEC H1)', async t => {
  const metrics = createMetrics({ processMetrics: false })
  const server = await serveMetrics(metrics, { port: 0 })
  t.teardown(() => server.close())
  for (
    const [options, message] of [
      [{ port: server.port }, /EADDRINUSE.*a free port/],
      [{ port: 0, host: '192.0.2.1' }, /on 192\.0\.2\.1 port 0.*an address of this machine/],
      [{ port: 0, host: '' }, /host must be .* got ""/],
      [{ port: 70_000 }, /port must be .* got number 70000/]
    ] as const
  ) await t.throwsAsync(serveMetrics(metrics, options), { instanceOf: ConfigError, message })
})

test('prom-client is loaded by createMetrics, and by no import (SPEC H4)', async t => {
  const script = scriptOf('tests/node/observe/loads.js')
  t.is((await promisify(execFile)(process.execPath, script)).stdout, 'false\ntrue\n')
})

test('requests that are sent in a row make the work of one (SPEC W4)', async t => {
  let scrapes = 0
  const text = (): Promise<string> => Promise.resolve(`${++scrapes}`)
  const metrics = { contentType: 'text/plain', text, health: () => health(undefined) }
  const server = await serveMetrics(metrics, { port: 0 })
  t.teardown(() => server.close())
  const socket = connect(server.port, '127.0.0.1').on('error', () => {}).resume()
  socket.end('GET /metrics HTTP/1.1\r\nhost: localhost\r\n\r\n'.repeat(100))
  await new Promise(resolve => socket.on('close', resolve))
  t.is(scrapes, 1)
})
