/** Another program cuts a file of an open store short, between two writes. */
import { cpSync, rmSync, statSync, truncateSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { limits, limitsWith } from '../../../engine/limits.js'
import type { Store } from '../../../storage/store.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'
import { temporaryFolder } from './temporary-folder.js'

const NOTHING = { deltas: [], blocks: [], snapshots: [], cursors: [], drops: [] }
const CUT = { code: 'STORE', message: /truncated/ }

function commitTo (store: Store, bytes = 5000, shard = 0): Promise<void> {
  const deltas = [{ shard, delta: new Uint8Array(bytes).fill(7) }]
  return store.commit({ ...NOTHING, deltas })
}

/** With 20 deltas in its file, and one behind these. */
async function storeOf (t: ExecutionContext, bounds = limits) {
  const folder = temporaryFolder(t)
  const path = join(folder, 'store')
  const first = openSqliteStore({ path, limits })
  first.setMeta('roster', 'old')
  for (let i = 0; i < 20; i++) await commitTo(first)
  await first.close()
  const store = openSqliteStore({ path, limits: bounds })
  await commitTo(store, 50_000)
  return { store, folder, path, log: `${path}-wal` }
}

async function contentsOf (folder: string) {
  const store = openSqliteStore({ path: join(folder, 'store'), limits })
  const contents = { shards: [...store.shards()].filter(Boolean), roster: store.getMeta('roster') }
  await store.close()
  return contents
}

for (const share of [0, 0.5, 0.999]) {
  test(`a log that is cut to ${share} costs no more than its end (SPEC S1)`, async t => {
    const { store, folder, log } = await storeOf(t)
    truncateSync(log, Math.floor(statSync(log).size * share))
    const asIfKilled = temporaryFolder(t)
    cpSync(folder, asIfKilled, { recursive: true })
    t.throws(() => store.setMeta('roster', 'new'), CUT)
    await t.throwsAsync(commitTo(store), CUT)
    await t.throwsAsync(store.close(), CUT)
    const left = await contentsOf(folder)
    t.is(left.shards[0]?.deltas.length, 20)
    t.deepEqual(left, await contentsOf(asIfKilled))
  })
}

test('the commits before the cut of a log outlive the close (SPEC S1)', async t => {
  const { store, folder, log } = await storeOf(t)
  await commitTo(store)
  truncateSync(log, statSync(log).size - 100)
  await t.throwsAsync(store.close(), CUT)
  t.is((await contentsOf(folder)).shards[0]?.deltas.length, 21)
})

test('a cut within the last checkpoint is found, and the log repairs it (SPEC S1)', async t => {
  const { store, folder, path } = await storeOf(t, limitsWith({ maxWalPages: 4 }))
  truncateSync(path, statSync(path).size - 20_000)
  await t.throwsAsync(commitTo(store), CUT)
  await t.throwsAsync(store.close(), CUT)
  t.is((await contentsOf(folder)).shards[0]?.deltas.length, 21)
})

test('a store that was cut leaves the next one at its path alone (SPEC S1)', async t => {
  const { store, folder, path, log } = await storeOf(t)
  truncateSync(log)
  await t.throwsAsync(commitTo(store), CUT)
  rmSync(folder, { recursive: true })
  const next = openSqliteStore({ path, limits })
  await t.throwsAsync(store.close(), { code: 'STORE' })
  await commitTo(next)
  await next.close()
})

test('a file that lacks more pages than its log has is rebuilt (SPEC S12)', async t => {
  const { store, folder, path } = await storeOf(t)
  await commitTo(store, 1_000_000)
  await store.close()
  const next = openSqliteStore({ path, limits })
  await commitTo(next)
  truncateSync(path, statSync(path).size - 500_000)
  await t.throwsAsync(next.close(), CUT)
  t.is((await contentsOf(folder)).shards[0]?.deltas.length, 21)
})

/** The folder as a kill would leave it, with its file cut to a size that follows from its own. */
function killedAndCut (t: ExecutionContext, folder: string, to: (bytes: number) => number): string {
  const copy = temporaryFolder(t)
  cpSync(folder, copy, { recursive: true })
  truncateSync(join(copy, 'store'), to(statSync(join(copy, 'store')).size))
  return copy
}

test('an emptied file beside its log passes for no new one (SPEC S12)', async t => {
  const folder = temporaryFolder(t)
  const store = openSqliteStore({ path: join(folder, 'store'), limits })
  await commitTo(store)
  for (const bytes of [0, 1]) {
    t.is((await contentsOf(killedAndCut(t, folder, () => bytes))).shards[0]?.deltas.length, 1)
  }
  await store.close()
})

for (const [what, drops, bytes] of [['free pages', [1], 500_000], ['a page', [], 4000]] as const) {
  test(`a file that was cut within ${what} opens and closes after a kill (SPEC S12)`, async t => {
    const { store, folder, path } = await storeOf(t)
    await commitTo(store, 1_000_000, 1)
    await store.commit({ ...NOTHING, drops })
    if (drops.length > 0) await commitTo(store, 1, 2) // the row of a dropped shard goes with it
    await store.close()
    const next = openSqliteStore({ path, limits })
    next.setMeta('roster', 'new')
    const { shards } = await contentsOf(killedAndCut(t, folder, size => size - bytes))
    t.is(shards.find(it => it?.shard === 0)?.deltas.length, 21)
    await next.close()
  })
}

test('the log of a removed file outlives a close and a start (SPEC S1, S12)', async t => {
  const folder = temporaryFolder(t)
  const path = join(folder, 'store')
  const store = openSqliteStore({ path, limits })
  await commitTo(store)
  rmSync(path)
  const asIfKilled = temporaryFolder(t)
  cpSync(folder, asIfKilled, { recursive: true })
  await t.throwsAsync(store.close(), { code: 'STORE', message: /was removed/ })
  for (const left of [folder, asIfKilled]) {
    await t.throwsAsync(contentsOf(left), { code: 'STORE', message: /is missing.*store-wal/ })
    writeFileSync(join(left, 'store'), '')
    t.is((await contentsOf(left)).shards[0]?.deltas.length, 1)
  }
})
