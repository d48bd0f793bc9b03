/**
 * The tables of a SQLite store, as text. They are the same with both drivers.
 *
 * `commits` has the deltas of each commit in one row (live-deltas.ts). `snapshots` says up to which
 * delta a shard is folded, which `row_checksum` vouches for without the data. A dropped shard has
 * a row without data, for as long as the file lives: its old deltas may still be there.
 *
 * `blocks` has the records of the snapshots, whose rows list their ids (blocks/block-lists.ts).
 * They are compressed (blocks/compression.ts).
 *
 * `quarantine` holds damaged blobs together with the deltas that lay behind them, for salvage
 * (reading/quarantine.ts). Blocks stay compressed there.
 */

/** Increase this with every change of the tables, or of the format of their blobs. */
export const SCHEMA_VERSION = 11

/** Distinguishes our files from other programs' SQLite files ('mill' in ASCII). */
export const APPLICATION_ID = 0x6d696c6c

/**
 * The column definitions are separate, because a table that is out of order is recreated
 * (row-order.ts).
 */
export const COMMITS = '(id INTEGER PRIMARY KEY, places BLOB NOT NULL, data BLOB NOT NULL) STRICT'
export const SNAPSHOTS = `(
    shard INTEGER PRIMARY KEY, folded INTEGER NOT NULL, checksum INTEGER NOT NULL,
    row_checksum INTEGER NOT NULL, data BLOB
  ) STRICT`

export const BLOCK_COLUMNS = `(
    id INTEGER PRIMARY KEY, shard INTEGER NOT NULL, checksum INTEGER NOT NULL, data BLOB NOT NULL
  ) STRICT`

export const CURSORS = `(
    shard INTEGER NOT NULL, consumer_group TEXT NOT NULL,
    data BLOB NOT NULL, checksum INTEGER NOT NULL,
    PRIMARY KEY (shard, consumer_group)
  ) STRICT, WITHOUT ROWID`

/** Notes are only hints: a lost or damaged one only costs time. */
const NOTES = `CREATE TABLE notes (
    id INTEGER PRIMARY KEY, checksum INTEGER NOT NULL, data BLOB NOT NULL
  ) STRICT`

/**
 * For each version, the statements that upgrade a file to the next one (SPEC S23). The release with
 * schema 10 leaves a file at version 9 until its first commit. For version 1, see
 * schema-1/migrate.ts. Version 11 has the same tables, but snapshots that the previous release
 * would take for damaged.
 */
export const MIGRATIONS: ReadonlyMap<number, string> = new Map([[9, NOTES], [10, '']])

export const SCHEMA = `
  CREATE TABLE meta (
    name TEXT PRIMARY KEY, value TEXT NOT NULL, checksum INTEGER NOT NULL
  ) STRICT, WITHOUT ROWID;
  CREATE TABLE snapshots ${SNAPSHOTS};
  CREATE TABLE blocks ${BLOCK_COLUMNS};
  CREATE TABLE commits ${COMMITS};
  CREATE TABLE cursors ${CURSORS};
  CREATE TABLE quarantine (
    id INTEGER PRIMARY KEY, kind ANY, shard ANY, seq ANY, consumer_group ANY, data ANY, checksum ANY
  ) STRICT;
  ${NOTES};
`
