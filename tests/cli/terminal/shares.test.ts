/** The share of a file, of a cache and of a store that a command has behind it. */
import { randomBytes } from 'node:crypto'
import { writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { gzipSync } from 'node:zlib'
import test from 'ava'
import { shareOfFile, shareOfShards } from '../../../cli/progress.js'
import { readRows } from '../../../connectors/files/rows.js'
import { limits } from '../../../engine/limits.js'
import { Topology } from '../../../engine/topology/topology.js'
import { openNode } from '../../../node/open-node.js'
import { backUpStores } from '../../../storage/stores/sqlite-tools.js'
import { temporaryFolder } from '../../storage/stores/temporary-folder.js'
import { sampleStore } from '../../storage/stores/tools/sample-store.js'

test('half of the rows of a gzip file are about half of its bytes (SPEC I11)', async t => {
  const file = join(temporaryFolder(t), 'rows.ndjson.gz')
  const rows = Array.from({ length: 2000 }, () => `{"a":"${randomBytes(1000).toString('hex')}"}\n`)
  writeFileSync(file, gzipSync(rows.join(''), { level: 1 }))
  const { share, onBytes } = shareOfFile(file)
  const shares = []
  for await (const _ of readRows({ file, format: 'ndjson', onBytes })) shares.push(share() ?? 0)
  t.true(Math.abs(Number(shares[1000]) - 0.5) < 0.15, String(shares[1000]))
  t.is(shares.at(-1), 1)
  t.is(shareOfFile('/dev/null').share(), undefined)
})

test('the share of a scan and of an export only grows (SPEC I11)', async t => {
  const shape = { shards: 10, groups: 3 }
  const node = await openNode({ cluster: 'c', caches: { offers: shape } })
  t.teardown(() => node.close())
  const cache = node.cache('offers')
  await cache.putMany(Array.from({ length: 200 }, (_, i) => [`k${i}`, { i }]))
  for (const [order, items] of [['groups', cache.scan()], ['shards', cache.export()]] as const) {
    const [shareAt, shares] = [shareOfShards(new Topology(shape), order), new Set<number>()]
    for await (const item of items) if ('key' in item) shares.add(shareAt(item.key))
    t.deepEqual([...shares], Array.from({ length: 10 }, (_, i) => i / 10))
  }
})

test('each step of a backup reports how far it is (SPEC I11)', async t => {
  const path = await sampleStore(temporaryFolder(t))
  const steps = new Map<string, [done: number, total: number | undefined]>()
  const [copy] = backUpStores([path], join(temporaryFolder(t), 'to'), limits, (step, total) => {
    steps.set(step, [0, total])
    return done => steps.set(step, [done, total])
  }).values()
  t.deepEqual(
    [...steps],
    [['copying bytes', [copy?.fileBytes, copy?.fileBytes]], ['checking pages', [0, undefined]], [
      'checking blocks',
      [2, 3]
    ], ['checking commits', [5, 5]], ['checking cursors', [2, 2]], ['writing to the disk', [0,
      undefined]]]
  )
})
