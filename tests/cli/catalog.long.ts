/** `millpond cache` and `millpond index`, with real nodes and files (SPEC R70). */
import { mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect as connectNats } from '@nats-io/transport-node'
import test from 'ava'
import { connect } from '../../index.js'
import { waitFor } from '../../verification/testing/support.js'
import { output, startNode } from '../support/millpond-process.js'
import { startNatsServer } from '../support/nats-server.js'

/** Generous, because other tests may starve these processes. */
const TIMEOUT_MS = 60_000

test('a cache is created, indexed, kept across a kill, and dropped with its files', async t => {
  const server = await startNatsServer()
  const folder = mkdtempSync(join(tmpdir(), 'millpond-catalog-'))
  t.teardown(async () => {
    await server.stop()
    rmSync(folder, { recursive: true })
  })
  const settings = {
    cluster: 'c',
    nats: { servers: server.url },
    connectTimeoutMs: TIMEOUT_MS,
    timing: { requestTimeoutMs: TIMEOUT_MS }
  }
  const file = join(folder, 'settings.json')
  writeFileSync(file, JSON.stringify(settings))
  const where = ['--config', file]
  const node = (name: string) =>
    startNode(t, [...where, '--name', name, '--data', join(folder, name), '--expect-nodes', '2'])
  const filesOf = (name: string) =>
    readdirSync(join(folder, name)).filter(each => each.startsWith('orders'))
  const nodes = await Promise.all(['a', 'b'].map(node))

  const created = await output(t, ['cache', 'create', 'orders', '--shards', '8', ...where])
  t.deepEqual(JSON.parse(created), { cache: 'orders', created: true })
  const nats = await connectNats({ servers: server.url })
  t.teardown(() => nats.close())
  const put = JSON.stringify({ key: 'old', fields: { price: 5 } })
  const reply = await nats.request('millpond.c.v1.orders.put', put, { timeout: TIMEOUT_MS })
  t.false(reply.headers?.hasError === true, reply.string())
  await output(t, ['index', 'add', 'price=range', '--cache', 'orders', ...where])

  await Promise.all(nodes.map(each => each.end('SIGKILL')))
  const [, b] = await Promise.all(['a', 'b'].map(node))
  const client = await connect(settings)
  t.teardown(() => client.close())
  const found = await Array.fromAsync(client.cache('orders').query({ price: { lt: 9 } }))
  t.deepEqual(found.map(({ key }) => key), ['old'])

  await b?.end('SIGKILL')
  await client.dropCache('orders')
  t.deepEqual(filesOf('a'), [])
  t.notDeepEqual(filesOf('b'), [])
  await node('b')
  await waitFor(() => filesOf('b').length === 0, 'b to delete its files', TIMEOUT_MS)
})
