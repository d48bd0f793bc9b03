/**
 * Mistakes that only a store on a real disk can make: damage, killed processes, full disks, other
 * people's files.
 */
import { spawn } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { basename, dirname, join } from 'node:path'
import { createInterface } from 'node:readline'
import test from 'ava'
import type { ExecutionContext } from 'ava'
import { StoreError } from '../../../engine/errors.js'
import { limits } from '../../../engine/limits.js'
import { encodeCommit, descriptorsIn, type CommitRow,
  type StoredDelta } from '../../../storage/stores/sqlite-deltas.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'
import { batch, bytesOf, readAll } from '../../../verification/testing/support.js'
import { storeContract } from '../../../verification/testing/store-contract.js'
import { underAva } from '../../contracts/under-ava.js'
import { scriptOf } from '../../support/script.js'
import { openBare } from './drivers/bare-file.js'

function createPlace (): { readonly path: string, readonly remove: () => void } {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-store-'))
  return {
    path: join(directory, 'node-1', 'prices.db'),
    remove: () => rmSync(directory, { recursive: true, force: true })
  }
}

function createPath (t: ExecutionContext): string {
  const { path, remove } = createPlace()
  t.teardown(remove)
  return path
}

for (const durability of ['async', 'sync'] as const) {
  storeContract({
    test: underAva(test),
    name: `sqlite ${durability}`,
    createPlace: () => {
      const { path, remove } = createPlace()
      return { open: () => openSqliteStore({ path, durability, limits }), remove }
    }
  })
}

for (
  const [what, lose] of [
    ['is removed', (path: string) => rmSync(dirname(path), { recursive: true })],
    ['has lost its log', (path: string) => rmSync(`${path}-wal`)],
    ['is cut short', (path: string) => writeFileSync(path, '')],
    ['has its log cut short', (path: string) => writeFileSync(`${path}-wal`, '')],
    ['is replaced', (path: string) => {
      rmSync(path)
      writeFileSync(path, '')
    }]
  ] as const
) {
  test(`a store whose file ${what} while it is open confirms nothing more (SPEC S1)`, async t => {
    const path = createPath(t)
    const store = openSqliteStore({ path, limits })
    await store.commit(batch({ deltas: [{ shard: 1, delta: bytesOf(1) }] }))
    lose(path)
    for (let i = 0; i < 2; i++) {
      await t.throwsAsync(store.commit(batch({ deltas: [{ shard: 1, delta: bytesOf(2) }] })), {
        instanceOf: StoreError,
        message: /the file was removed, replaced or truncated while it was open/
      })
    }
    if (what.endsWith('cut short')) await t.throwsAsync(store.close(), { code: 'STORE' })
    else await store.close()
  })
}

/** Edits a closed store behind its back. */
function edit (path: string, sql: string, ...values: unknown[]): void {
  const db = openBare(path)
  db.prepare(sql).run(...values)
  db.close()
}

/** Edits the stored deltas behind the store's back. */
function editDeltas (
  path: string,
  change: (deltas: StoredDelta[]) => readonly StoredDelta[]
): void {
  const db = openBare(path)
  for (const row of db.prepare<[], CommitRow>('SELECT * FROM commits').all()) {
    const deltas = descriptorsIn(row.places).map(({ from, length, ...place }) => ({
      ...place,
      data: row.data.subarray(from, from + length)
    }))
    const { places, data } = encodeCommit(change(deltas))
    db.prepare('UPDATE commits SET places = ?, data = ? WHERE id = ?').run(places, data, row.id)
  }
  db.close()
}

const isDelta = (n: number) => ({ data }: StoredDelta): boolean => data[0] === n

function quarantined (path: string): unknown[] {
  const db = openBare(path)
  const rows = db.prepare(
    'SELECT kind, shard, seq, consumer_group AS consumerGroup, data FROM quarantine ORDER BY id'
  ).all()
  db.close()
  return rows
}

