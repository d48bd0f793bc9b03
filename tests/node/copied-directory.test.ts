/**
 * Two nodes with copies of one data directory would pass for one store: after both had ended, the
 * one that comes back first would not wait for the other, and show what it had.
 */
import { cpSync, mkdtempSync, rmSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { createNetwork, openNode } from '../../index.js'

test('a node with a copy of the data of another one does not start (SPEC A2)', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-copied-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const network = createNetwork()
  const open = (name: string, data: string) =>
    openNode(
      {
        cluster: 'copied',
        name,
        caches: { c: { shards: 4, replicas: 2 } },
        dataDir: join(directory, data)
      },
      { network }
    )
  const first = await open('a', 'a')
  await first.cache('c').put('k', { n: 1 }, { ack: 'durable' })
  await first.close()
  cpSync(join(directory, 'a'), join(directory, 'b'), { recursive: true })
  const again = await open('a', 'a')
  t.teardown(() => again.close())
  await t.throwsAsync(open('b', 'b'), {
    code: 'CONFIG_CONFLICT',
    message: /the data directories of b and a are copies of each other, and a is running/
  })
  const other = await open('b', 'another')
  t.teardown(() => other.close())
  await other.whenReady()
  t.deepEqual(await other.cache('c').get('k'), { n: 1 })
})
