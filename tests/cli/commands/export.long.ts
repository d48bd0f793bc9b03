/** An export that cannot be written to its end says so, and leaves a way to go on. */
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { openNode } from '../../../node/open-node.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { millpond, startMillpond } from '../../support/millpond-process.js'
import { startNatsServer } from '../../support/nats-server.js'

/** Writes beyond 400 blocks of a file fail, as on a full disk. */
const SMALL_FILES = ['sh', '-c', 'ulimit -f 400; exec "$@"', 'sh']

/** A cache of 2 MB. @returns the flags that lead to it */
async function largeCache (t: ExecutionContext): Promise<string[]> {
  t.timeout(120_000)
  const nats = await startNatsServer()
  t.teardown(() => nats.stop())
  const caches = { offers: { shards: 4, replicas: 1 } }
  const node = await openNode({ cluster: 'c', nats: { servers: nats.url }, caches })
  t.teardown(() => node.close())
  await node.whenReady()
  const text = 'x'.repeat(10_000)
  for (let i = 0; i < 200; i++) await node.cache('offers').put(`k${i}`, { text })
  return ['--cluster', 'c', '--nats', nats.url, '--cache', 'offers']
}

test('an export whose disk fills ends with 1, and its file is kept (SPEC I6)', async t => {
  const [flags, file] = [await largeCache(t), join(temporaryFolder(t), 'e.ndjson')]
  const full = await startMillpond(t, ['export', file, ...flags], [], SMALL_FILES).ended
  t.is(full.status, 1)
  t.regex(full.stderr, /^millpond: writing .* failed: EFBIG.* is incomplete: .*--after/)
  const [again, imported] = await Promise.all([
    millpond(t, ['export', file, ...flags]),
    millpond(t, ['import', file, ...flags])
  ])
  t.is(again.status, 2)
  t.regex(again.stderr, /already exists.*Remove it, or name another file/)
  t.is(imported.status, 1)
  t.regex(imported.stderr, /resume the import with --after='k\d+'/)
})

test('an export whose reader leaves ends with 1 (SPEC I6)', async t => {
  const { child, ended } = startMillpond(t, ['export', ...await largeCache(t)])
  child.stdout.once('data', () => child.stdout.destroy())
  const { status, stderr } = await ended
  t.is(status, 1)
  t.regex(stderr, /^millpond: the export is incomplete, because the reader .* has exited/)
})