/** Shard 1: snapshot 10, deltas 1 to 4, a cursor; shard 2: delta 5. */
async function createFilled (t: ExecutionContext): Promise<string> {
  const path = createPath(t)
  const store = openSqliteStore({ path, limits })
  await store.commit(batch({ snapshots: [{ shard: 1, snapshot: bytesOf(10) }] }))
  await store.commit(batch({
    deltas: [1, 2, 3, 4].map(n => ({ shard: 1, delta: bytesOf(n) })).concat({
      shard: 2,
      delta: bytesOf(5)
    }),
    cursors: [{ shard: 1, consumerGroup: 'etl', cursor: bytesOf(6) }]
  }))
  await store.close()
  return path
}

const SHARD_2 = {
  shard: 2,
  snapshot: null,
  blocks: [],
  deltas: [bytesOf(5)],
  cursors: [],
  damaged: 0
}
const CURSORS_1 = [{ consumerGroup: 'etl', cursor: bytesOf(6) }]

test('a damaged delta is set aside with those behind it; the shard goes on (SPEC S2)', async t => {
  const path = await createFilled(t)
  const is3 = isDelta(3)
  editDeltas(path, all => all.map(each => is3(each) ? { ...each, data: bytesOf(99) } : each))
  const store = openSqliteStore({ path, limits })
  t.deepEqual(readAll(store), [{
    shard: 1,
    snapshot: bytesOf(10),
    blocks: [],
    deltas: [bytesOf(1), bytesOf(2)],
    cursors: CURSORS_1,
    damaged: 1
  }, SHARD_2])
  await store.commit(batch({ deltas: [{ shard: 1, delta: bytesOf(7) }] }))
  t.deepEqual(readAll(store)[0], {
    shard: 1,
    snapshot: bytesOf(10),
    blocks: [],
    deltas: [bytesOf(1), bytesOf(2), bytesOf(7)],
    cursors: CURSORS_1,
    damaged: 0
  })
  await store.close()
  t.deepEqual(quarantined(path), [
    { kind: 'delta', shard: 1, seq: 4, consumerGroup: null, data: Buffer.from([99]) },
    { kind: 'delta', shard: 1, seq: 5, consumerGroup: null, data: Buffer.from([4]) }
  ])
})

test('a damaged snapshot takes all deltas of its shard with it, and no cursor', async t => {
  const path = await createFilled(t)
  edit(path, 'UPDATE snapshots SET data = ?', bytesOf(99))
  const store = openSqliteStore({ path, limits })
  t.deepEqual(readAll(store), [{
    shard: 1,
    snapshot: null,
    blocks: [],
    deltas: [],
    cursors: CURSORS_1,
    damaged: 1
  }, SHARD_2])
  t.deepEqual(readAll(store)[0], {
    shard: 1,
    snapshot: null,
    blocks: [],
    deltas: [],
    cursors: CURSORS_1,
    damaged: 0
  })
  await store.close()
  t.is(quarantined(path).length, 5)
})

for (
  const [what, damage, kept] of [
    ['a block that is damaged', "UPDATE blocks SET data = x'63' WHERE id = 2", 3],
    ['a block that is gone', 'DELETE FROM blocks WHERE id = 2', 2],
    ['a block whose id has rotted', 'UPDATE blocks SET id = -5 WHERE id = 2', 3],
    ['a damaged list of blocks', "UPDATE snapshots SET data = x'63' WHERE shard = 1", 3]
  ] as const
) {
  test(`${what} sets its shard aside, and no other (SPEC S2)`, async t => {
    const path = createPath(t)
    const compactionOf = (shard: number) =>
      batch({
        blocks: [0, 1, 2].map(index => ({ shard, index, block: bytesOf(shard, index) })),
        snapshots: [{ shard, snapshot: bytesOf(shard) }]
      })
    let store = openSqliteStore({ path, limits })
    for (const shard of [1, 2]) await store.commit(compactionOf(shard))
    const whole = readAll(store)
    await store.commit(batch({ deltas: [{ shard: 1, delta: bytesOf(7) }] }))
    await store.close()
    edit(path, damage)
    store = openSqliteStore({ path, limits })
    t.is(await store.readBlock(1, 1), undefined)
    t.deepEqual(readAll(store), [{ ...whole[0], snapshot: null, blocks: [], damaged: 1 }, whole[1]])
    await store.commit(compactionOf(1))
    t.deepEqual(readAll(store), whole)
    await store.close()
    t.is(quarantined(path).length, kept + 2)
  })
}

