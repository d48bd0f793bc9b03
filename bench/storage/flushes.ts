/** Durable flushes of 64 shards, with their folds, beside bare upserts of the same records. */
import Database from 'better-sqlite3'
import { keyOf, seededRandom } from '../engine/records.js'
import type { Row } from '../../engine/row/row.js'
import { StoredShards } from './stored-shards.js'
import { limits } from '../../engine/limits.js'
import { openFile } from '../../node/replica/open-store.js'
import { systemPorts } from '../../node/system.js'

const RECORDS_PER_COMMIT = 400
const LIVE_RECORDS = 100_000

type Commit = (records: ReadonlyArray<readonly [key: string, row: Row]>) => unknown

/** Records per second, by the wall clock. */
export async function flushRates (
  path: string,
  rows: readonly Row[],
  durability: 'async' | 'sync',
  commits: number
): Promise<Record<'store' | 'upserts', number>> {
  const rateOf = async (commit: Commit): Promise<number> => {
    const random = seededRandom(1)
    const draw = (below: number): number => Math.floor(random() * below)
    const fromMs = performance.now()
    for (let done = 0; done < commits; done++) {
      await commit(
        Array.from(
          { length: RECORDS_PER_COMMIT },
          () => [keyOf(draw(LIVE_RECORDS)), rows[draw(rows.length)] as Row]
        )
      )
    }
    return commits * RECORDS_PER_COMMIT * 1000 / (performance.now() - fromMs)
  }
  const file = await openFile({ path, durability, limits }, systemPorts)
  const db = new Database(`${path}-bare`)
  try {
    db.exec(`
      PRAGMA locking_mode = EXCLUSIVE; PRAGMA journal_mode = WAL;
      PRAGMA synchronous = ${durability === 'sync' ? 'FULL' : 'NORMAL'};
      CREATE TABLE records (key TEXT PRIMARY KEY, data BLOB) WITHOUT ROWID`)
    const upsert = db.prepare('INSERT OR REPLACE INTO records VALUES (?, ?)')
    const node = new StoredShards(file, 64)
    return {
      upserts: await rateOf(db.transaction<Commit>(records => {
        for (const [key, { bytes }] of records) upsert.run(key, Buffer.from(bytes, 'latin1'))
      })),
      store: await rateOf(records => {
        for (const [key, row] of records) node.put(key, row)
        return node.commit()
      })
    }
  } finally {
    db.close()
    await file.close()
  }
}
