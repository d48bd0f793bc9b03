/**
 * The cost of appending deltas: the store beside the least that SQLite can do, a bare row for each
 * commit. That row has 6 bytes for the place of a delta, and no checksum. A commit has 400 records
 * of 110 bytes, which fall into shards at random; both sides pay for sorting them.
 */
import Database from 'better-sqlite3'
import { limits } from '../../engine/limits.js'
import { UPDATE_FORM } from '../../engine/log/update.js'
import type { Store } from '../../storage/store.js'
import { optionsForThread } from '../../storage/stores/sqlite-file.js'
import { openSqliteStore } from '../../storage/stores/sqlite-store.js'
import { seededRandom } from '../engine/records.js'
import { writtenBytes } from './stored-shards.js'

const RECORDS_PER_COMMIT = 400
const RECORD_BYTES = 110
/** The shapes of a delta come on top, as long as those of a retail record. A bare row has none. */
const HEAD = [UPDATE_FORM, 1, 1, 1, 72, ...new Uint8Array(72)]
const DELTAS = Array.from(
  { length: RECORDS_PER_COMMIT + 1 },
  (_, records) =>
    new Uint8Array(Buffer.concat([Buffer.from(HEAD), Buffer.alloc(records * RECORD_BYTES)]))
)

type Appender = Pick<Store, 'commit' | 'close'>

/** As the thread of the stores opens it. */
export function openAsOnThread (path: string, shards: number): Store {
  return openSqliteStore(optionsForThread({ path, shards, limits }))
}

export function openBareRows (path: string): Appender {
  const db = new Database(path)
  db.exec(`
    PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
    CREATE TABLE commits (id INTEGER PRIMARY KEY, data BLOB)`)
  const insert = db.prepare('INSERT INTO commits (data) VALUES (?)')
  const append = db.transaction((bytes: number) => insert.run(Buffer.alloc(bytes, 7)))
  return {
    commit: async ({ deltas }) => {
      append(deltas.reduce((sum, { delta }) => sum + delta.length - HEAD.length + 6, 0))
    },
    close: async () => {
      db.close()
    }
  }
}

/** For each record. The appender is closed. */
export async function appendCost (
  to: Appender,
  shards: number,
  commits: number
): Promise<Record<'microseconds' | 'bytes', number>> {
  const random = seededRandom(1)
  const before = { bytes: writtenBytes(), cpu: process.cpuUsage() }
  for (let commit = 0; commit < commits; commit++) {
    const counts = new Map<number, number>()
    for (let i = 0; i < RECORDS_PER_COMMIT; i++) {
      const shard = Math.floor(random() * shards)
      counts.set(shard, (counts.get(shard) ?? 0) + 1)
    }
    const deltas = []
    for (const [shard, count] of counts) deltas.push({ shard, delta: DELTAS[count] as Uint8Array })
    await to.commit({ deltas, blocks: [], snapshots: [], cursors: [], drops: [] })
  }
  await to.close()
  const { user, system } = process.cpuUsage(before.cpu)
  const records = commits * RECORDS_PER_COMMIT
  return {
    microseconds: (user + system) / records,
    bytes: (writtenBytes() - before.bytes) / records
  }
}