test('a damaged cursor is left out alone', async t => {
  const path = await createFilled(t)
  edit(path, 'UPDATE cursors SET data = ?', bytesOf(99))
  const store = openSqliteStore({ path, limits })
  t.deepEqual(readAll(store)[0], {
    shard: 1,
    snapshot: bytesOf(10),
    blocks: [],
    deltas: [1, 2, 3, 4].map(n => bytesOf(n)),
    cursors: [],
    damaged: 1
  })
  await store.close()
  t.deepEqual(quarantined(path), [{
    kind: 'cursor',
    shard: 1,
    seq: null,
    consumerGroup: 'etl',
    data: Buffer.from([99])
  }])
})

test('a byte that flips in the file itself is found', async t => {
  const path = createPath(t)
  const marker = Buffer.from('where the disk will rot')
  const store = openSqliteStore({ path, limits })
  await store.commit(
    batch({
      deltas: [{ shard: 1, delta: bytesOf(1) }, { shard: 1, delta: marker }, {
        shard: 1,
        delta: bytesOf(3)
      }]
    })
  )
  await store.close()
  const file = readFileSync(path)
  const at = file.indexOf(marker) + 5
  file[at] = (file[at] ?? 0) ^ 0x10
  writeFileSync(path, file)
  const again = openSqliteStore({ path, limits })
  t.deepEqual(readAll(again), [{
    shard: 1,
    snapshot: null,
    blocks: [],
    deltas: [bytesOf(1)],
    cursors: [],
    damaged: 1
  }])
  await again.close()
})

/** @param seq the number that the delta has after it; undefined where it is gone */
const rottenKeys: ReadonlyArray<
  readonly [title: string, delta: number, seq: number | undefined, kept: readonly number[]]
> = [
  ['a delta that went missing', 2, undefined, [1]],
  ['the first delta missing', 1, undefined, []],
  ['a delta that moved back in its shard', 3, -3, [1, 2]],
  ['a delta that moved to the end', 4, 6, [1, 2, 3]]
]
for (const [title, delta, seq, kept] of rottenKeys) {
  test(`${title} ends the prefix, and nothing of it stays behind`, async t => {
    const path = await createFilled(t)
    const isRotten = isDelta(delta)
    editDeltas(
      path,
      all =>
        all.flatMap(each => !isRotten(each) ? [each] : seq === undefined ? [] : [{ ...each, seq }])
    )
    const store = openSqliteStore({ path, limits })
    const [damaged] = readAll(store)
    t.deepEqual(damaged?.deltas, kept.map(n => bytesOf(n)))
    t.true((damaged?.damaged ?? 0) > 0)
    t.is(readAll(store)[0]?.damaged, 0)
    await store.close()
  })
}

test('a damaged place costs its delta alone, whichever byte of it rots (SPEC S2)', async t => {
  const path = await createFilled(t)
  const db = openBare(path)
  const places = db.prepare<[], Buffer>('SELECT places FROM commits').pluck().get() as Buffer
  db.close()
  const bytesPerPlace = places.length / 5
  for (let at = 0; at < bytesPerPlace; at++) {
    const copy = createPath(t)
    mkdirSync(dirname(copy), { recursive: true })
    writeFileSync(copy, readFileSync(path))
    const rotten = Buffer.from(places)
    rotten[2 * bytesPerPlace + at] = (rotten[2 * bytesPerPlace + at] as number) ^ 0x41
    edit(copy, 'UPDATE commits SET places = ?', rotten)
    let store = openSqliteStore({ path: copy, limits })
    const [first, second] = readAll(store)
    t.deepEqual(first?.deltas, [bytesOf(1), bytesOf(2)], `byte ${at}`)
    t.true((first?.damaged ?? 0) > 0)
    t.deepEqual(second, SHARD_2)
    await store.commit(batch({ deltas: [{ shard: 1, delta: bytesOf(7) }] }))
    await store.close()
    store = openSqliteStore({ path: copy, limits })
    t.deepEqual(readAll(store)[0], {
      shard: 1,
      snapshot: bytesOf(10),
      blocks: [],
      deltas: [bytesOf(1), bytesOf(2), bytesOf(7)],
      cursors: CURSORS_1,
      damaged: 0
    })
    await store.close()
  }
})

