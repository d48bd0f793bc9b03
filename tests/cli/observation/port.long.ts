/** The port of a real process: when it opens, where it listens, and what it follows. */
import { once } from 'node:events'
import { existsSync } from 'node:fs'
import { createServer, type AddressInfo, type Server } from 'node:net'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { connect } from '../../../index.js'
import { waitFor } from '../../../verification/testing/support.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { millpond, startMillpond, startNode } from '../../support/millpond-process.js'
import { startNatsServer } from '../../support/nats-server.js'

async function ask (url: string, path: string): Promise<string> {
  const answer = await fetch(new URL(path, url), { headers: { connection: 'close' } })
  return `${answer.status} ${await answer.text()}`.trim()
}

/** It takes connections, and says nothing. */
async function silentServer (t: ExecutionContext): Promise<[server: Server, port: number]> {
  const server = createServer(socket => socket.on('error', () => {}).resume())
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  return [server, (server.address() as AddressInfo).port]
}

test.serial('the port of a node opens before its store (SPEC H1)', async t => {
  const [[, port], data] = [await silentServer(t), join(temporaryFolder(t), 'data')]
  const { status, stderr } = await millpond(t, ['node', '--data', data, '--metrics-port',
    `${port}`])
  t.is(status, 2)
  t.regex(stderr, /^millpond: --metrics-port \d+: [^\n]*EADDRINUSE/)
  t.false(existsSync(data))
})

for (
  const command of [['node', '--memory'], ['consume', '--commit', '--group', 'g'], ['groups',
    'monitor']]
) {
  test.serial(`${command[0]} answers before it has reached NATS (SPEC H1)`, async t => {
    const [server, port] = await silentServer(t)
    const isDialed = once(server, 'connection')
    const started = startMillpond(t, [...command, '--nats', `127.0.0.1:${port}`, '--metrics-port',
      '0'])
    await isDialed
    const url = (): string => /http:[^\s"]+/.exec(started.stderr)?.[0] ?? ''
    await waitFor(() => url() !== '', 'the line with the address')
    const [live, ready, metrics = ''] = await Promise.all(
      ['livez', 'readyz', 'metrics'].map(path => ask(url(), path))
    )
    t.deepEqual([live, ready], ['200 ok', '503 starting'])
    t.regex(metrics, /^millpond_connected 0$/m)
  })
}

test.serial('a node shows lag, and stays alive without NATS (SPEC H1, H2, H5)', async t => {
  const nats = await startNatsServer()
  t.teardown(() => nats.kill())
  const where = ['--nats', nats.url, '--cache', 'offers']
  // All of 127/8 is the loopback interface of Linux.
  const host = process.platform === 'linux' ? '127.0.0.2' : 'localhost'
  const node = await startNode(
    t,
    [...where, '--shards', '4', '--replicas', '1', '--lag-every', '1'],
    [],
    ['env', `MILLPOND_METRICS_HOST=${host}`, 'MILLPOND_METRICS_PORT=0']
  )
  const url = /metrics=(\S+)/.exec(node.stdout)?.[1] ?? ''
  t.is(new URL(url).hostname, host)
  const client = await connect({ cluster: 'millpond', nats: { servers: nats.url } })
  t.teardown(() => client.close())
  await client.cache('offers').resetGroup('g', 'latest')
  await client.cache('offers').put('k', { n: 1 })
  await client.close()
  const lag = /^millpond_group_lag_keys\{cache="offers",consumer_group="g"\} 1$/m
  await waitFor(async () => lag.test(await ask(url, 'metrics')), 'the lag')
  await nats.kill()
  await waitFor(async () => await ask(url, 'readyz') === '503 not connected to NATS', 'the loss')
  t.is(await ask(url, 'livez'), '200 ok')
  t.regex(await ask(url, 'metrics'), /^millpond_connected 0$/m)
  await node.end('SIGKILL')
})
