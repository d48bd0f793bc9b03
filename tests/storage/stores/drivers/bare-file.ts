/** A file opened past its store, to look into it or to damage it, with the driver there is. */
import { readFileSync } from 'node:fs'
import { type SqlConnection, sqliteDriver } from '../../../../storage/stores/sqlite-driver.js'

export function openBare (path: string): SqlConnection {
  return sqliteDriver().connect(path)
}

export function execInFile (path: string, sql: string): void {
  const db = openBare(path)
  try {
    db.exec(sql)
  } finally {
    db.close()
  }
}

const PAGE_BYTES = 4096
/** The first byte of a page (sqlite.org/fileformat2.html). */
const [OVERFLOW_PAGE, INNER_PAGE] = [0, 5]

/** The offset of the first page with rows of a table, in a closed file of 4 KiB pages. */
export function firstLeafOf (path: string, table: string): number {
  const db = openBare(path)
  const root = db.prepare('SELECT rootpage FROM sqlite_schema WHERE name = ?').pluck().get(table)
  db.close()
  const bytes = readFileSync(path)
  let at = (Number(root) - 1) * PAGE_BYTES
  while (bytes[at] === INNER_PAGE) {
    at = (bytes.readUInt32BE(at + bytes.readUInt16BE(at + 12)) - 1) * PAGE_BYTES
  }
  return at
}

/** The offsets of the pages that continue long rows, in such a file without free pages. */
export function overflowPagesOf (path: string): number[] {
  const bytes = readFileSync(path)
  return Array.from({ length: bytes.length / PAGE_BYTES }, (_, page) => page * PAGE_BYTES)
    .filter(at => bytes[at] === OVERFLOW_PAGE)
}