test('two deltas that swapped places are both found', async t => {
  const path = await createFilled(t)
  editDeltas(path, all => {
    const [first, other] = [all.find(isDelta(1)), all.find(isDelta(5))] as [
      StoredDelta,
      StoredDelta
    ]
    const swapped = new Map([[first, other], [other, first]])
    return all.map(each => ({ ...swapped.get(each) ?? each, shard: each.shard, seq: each.seq }))
  })
  const store = openSqliteStore({ path, limits })
  t.deepEqual(readAll(store).map(({ deltas, damaged }) => [deltas, damaged]), [[[], 1], [[], 1]])
  await store.close()
})

test('the quarantine keeps all of one start, and older blobs to its bound (SPEC S11)', async t => {
  const path = createPath(t)
  const store = openSqliteStore({ path, limits })
  const shards = Array.from({ length: limits.maxQuarantinedBlobs + 10 }, (_, shard) => shard)
  await store.commit(batch({ snapshots: shards.map(shard => ({ shard, snapshot: bytesOf(1) })) }))
  await store.close()
  edit(path, 'UPDATE snapshots SET data = ?', bytesOf(2))
  const again = openSqliteStore({ path, limits })
  t.is(readAll(again).reduce((sum, { damaged }) => sum + damaged, 0), shards.length)
  await again.commit(batch({ snapshots: [{ shard: 0, snapshot: bytesOf(1) }] }))
  await again.close()
  t.is(quarantined(path).length, shards.length)
  edit(path, 'UPDATE snapshots SET data = ? WHERE shard = 0', bytesOf(2))
  const later = openSqliteStore({ path, limits })
  readAll(later)
  await later.close()
  const kept = quarantined(path) as Array<{ shard: number }>
  t.is(kept.length, limits.maxQuarantinedBlobs + 1)
  t.is(kept[0]?.shard, 10)
})

test('a damaged setting is an error and not a wrong answer', async t => {
  const path = createPath(t)
  const store = openSqliteStore({ path, limits })
  store.setMeta('shardCount', '256')
  await store.close()
  edit(path, "UPDATE meta SET value = '257'")
  const again = openSqliteStore({ path, limits })
  const error = t.throws(() => again.getMeta('shardCount'), {
    instanceOf: StoreError,
    message: /'shardCount' is damaged.*start the node again/
  })
  t.like(error, { changed: 'no', retryable: false })
  await again.close()
})

test('a setting whose name has rotted does not pass for one that was never set', async t => {
  for (const name of ['opened', 'roster', 'store']) {
    const path = createPath(t)
    const store = openSqliteStore({ path, limits })
    for (const each of ['cache', 'opened', 'roster', 'store']) store.setMeta(each, 'x')
    await store.close()
    edit(path, `UPDATE meta SET name = 'a' || name WHERE name = '${name}'`)
    const again = openSqliteStore({ path, limits })
    for (const each of ['cache', 'roster']) {
      t.throws(() => again.getMeta(each), { message: /its setting 'a\w+' is damaged/ })
    }
    await again.close()
  }
})

for (const version of [2, 8, 12]) {
  test(`a file of schema version ${version} is refused in one line, and left as it is`, async t => {
    const path = await createFilled(t)
    const db = openBare(path)
    db.pragma(`user_version = ${version}`)
    db.close()
    t.throws(() => openSqliteStore({ path, limits }), {
      instanceOf: StoreError,
      message: new RegExp(`^.*schema version ${version}\\b.*reads 11.*$`)
    })
    const after = openBare(path)
    t.is(after.pragma('user_version', { simple: true }), version)
    t.deepEqual(after.prepare('SELECT COUNT(*) AS n FROM commits').get(), { n: 1 })
    after.close()
  })
}

