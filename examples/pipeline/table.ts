// The table that the members fill: recreates it, and compares it with what the feeds were given.
import { isDeepStrictEqual } from 'node:util'
import type { Connection } from './database.js'
import type { Suppliers } from './suppliers.js'

export async function createTable (db: Connection): Promise<void> {
  await db.query('DROP TABLE IF EXISTS pipeline_articles')
  await db.query(`CREATE TABLE pipeline_articles
    (id text PRIMARY KEY, shard int, cents int, stock int, discount int, writes int NOT NULL)`)
  // Cursors of an earlier run belong to caches that are gone. The first run has no such table.
  await db.query("DELETE FROM millpond_cursors WHERE name = 'pipeline'").catch(() => {})
}

export async function countRows (db: Connection): Promise<number> {
  const [row] = await db.query('SELECT count(*) AS n FROM pipeline_articles')
  return Number(row?.['n'])
}

/** @returns a line for each row that is wrong, missing or too many */
export async function differences (db: Connection, { latest }: Suppliers): Promise<string[]> {
  const all = await db.query('SELECT id, cents, stock, discount, writes FROM pipeline_articles')
  const rows = new Map(all.map(row => [row['id'], row]))
  const found: string[] = []
  for (const [id, { cents, offer }] of latest.prices) {
    const row = rows.get(id)
    const [stock, discount] = [latest.stock.get(id)?.['stock'],
      latest.offers.get(String(offer))?.['discount']]
    // A record that is changing may be delivered twice in one state. Any other comes once,
    // unless its shard is reset. Then the member has emptied that shard first.
    const writes = id.startsWith('lasting') ? 1 : row?.['writes']
    const expected = { id, cents, stock, discount, writes }
    rows.delete(id)
    if (isDeepStrictEqual(row, expected)) continue
    found.push(`expected ${JSON.stringify(expected)}, found ${JSON.stringify(row) ?? 'no row'}`)
  }
  return [...found, ...[...rows.keys()].map(id => `no feed has ${String(id)}`)]
}
