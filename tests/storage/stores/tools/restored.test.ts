/** A node that starts from a backup tells its consumer groups that the data has gone back. */
import { join } from 'node:path'
import test from 'ava'
import { limits } from '../../../../engine/limits.js'
import { openNode, type Cache } from '../../../../index.js'
import { backUpStores } from '../../../../storage/stores/sqlite-tools.js'
import { temporaryFolder } from '../temporary-folder.js'

test('a copy does not keep rows from after a restored backup (SPEC C39)', async t => {
  const [live, backup] = ['live', 'backup'].map(name => join(temporaryFolder(t), name)) as [
    string,
    string
  ]
  const copy = new Set<string>()
  const keep = (cache: Cache, more = {}) =>
    cache.handle(
      { group: 'g', stopWhenIdleMs: 0, ...more },
      ({ key, deleted }) => deleted ? copy.delete(key) : copy.add(key)
    ).ended
  const withNode = async (dataDir: string, work: (cache: Cache) => Promise<unknown>) => {
    const node = await openNode({ cluster: 'c', dataDir, caches: { c: { shards: 1 } } })
    await work(node.cache('c')).finally(() => node.close())
  }
  const add = (key: string) =>
    withNode(live, cache => cache.put(key, { n: 1 }).then(() => keep(cache)))
  await add('before')
  backUpStores([join(live, 'c.sqlite')], backup, limits)
  await add('after')
  await withNode(backup, async cache => {
    await t.throwsAsync(keep(cache), { code: 'DELETES_MISSED' })
    await keep(cache, { knownKeys: () => copy })
  })
  t.deepEqual([...copy], ['before'])
  await withNode(backup, cache => keep(cache, { onReset: () => t.fail('reset again') }))
})