test('a SQLite file of another program is refused', t => {
  const path = createPath(t)
  mkdirSync(join(path, '..'), { recursive: true })
  const db = openBare(path)
  db.exec('CREATE TABLE users (id INTEGER)')
  db.close()
  const before = readFileSync(path)
  t.throws(() => openSqliteStore({ path, limits }), {
    instanceOf: StoreError,
    message: /another program/
  })
  t.deepEqual(readFileSync(path), before, 'its journal mode too')
  t.deepEqual(readdirSync(dirname(path)), [basename(path)])
})

test('a file that lacks a table is refused with what to do about it', async t => {
  const path = await createFilled(t)
  edit(path, 'DROP TABLE commits')
  const error = t.throws(() => openSqliteStore({ path, limits }), {
    instanceOf: StoreError,
    message: /its tables were not created by Millpond.*start the node again.*replicas 1/
  })
  t.like(error, { changed: 'no', retryable: false })
})

test('a file that is not SQLite is refused with what to do about it', t => {
  const path = createPath(t)
  mkdirSync(join(path, '..'), { recursive: true })
  writeFileSync(path, 'these are not the bytes you are looking for '.repeat(100))
  const error = t.throws(() => openSqliteStore({ path, limits }), {
    instanceOf: StoreError,
    message: /not a SQLite file.*start the node again/
  })
  t.true(error?.message.includes(path))
  t.truthy(error?.cause)
})

test('damage to the pages of the file is a StoreError with what to do about it', async t => {
  const path = createPath(t)
  const store = openSqliteStore({ path, limits })
  const shards = Array.from({ length: 2000 }, (_, shard) => shard)
  await store.commit(
    batch({ deltas: shards.map(shard => ({ shard, delta: new Uint8Array(200) })) })
  )
  await store.close()
  const file = readFileSync(path)
  // The first page has the schema; everything behind it goes.
  file.fill(0xa5, 4096)
  writeFileSync(path, file)
  const error = t.throws(() => {
    const again = openSqliteStore({ path, limits })
    t.teardown(() => again.close())
    readAll(again)
  }, { instanceOf: StoreError, message: /damaged.*start the node again/ })
  t.true(error?.message.includes(path))
  t.like(error, { changed: 'no', retryable: false }, 'it is found while a node opens')
})

test('a path that cannot be a file is a StoreError that names it', t => {
  const path = createPath(t)
  mkdirSync(path, { recursive: true })
  const error = t.throws(() => openSqliteStore({ path, limits }), { instanceOf: StoreError })
  t.true(error?.message.includes(path))
  t.throws(() => openSqliteStore({ path: '/dev/null/store.db', limits }), {
    instanceOf: StoreError,
    message: /\/dev\/null/
  })
})

test('a store that cannot be opened changed nothing, and says when trying again helps', async t => {
  const path = createPath(t)
  const refused = (at: string): Pick<StoreError, 'message' | 'changed' | 'retryable'> =>
    t.throws(() => openSqliteStore({ path: at, limits }), { instanceOf: StoreError })
  const file = join(path, '..', '..', 'a-file')
  writeFileSync(file, 'not a database '.repeat(100))
  for (const inTheWay of [join(file, 'prices.db'), join(file, 'deeper', 'prices.db')]) {
    const { message, ...facts } = refused(inTheWay)
    t.regex(message, /a-file.*the path of its directory is a file/)
    t.like(facts, { changed: 'no', retryable: false })
  }
  t.like(refused(file), { changed: 'no', retryable: false })
  const store = openSqliteStore({ path, limits })
  t.like(refused(path), { changed: 'no', retryable: true }, 'it may be closed there')
  await store.close()
})

