/** The migration from schema 1 in real processes, on the real clock. */
import { spawn } from 'node:child_process'
import { createHash } from 'node:crypto'
import { once } from 'node:events'
import { readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import test from 'ava'
import { openNode } from '../../../index.js'
import { millpond, output } from '../../support/millpond-process.js'
import { scriptOf } from '../../support/script.js'
import { temporaryFolder } from '../stores/temporary-folder.js'
import { CONFIG, ReleasedCluster, unpack } from './directories.js'
import { RECORDS, UNREAD } from './expected.js'

const CHILD = scriptOf('tests/storage/released/migrate-until-killed.js')

function digestOf (dataDir: string): string {
  const hash = createHash('sha256')
  for (const file of readdirSync(dataDir).sort()) {
    hash.update(file).update(readFileSync(join(dataDir, file)))
  }
  return hash.digest('hex')
}

test.serial('a kill at any statement of the migration loses nothing (SPEC S23)', async t => {
  const dataDir = unpack(t, 'schema-1/killed')
  const images: string[] = []
  // While the copy is written, within the swap, and after it. Each run follows the kill before.
  for (const fatal of ['wal_checkpoint', 'INSERT INTO main.blocks', 'DETACH']) {
    const folder = temporaryFolder(t)
    const child = spawn(process.execPath, [...CHILD, dataDir, folder, fatal], { stdio: 'inherit' })
    t.teardown(() => child.kill('SIGKILL'))
    t.deepEqual(await once(child, 'exit'), [null, 'SIGKILL'])
    images.push(...readdirSync(folder).map(name => join(folder, name)))
  }
  const distinct = new Map([...images, dataDir].map(image => [digestOf(image), image]))
  t.true(distinct.size > 10)
  const cluster = new ReleasedCluster(t)
  for (const image of distinct.values()) {
    const cache = await cluster.open(image)
    t.deepEqual(await cluster.records(cache), RECORDS, image)
    t.deepEqual(await cluster.consume(cache, { group: 'billing' }), { changes: UNREAD, resets: [] })
    await cluster.close('a')
    t.deepEqual(readdirSync(image).sort(), ['offers.sqlite', 'offers.sqlite-count',
      'offers.sqlite-roster'])
  }
})

test.serial('a node with a store thread migrates what `millpond store` refuses', async t => {
  const dataDir = unpack(t, 'schema-1/killed')
  const refused = await millpond(t, ['store', 'verify', dataDir])
  t.is(refused.status, 2)
  t.regex(refused.stderr, /^millpond: .*it has schema version 1\. Start a node on this.*\n$/)
  const node = await openNode({ ...CONFIG, name: 'a', dataDir })
  t.teardown(() => node.close())
  await node.whenReady()
  const records: Record<string, unknown> = {}
  for await (const { key, fields } of node.cache('offers').scan()) records[key] = fields
  t.deepEqual(records, { ...RECORDS, expiring: { lasting: 1 } })
  await node.close()
  t.is(await output(t, ['store', 'verify', dataDir]), 'offers: intact\n')
})
