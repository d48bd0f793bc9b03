/** Files in which one page is zeroed, each in turn. */
import { createHash } from 'node:crypto'
import { chmodSync, existsSync, readFileSync, rmSync, statSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { StoreError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { DAMAGED, type StoredShard } from '../../../storage/store.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'
import { batch, readAll } from '../../../verification/testing/support.js'
import { temporaryFolder } from './temporary-folder.js'

const SHARDS = 24
const PAGE_BYTES = 4096
const blob = (name: string, outputLength: number): Uint8Array =>
  new Uint8Array(createHash('shake128', { outputLength }).update(name).digest())

/** It has blocks, snapshots, deltas, cursors and free pages. */
async function filled (t: ExecutionContext) {
  const path = join(temporaryFolder(t), 'c.sqlite')
  const store = openSqliteStore({ path, limits })
  store.setMeta('cluster', 'c')
  for (let shard = 0; shard < SHARDS; shard++) {
    await store.commit(batch({ deltas: [{ shard, delta: blob('dead', 9000) }] }))
  }
  for (let shard = 0; shard < SHARDS; shard++) {
    await store.commit(batch({
      blocks: [{ shard, index: 0, block: blob(`block ${shard}`, 5000) }],
      snapshots: [{ shard, snapshot: blob(`snapshot ${shard}`, 400) }],
      cursors: [{ shard, consumerGroup: 'g', cursor: blob(`cursor ${shard}`, 400) }]
    }))
    for (const n of [1, 2]) {
      await store.commit(batch({ deltas: [{ shard, delta: blob(`${n} ${shard}`, 700) }] }))
    }
  }
  const whole = readAll(store)
  await store.close()
  return { path, whole, bytes: readFileSync(path) }
}

const dataOf = ({ snapshot, blocks, deltas }: StoredShard): string[] =>
  [...snapshot === null ? [] : [snapshot], ...blocks, ...deltas].map(each => each.join())

test('a zeroed page costs its own shards, and the file works again (SPEC S2, S12)', async t => {
  const { path, whole, bytes } = await filled(t)
  const pages = bytes.length / PAGE_BYTES
  const refused: number[] = []
  const lost: number[] = []
  for (let page = 0; page < pages; page++) {
    const damaged = Buffer.from(bytes).fill(0, page * PAGE_BYTES, (page + 1) * PAGE_BYTES)
    writeFileSync(path, damaged)
    rmSync(`${path}-damaged-1`, { force: true })
    let store
    try {
      store = openSqliteStore({ path, limits })
    } catch (error) {
      t.true(error instanceof StoreError && damaged.equals(readFileSync(path)))
      refused.push(page)
      continue
    }
    t.is(store.getMeta('cluster'), 'c')
    const read = readAll(store)
    let kept = 0
    for (const stored of read) {
      const [found, all] = [dataOf(stored), dataOf(whole[stored.shard] as StoredShard)]
      t.deepEqual(found, all.slice(0, found.length), `page ${page}`)
      if (found.length === all.length) kept++
    }
    lost.push(SHARDS - kept)
    t.true(kept === SHARDS || read.some(each => each.damaged > 0), `page ${page} is told`)
    if (existsSync(`${path}-damaged-1`)) t.true(damaged.equals(readFileSync(`${path}-damaged-1`)))
    await store.commit(batch({ deltas: [{ shard: 99, delta: blob('later', 200_000) }] }))
    await store.close()
  }
  t.deepEqual(refused, [0, 1])
  t.is(lost.filter(count => count > SHARDS / 2).length, 3, 'only the roots of three tables')
})

test('the blocks of snapshots that a page took along can be salvaged (SPEC S11, S12)', async t => {
  const { path, bytes } = await filled(t)
  writeFileSync(path, bytes.fill(0, 2 * PAGE_BYTES, 3 * PAGE_BYTES))
  const store = openSqliteStore({ path, limits })
  readAll(store)
  const page = await store.quarantined?.(0)
  t.is(page?.blobs.filter(({ kind }) => kind === 'block').length, SHARDS)
  await store.close()
})

test('no turned bit in the head of a row refuses the file (SPEC S12)', async t => {
  const { path, bytes } = await filled(t)
  for (const data of [blob('snapshot 7', 400), blob('cursor 7', 400)]) {
    const from = bytes.indexOf(data)
    for (let at = from - 22; at < from; at++) {
      writeFileSync(path, Buffer.from(bytes).fill((bytes[at] as number) ^ 1, at, at + 1))
      const store = openSqliteStore({ path, limits })
      t.true(readAll(store).filter(({ snapshot }) => snapshot !== null).length >= SHARDS - 2)
      await store.close()
    }
  }
})

test('a page that counts too few rows hides no record without a word (SPEC S12)', async t => {
  const { path, whole, bytes } = await filled(t)
  const TABLE_LEAF = 13
  let found = 0
  for (let page = PAGE_BYTES; page < bytes.length; page += PAGE_BYTES) {
    const rows = bytes.readUInt16BE(page + 3)
    if (bytes[page] !== TABLE_LEAF || rows < 2) continue
    const damaged = Buffer.from(bytes)
    damaged.writeUInt16BE(rows - 1, page + 3)
    writeFileSync(path, damaged)
    const store = openSqliteStore({ path, limits })
    const read = readAll(store)
    if (store.getMeta(DAMAGED) === undefined) t.deepEqual(read.map(dataOf), whole.map(dataOf))
    else found++
    await store.close()
  }
  t.true(found > 0)
})

test('the first reading reports a rebuild, also after a failed start (SPEC S12)', async t => {
  const { path, bytes } = await filled(t)
  writeFileSync(path, bytes.fill(0, 2 * PAGE_BYTES, 3 * PAGE_BYTES))
  chmodSync(path, 0o600)
  await openSqliteStore({ path, limits }).close()
  t.is(statSync(path).mode & 0o777, 0o600)
  const store = openSqliteStore({ path, limits })
  t.true(readAll(store).some(({ damaged }) => damaged > 0))
  t.is((await store.quarantined?.(0))?.blobs.filter(({ kind }) => kind === 'block').length, SHARDS)
  await store.close()
})

test('only the rows of a zeroed page are lost (SPEC S12)', async t => {
  const { path, bytes, whole } = await filled(t)
  const from = Math.floor(bytes.indexOf(blob('1 9', 700)) / PAGE_BYTES) * PAGE_BYTES
  const page = Buffer.from(bytes.subarray(from, from + PAGE_BYTES))
  writeFileSync(path, bytes.fill(0, from, from + PAGE_BYTES))
  const store = openSqliteStore({ path, limits })
  const lacking = readAll(store).filter(({ deltas }) => deltas.length < 2)
  const touched = whole.filter(({ deltas }) =>
    deltas.some(each => page.includes(Buffer.from(each)))
  )
  t.deepEqual(lacking.map(({ shard }) => shard), touched.map(({ shard }) => shard))
  await store.close()
})

test('a file that is cut short keeps the rows before the cut (SPEC S12)', async t => {
  const { path, bytes } = await filled(t)
  for (const cut of [100, 2 * PAGE_BYTES]) {
    writeFileSync(path, bytes.subarray(0, -cut))
    const store = openSqliteStore({ path, limits })
    const read = readAll(store)
    t.true(read.some(({ damaged }) => damaged > 0))
    t.true(read.filter(({ deltas }) => deltas.length === 2).length > SHARDS / 2)
    await store.close()
  }
})

for (const ends of [false, true]) {
  const when = ends ? ', after a start that ended early' : ''
  test(`a compacted delta is no delta log of a lost snapshot${when} (SPEC S11, S12)`, async t => {
    const path = join(temporaryFolder(t), 'c.sqlite')
    const store = openSqliteStore({ path, limits })
    await store.commit(batch({ deltas: [0, 1].map(shard => ({ shard, delta: blob('old', 9) })) }))
    await store.commit(batch({
      blocks: [{ shard: 0, index: 0, block: blob('block', 9) }],
      snapshots: [{ shard: 0, snapshot: blob('snapshot', 9) }]
    }))
    await store.close()
    const bytes = readFileSync(path).fill(0, 2 * PAGE_BYTES, 3 * PAGE_BYTES)
    if (ends) await endBeforeFirstShard(path, bytes)
    else writeFileSync(path, bytes)
    const again = openSqliteStore({ path, limits })
    t.deepEqual(readAll(again).map(({ deltas }) => deltas.length), [0, 1])
    const kinds = (await again.quarantined?.(0))?.blobs.map(({ kind }) => kind)
    t.deepEqual(kinds, ['snapshot', 'block', 'delta'])
    await again.close()
    const later = openSqliteStore({ path, limits })
    t.false(readAll(later).some(({ damaged }) => damaged > 0))
    await later.close()
  })
}

async function endBeforeFirstShard (path: string, bytes: Uint8Array): Promise<void> {
  writeFileSync(path, bytes)
  const whole = openSqliteStore({ path, limits })
  let left = [...whole.shards()].findIndex(step => step !== null)
  await whole.close()
  writeFileSync(path, bytes)
  const ended = openSqliteStore({ path, limits })
  for (const _ of ended.shards()) if (--left === 0) break
  await ended.close()
}

test('the rows between zeroed pages are kept (SPEC S12)', async t => {
  const path = join(temporaryFolder(t), 'c.sqlite')
  const shards = Array.from({ length: 50 }, (_, shard) => shard)
  const store = openSqliteStore({ path, limits })
  await store.commit(batch({
    blocks: shards.map(shard => ({ shard, index: 0, block: blob(`${shard}`, 3000) })),
    snapshots: shards.map(shard => ({ shard, snapshot: blob('snapshot', 9) }))
  }))
  await store.close()
  const [bytes, zeroed] = [readFileSync(path), [10, 11, 13, 17, 25, 41]]
  for (const shard of zeroed) {
    const from = Math.floor(bytes.lastIndexOf(blob(`${shard}`, 3000)) / PAGE_BYTES) * PAGE_BYTES
    bytes.fill(0, from, from + PAGE_BYTES)
  }
  writeFileSync(path, bytes)
  const again = openSqliteStore({ path, limits })
  const lacking = readAll(again).filter(({ blocks }) => blocks.length === 0)
  t.deepEqual(lacking.map(({ shard }) => shard), zeroed)
  await again.close()
})