test('a full disk fails the whole batch, keeps what was there, and takes smaller ones', async t => {
  const path = createPath(t)
  const store = openSqliteStore({ path, maxFileBytes: 1024 * 1024, limits })
  const before = { deltas: [{ shard: 1, delta: bytesOf(1) }] }
  await store.commit(batch(before))
  const tooMuch = batch({
    drops: [1],
    deltas: [{ shard: 2, delta: bytesOf(2) }],
    snapshots: [{ shard: 3, snapshot: new Uint8Array(2 * 1024 * 1024) }]
  })
  await t.throwsAsync(store.commit(tooMuch), { instanceOf: StoreError, message: /no space left/ })
  const intact = [{
    shard: 1,
    snapshot: null,
    blocks: [],
    deltas: [bytesOf(1)],
    cursors: [],
    damaged: 0
  }]
  t.deepEqual(readAll(store), intact)
  await store.commit(batch({ deltas: [{ shard: 4, delta: bytesOf(4) }] }))
  await store.close()
  const again = openSqliteStore({ path, limits })
  t.deepEqual(readAll(again), [...intact, {
    shard: 4,
    snapshot: null,
    blocks: [],
    deltas: [bytesOf(4)],
    cursors: [],
    damaged: 0
  }])
  await again.close()
})

// New pages were taken before old ones were free: a full store took no deletes.
test('a store that is full takes a smaller snapshot in the place of a larger one', async t => {
  const store = openSqliteStore({ path: createPath(t), maxFileBytes: 1024 * 1024, limits })
  const snapshot = (kilobytes: number) => ({ shard: 1, snapshot: new Uint8Array(kilobytes * 1024) })
  await store.commit(batch({ snapshots: [snapshot(800)] }))
  await t.throwsAsync(store.commit(batch({ snapshots: [snapshot(1100)] })), { code: 'STORE' })
  await store.commit(batch({
    snapshots: [snapshot(300)],
    deltas: [{ shard: 2, delta: new Uint8Array(300 * 1024) }]
  }))
  t.is(readAll(store)[0]?.snapshot?.length, 300 * 1024)
  await store.close()
})

test('a closed store leaves one file behind', async t => {
  const path = await createFilled(t)
  t.deepEqual(readFileSync(path).subarray(0, 15).toString(), 'SQLite format 3')
  t.throws(() => readFileSync(`${path}-wal`), { code: 'ENOENT' })
})

const CHILD = scriptOf('tests/storage/stores/commit-until-killed.js')
const SHARDS = 16

test('a process killed in a commit leaves every confirmed batch, each whole (SPEC S1)', async t => {
  const path = createPath(t)
  let stored = 0
  for (const commits of [1, 57, 140, 33]) {
    const child = spawn(process.execPath, [...CHILD, path, String(stored), String(SHARDS)], {
      stdio: ['ignore', 'pipe', 'inherit']
    })
    t.teardown(() => child.kill('SIGKILL'))
    const exited = once(child, 'exit')
    let confirmed = stored
    for await (const line of createInterface({ input: child.stdout })) {
      confirmed = Number(line)
      if (confirmed === stored + commits) {
        // Two processes: the file is the child's as long as it lives.
        t.throws(() => openSqliteStore({ path, limits }), {
          instanceOf: StoreError,
          message: /another process has it open/
        })
        child.kill('SIGKILL')
      }
    }
    await exited

    const store = openSqliteStore({ path, limits })
    const shards = readAll(store)
    await store.close()
    t.is(shards.length, SHARDS)
    const numbers = shards.map(({ snapshot, deltas }) =>
      [snapshot, ...deltas].flatMap(blob =>
        blob === null ? [] : new DataView(blob.buffer, blob.byteOffset).getUint32(0)
      )
    )
    const [first = []] = numbers
    stored = first.at(-1) ?? 0
    t.true(stored >= confirmed, `found ${stored} of ${confirmed} confirmed batches`)
    t.deepEqual(
      first,
      Array.from(first, (_, at) => stored - first.length + 1 + at),
      'no batch is missing in between'
    )
    t.is(first[0], Math.max(1, stored - stored % 20), 'it begins with the last snapshot')
    for (const other of numbers) t.deepEqual(other, first, 'a batch is in every shard or in none')
    t.true(shards.every(({ damaged }) => damaged === 0))
  }
})
