/** A start reads many snapshots as two values. */
import { readFileSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { batch, bytesOf } from '../../../../verification/testing/support.js'
import { blobsIn } from '../../../../storage/store.js'
import { limits, limitsWith } from '../../../../engine/limits.js'
import { openSqliteStore } from '../../../../storage/stores/sqlite-store.js'
import { temporaryFolder } from '../temporary-folder.js'
import { execInFile, firstLeafOf } from '../drivers/bare-file.js'

const DROPPED = [0, 2047, 2100]
/** More than a page of them, with zeros and commas, and on both sides of the bound for joining. */
const SNAPSHOTS = Array.from({ length: 2101 }, (_, shard) => ({
  shard,
  snapshot: Uint8Array.from({ length: 1 + shard % 600 }, (_byte, i) => (shard + i) % 3 * 44)
}))

/** @returns null where the store says that it is damaged */
async function readAfter (t: ExecutionContext, damage: string): Promise<string[] | null> {
  const path = join(temporaryFolder(t), 'c.sqlite')
  const first = openSqliteStore({ path, limits })
  await first.commit(batch({ snapshots: SNAPSHOTS }))
  await first.commit(batch({ drops: DROPPED }))
  await first.close()
  execInFile(path, damage)
  const store = openSqliteStore({ path, limits })
  t.teardown(() => store.close())
  const found: string[] = []
  for (let number = 0, page; (page = await store.cold?.rows(number) ?? null) !== null; number++) {
    if (page.kind === 'damaged') return null
    if (page.kind !== 'snapshots') continue
    for (const { shard, blob } of blobsIn(page.blobs)) found.push(`${shard} ${blob.join()}`)
  }
  return found
}

test('a start is given each snapshot as it was stored, small or large (SPEC S19)', async t => {
  const kept = SNAPSHOTS.filter(({ shard }) => !DROPPED.includes(shard))
  t.deepEqual(
    await readAfter(t, ''),
    kept.map(({ shard, snapshot }) => `${shard} ${snapshot.join()}`)
  )
})

const DAMAGES = {
  'a small snapshot': "data = x'00' WHERE shard = 7",
  'a large snapshot': 'data = ZEROBLOB(590) WHERE shard = 589',
  'a lost snapshot': 'data = NULL WHERE shard = 2050',
  'its number': 'folded = 9 WHERE shard = 7',
  'a shard that no search finds': 'shard = -5 WHERE shard = 7'
}

for (const [name, change] of Object.entries(DAMAGES)) {
  test(`a start finds the damage to ${name} (SPEC S19, S20)`, async t => {
    t.is(await readAfter(t, `UPDATE snapshots SET ${change}`), null)
  })
}

for (const table of ['snapshots', 'commits']) {
  test(`rows of ${table} that their page does not count are damage (SPEC S19)`, async t => {
    const path = join(temporaryFolder(t), 'c.sqlite')
    const options = { path, limits: limitsWith({ maxCheckedStoreBytes: 1 }) }
    const first = openSqliteStore(options)
    await first.commit(batch({ snapshots: SNAPSHOTS.slice(0, 3) }))
    for (const shard of [0, 1]) {
      await first.commit(batch({ deltas: [{ shard, delta: bytesOf(1) }] }))
    }
    await first.close()
    const bytes = readFileSync(path)
    const cells = firstLeafOf(path, table) + 3 // sqlite.org/fileformat2.html, "B-tree Pages"
    bytes.writeUInt16BE(bytes.readUInt16BE(cells) - 1, cells)
    writeFileSync(path, bytes)
    const store = openSqliteStore(options)
    t.teardown(() => store.close())
    t.is((await store.cold?.rows(0))?.kind, 'damaged')
    t.not((await store.cold?.mend())?.length, 0)
  })
}
