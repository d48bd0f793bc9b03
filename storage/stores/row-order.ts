/**
 * SQLite finds a row by the order of the ids. If a bit flips in an id or in the B-tree above it,
 * rows are out of order, and none of our checksums detects that. A reader that goes from row to row
 * would skip some, or never end. So the order is checked before a file is read, and a table that is
 * out of order is rewritten from a scan of its rows. The snapshots are also rewritten if one has
 * the number of another shard, because until it is read it would pass for that shard's.
 */
import { ANY_SHARD } from '../store.js'
import { markDamaged, type Quarantining } from './reading/quarantine.js'
import type { SqliteFile, Statements } from './sqlite-file.js'
import { ROWS_PER_STEP, SQL } from './sqlite-statements.js'

/** A table, and the ids by which SQLite finds its rows. */
interface TableInOrder<Id> {
  readonly ids: () => Iterable<Id>
  readonly isAfter: (id: Id, last: Id) => boolean
  readonly isFound: (id: Id) => boolean
  readonly count: () => number
  /** The SQL that rewrites the table. */
  readonly anew: string
  /** Whether a lost row means lost records, which nothing else would reveal. */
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

/** Describes a table whose ids are non-negative integers. */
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
    anew: SQL.rewriteCursors
  }
}

/**
 * Rewrites the tables that are out of order. Snapshots and cursors keep their ids, which contain
 * their shard numbers. Rows whose checksums contradict their ids are quarantined. Nothing may be
 * written between the steps.
 * @returns how many rows were quarantined. A block is counted later, with the snapshot that lacks
 *   it
 */
export function* repairOrder (
  file: SqliteFile,
  inQuarantine: Quarantining
): Generator<null, number, undefined> {
  const { sql } = file
  const commits = numbered(sql.commitIds, sql.hasCommit, SQL.rewriteCommits)
  const snapshots = numbered(sql.snapshotIds, sql.hasSnapshot, SQL.rewriteSnapshots)
  yield* repaired(file, numbered(sql.blockIds, sql.blockBytes, SQL.rewriteBlocks), inQuarantine)
  return (yield* repaired(file, { ...commits, hasRecords: true }, inQuarantine)) +
    (yield* repaired(file, { ...snapshots, hasRecords: true }, inQuarantine)) +
    (yield* repaired(file, cursorsOf(sql), inQuarantine))
}

function* repaired<Id> (
  { db, sql }: SqliteFile,
  table: TableInOrder<Id>,
  inQuarantine: Quarantining
): Generator<null, number, undefined> {
  if (yield* isInOrder(table)) return 0
  const before = table.count()
  inQuarantine(() => {
    db.exec(table.anew)
    if (table.hasRecords === true && table.count() < before) markDamaged(sql, ANY_SHARD)
  })
  return before - table.count()
}
