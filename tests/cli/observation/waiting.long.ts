/** The log of a node that was ready, and then has to wait for others. */
import { mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { waitFor } from '../../../testing/wait-for.js'
import { startNode } from '../../support/millpond-process.js'
import { startNatsServer } from '../../support/nats-server.js'

test('a node logs that it waits for a killed holder, and the end of that (SPEC H9)', async t => {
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
  await b.end('SIGKILL')
  const waits = /"level":"warn".*"reason":"a waits for b.*"msg":"not ready any more"/
  await waitFor(() => waits.test(a.stderr), 'the line of the wait', 30_000)
  t.notRegex(a.stderr, /ready again/)
  await start('b')
  await waitFor(() => a.stderr.includes('"msg":"ready again"'), 'the line of its end', 60_000)
})
