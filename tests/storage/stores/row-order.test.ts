/** A bit that rots in the number of a row loses no row, and reading still ends. */
import { copyFileSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { limits } from '../../../engine/limits.js'
import type { StoreBatch } from '../../../storage/store.js'
import { openSqliteStore } from '../../../storage/stores/sqlite-store.js'
import { batch, readAll } from '../../../verification/testing/support.js'
import { openBare } from './drivers/bare-file.js'

const ROWS = 6

/** Where the ids of a small table lie in the file: it has one page, and an id takes one byte. */
function placesOfIds (path: string, table: string): number[] {
  const db = openBare(path)
  const root = db.prepare<[string], number>('SELECT rootpage FROM sqlite_schema WHERE name = ?')
    .pluck().get(table) as number
  const pageBytes = Number(db.pragma('page_size', { simple: true }))
  db.close()
  const page = readFileSync(path).subarray((root - 1) * pageBytes, root * pageBytes)
  return Array.from({ length: page.readUInt16BE(3) }, (_, i) => {
    let at = page.readUInt16BE(8 + i * 2)
    while ((page[at] as number) > 127) at++ // the length of the row
    return (root - 1) * pageBytes + at + 1
  })
}

function quarantined (path: string): Uint8Array[] {
  const db = openBare(path)
  const blobs = db.prepare<[], Buffer>('SELECT data FROM quarantine WHERE data IS NOT NULL')
    .pluck().all()
  db.close()
  return blobs.map(blob => Uint8Array.from(blob))
}

test('a row of commits whose number has rotted is found (SPEC S2)', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-order-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const [path, copy] = [join(directory, 'a.db'), join(directory, 'b.db')]
  const store = openSqliteStore({ path, limits })
  const bytes = (n: number): Uint8Array => Uint8Array.of(n, n)
  for (let n = 1; n <= ROWS; n++) {
    await store.commit(batch({ deltas: [{ shard: n * 2, delta: bytes(10 + n) }] }))
  }
  const whole = readAll(store)
  await store.close()
  const places = placesOfIds(path, 'commits')
  t.is(places.length, ROWS)
  for (const place of places) {
    for (let bit = 0; bit < 7; bit++) {
      copyFileSync(path, copy)
      const file = readFileSync(copy)
      file[place] = (file[place] as number) ^ 1 << bit
      writeFileSync(copy, file)
      const damaged = openSqliteStore({ path: copy, limits })
      const found = readAll(damaged)
      await damaged.commit(batch({ deltas: [{ shard: 1, delta: bytes(1) }] }))
      await damaged.close()
      // Whose the deltas are stands in the row.
      t.deepEqual(found, whole, `byte ${place}, bit ${bit}`)
    }
  }
})

test('a reader that gives up while the order is looked at leaves the store as it was', async t => {
  const directory = mkdtempSync(join(tmpdir(), 'millpond-order-'))
  t.teardown(() => rmSync(directory, { recursive: true, force: true }))
  const store = openSqliteStore({ path: join(directory, 'a.db'), limits })
  const snapshot = Uint8Array.of(1)
  await store.commit(batch({
    snapshots: Array.from({ length: 1500 }, (_, shard) => ({ shard, snapshot }))
  }))
  for (const first of store.shards()) {
    t.is(first, null)
    break
  }
  await store.commit(batch({ snapshots: [{ shard: 0, snapshot }] }))
  t.is(readAll(store).length, 1500)
  await store.close()
})

const SHARDS = [2, 3, 4, 5, 6, 7, 8, 9]
const DROPPED = [5, 9]

/** Even shards have three deltas, a snapshot and one more delta; odd ones have four deltas. */
async function createMixed (path: string): Promise<void> {
  const store = openSqliteStore({ path, limits })
  const deltas = (n: number): StoreBatch =>
    batch({ deltas: SHARDS.map(shard => ({ shard, delta: Uint8Array.of(n, shard) })) })
  for (const n of [1, 2, 3]) await store.commit(deltas(n))
  await store.commit(batch({
    snapshots: [2, 4, 6, 8].map(shard => ({ shard, snapshot: Uint8Array.of(9, shard) })),
    cursors: SHARDS.map(shard => ({ shard, consumerGroup: 'g', cursor: Uint8Array.of(8, shard) }))
  }))
  await store.commit(deltas(4))
  await store.commit(batch({ drops: DROPPED }))
  await store.close()
}

/** The number of the shard lies before the name of the consumer group and the cursor. */
function placesOfCursors (path: string): number[] {
  const file = readFileSync(path)
  return SHARDS.filter(shard => !DROPPED.includes(shard))
    .map(shard => file.indexOf(Uint8Array.of(shard, 'g'.charCodeAt(0), 8, shard)))
}

for (
  const [table, placesIn] of [['snapshots', placesOfIds], ['cursors', placesOfCursors]] as const
) {
  test(`a shard number that rots in ${table} costs no other shard anything (SPEC S2)`, async t => {
    const directory = mkdtempSync(join(tmpdir(), 'millpond-order-'))
    t.teardown(() => rmSync(directory, { recursive: true, force: true }))
    const [path, copy] = [join(directory, 'a.db'), join(directory, 'b.db')]
    await createMixed(path)
    const places = placesIn(path, table)
    const file = readFileSync(path)
    const read = async (bytes?: Uint8Array) => {
      if (bytes !== undefined) writeFileSync(copy, bytes)
      const store = openSqliteStore({ path: copy, limits })
      const found = readAll(store)
      await store.close()
      return {
        damaged: found.reduce((sum, { damaged }) => sum + damaged, 0),
        shards: new Map(found.map(({ damaged: _, ...blobs }) => [blobs.shard, blobs]))
      }
    }
    const whole = await read(file)
    t.deepEqual([whole.damaged, whole.shards.size], [0, SHARDS.length - DROPPED.length])
    for (const place of places) {
      const own = file[place] as number
      for (let bit = 0; bit < 4; bit++) {
        const rotten = Buffer.from(file)
        rotten[place] = own ^ 1 << bit
        const [first, second] = [await read(rotten), await read()]
        const what = `${own} became ${rotten[place]}`
        t.deepEqual([first.damaged > 0, second.damaged], [true, 0], what)
        t.true(quarantined(copy).length > 0 || DROPPED.includes(own), what)
        for (const [shard, blobs] of whole.shards) {
          const found = [first.shards.get(shard), second.shards.get(shard)]
          if (shard !== own) t.deepEqual(found, [blobs, blobs], `${shard}: ${what}`)
          // Without its snapshot it has the deltas that came before that, and none behind it.
          else if (table === 'snapshots') t.deepEqual(found[0]?.deltas.map(([n]) => n), [1, 2, 3])
        }
      }
    }
  })
}
