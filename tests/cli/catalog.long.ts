/** `millpond cache` and `millpond index`, with real nodes and files (SPEC R70). */
import { mkdtempSync, readdirSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { connect as connectNats } from '@nats-io/transport-node'
import test from 'ava'
import { connect } from '../../index.js'
import { output, startNode } from '../support/millpond-process.js'
import { startNatsServer } from '../support/nats-server.js'

const PATIENT = { timeoutMs: 30_000 }

test('a cache is created, indexed, kept across a kill, and dropped with its files', async t => {
  const server = await startNatsServer()
  const folder = mkdtempSync(join(tmpdir(), 'millpond-catalog-'))
  t.teardown(async () => {
    await server.stop()
    rmSync(folder, { recursive: true })
  })
  const where = ['--cluster', 'c', '--nats', server.url]
  const node = (name: string) =>
    startNode(t, [...where, '--name', name, '--data', join(folder, name), '--expect-nodes', '2'])
  const filesOf = (name: string) =>
    readdirSync(join(folder, name)).filter(file => file.startsWith('orders'))
  const nodes = await Promise.all(['a', 'b'].map(node))

  const created = await output(t, ['cache', 'create', 'orders', '--shards', '8', ...where])
  t.deepEqual(JSON.parse(created), { cache: 'orders', created: true })
  const nats = await connectNats({ servers: server.url })
  t.teardown(() => nats.close())
  const put = JSON.stringify({ key: 'old', fields: { price: 5 } })
  const reply = await nats.request('millpond.c.v1.orders.put', put, { timeout: PATIENT.timeoutMs })
  t.false(reply.headers?.hasError === true, reply.string())
  await output(t, ['index', 'add', 'price=range', '--cache', 'orders', ...where])

  await Promise.all(nodes.map(each => each.end('SIGKILL')))
  const [, b] = await Promise.all(['a', 'b'].map(node))
  const client = await connect({
    cluster: 'c',
    nats: { servers: server.url },
    connectTimeoutMs: PATIENT.timeoutMs,
    timing: { requestTimeoutMs: PATIENT.timeoutMs }
  })
  t.teardown(() => client.close())
  const found = await Array.fromAsync(client.cache('orders').query({ price: { lt: 9 } }))
  t.deepEqual(found.map(({ key }) => key), ['old'])

  await b?.end('SIGKILL')
  await client.dropCache('orders')
  t.deepEqual(filesOf('a'), [])
  t.notDeepEqual(filesOf('b'), [])
  await node('b')
  t.deepEqual(filesOf('b'), [])
})
