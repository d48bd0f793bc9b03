/** The log of a node that has to wait, for NATS or for other nodes. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setTimeout } from 'node:timers/promises'
import test from 'ava'
import { waitFor } from '../../../verification/testing/support.js'
import { startMillpond, startNode } from '../../support/millpond-process.js'
import { freePort, startNatsServer } from '../../support/nats-server.js'

test('a node logs that it waits for a killed replica, and the end of that (SPEC H9)', async t => {
  t.timeout(180_000)
  const [nats, folder] = [await startNatsServer(), mkdtempSync(join(tmpdir(), 'millpond-'))]
  t.teardown(async () => {
    await nats.stop()
    rmSync(folder, { recursive: true, force: true })
  })
  const start = (name: string) =>
    startNode(t, ['--nats', nats.url, '--name', name, '--data', join(folder, name), '--shards',
      '16', '--replicas', '1', '--expect-nodes', '2'])
  const [a, b] = await Promise.all([start('a'), start('b')])
  // Until a heartbeat says that b holds its groups, a would wait for just any second node.
  await setTimeout(2000)
  await b.end('SIGKILL')
  const waits = /"level":"warn".*"reason":"a is waiting for b.*"msg":"no longer ready"/
  await waitFor(() => waits.test(a.stderr), 'the line of the wait', 30_000)
  t.notRegex(a.stderr, /ready again/)
  await start('b')
  await waitFor(() => a.stderr.includes('"msg":"ready again"'), 'the line of its end', 60_000)
})

test('a node logs that it waits for NATS, and SIGTERM ends the wait (SPEC N4)', async t => {
  t.timeout(180_000)
  const folder = mkdtempSync(join(tmpdir(), 'millpond-'))
  t.teardown(() => rmSync(folder, { recursive: true, force: true }))
  const url = `nats://127.0.0.1:${await freePort()}`
  const node = startMillpond(t, ['node', '--nats', url, '--name', 'a', '--data', folder])
  const waits = /"level":"warn".*cannot connect to NATS at .*"msg":"waiting-for-nats"/
  await waitFor(() => waits.test(node.stderr), 'the line of the wait', 120_000)
  t.like(await node.end('SIGTERM'), { status: 0, stdout: '' })
})
