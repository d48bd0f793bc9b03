/**
 * SQLite finds a row by the order of the ids. Where a bit rots in an id, or in the tree above it,
 * rows are out of order, and none of our checksums covers that: a reader that goes from row to row
 * would leave some out, or never end. So the order is looked at before a file is read. A table that
 * is out of order is written anew, from its rows as they lie there. So are the snapshots where one
 * has the number of another shard: until it is read, it would pass for that shard's.
 */
import { ANY_SHARD } from '../store.js'
import { markDamaged, type Quarantining } from './reading/quarantine.js'
import type { SqliteFile, Statements } from './sqlite-file.js'
import { ROWS_PER_STEP, SQL } from './sqlite-statements.js'

/** A table, by what SQLite finds its rows. */
interface TableInOrder<Id> {
  readonly ids: () => Iterable<Id>
  readonly isAfter: (id: Id, last: Id) => boolean
  readonly isFound: (id: Id) => boolean
  /** How many rows it has. */
  readonly count: () => number
  /** Writes it anew. */
  readonly anew: string
  /** Whether records are lost with a row, which nothing else would show. */
  readonly hasRecords?: boolean
}

/** Whether the rows lie in the order of their ids, and each is found by its id. */
function* isInOrder<Id> (
  { ids, isAfter, isFound }: TableInOrder<Id>
): Generator<null, boolean, undefined> {
  let last: Id | undefined
  let rows = 0
  for (const id of ids()) {
    if ((last !== undefined && !isAfter(id, last)) || !isFound(id)) return false
    last = id
    if (++rows % ROWS_PER_STEP === 0) yield null
  }
  return true
}

/** A table whose rows have one number each, from 0 up. */
function numbered (
  ids: Statements['commitIds'],
  found: Statements['hasCommit'],
  anew: string
): TableInOrder<number> {
  return {
    ids: () => ids.iterate(),
    isAfter: (id, last) => id > last,
    isFound: id => id >= 0 && found.get(id) !== undefined,
    count: () => ids.all().length,
    anew
  }
}

type CursorId = { readonly shard: number, readonly consumerGroup: string }

function cursorsOf ({ cursorIds, hasCursor }: Statements): TableInOrder<CursorId> {
  return {
    ids: () => cursorIds.iterate(),
    isAfter: (id, last) =>
      id.shard > last.shard || (id.shard === last.shard &&
        Buffer.compare(Buffer.from(id.consumerGroup), Buffer.from(last.consumerGroup)) > 0),
    isFound: ({ shard, consumerGroup }) =>
      shard >= 0 && hasCursor.get(shard, consumerGroup) !== undefined,
    count: () => cursorIds.all().length,
    anew: SQL.cursorsAnew
  }
}

/**
 * Snapshots and cursors keep their ids, which have the numbers of their shards. Rows are set aside
 * whose checksums say otherwise. Nothing may be written between the steps.
 * @returns how many rows were set aside. A block counts later, with the snapshot that misses it
 */
export function* mendOrder (
  file: SqliteFile,
  aside: Quarantining
): Generator<null, number, undefined> {
  const { sql } = file
  const commits = numbered(sql.commitIds, sql.hasCommit, SQL.commitsAnew)
  const snapshots = numbered(sql.snapshotIds, sql.hasSnapshot, SQL.snapshotsAnew)
  yield* mended(file, numbered(sql.blockIds, sql.blockBytes, SQL.blocksAnew), aside)
  return (yield* mended(file, { ...commits, hasRecords: true }, aside)) +
    (yield* mended(file, { ...snapshots, hasRecords: true }, aside)) +
    (yield* mended(file, cursorsOf(sql), aside))
}

function* mended<Id> (
  { db, sql }: SqliteFile,
  table: TableInOrder<Id>,
  aside: Quarantining
): Generator<null, number, undefined> {
  if (yield* isInOrder(table)) return 0
  const before = table.count()
  aside(() => {
    db.exec(table.anew)
    if (table.hasRecords === true && table.count() < before) markDamaged(sql, ANY_SHARD)
  })
  return before - table.count()
}
