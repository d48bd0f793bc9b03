/**
 * The tables and statements of a SQLite store. They are the same with both drivers.
 *
 * - `commits` has the deltas of each commit in one row (sqlite-deltas.ts).
 * - `snapshots` has, in `folded`, the sequence number up to which a shard is compacted.
 *   `row_checksum` covers that number without the data. A dropped shard keeps a row without data
 *   for as long as the file lives, because its old deltas may still be there.
 * - `blocks` has the compressed records of the snapshots, whose rows list their ids
 *   (sqlite-contents.ts).
 * - `quarantine` has damaged blobs and the deltas that followed them, for a salvage
 *   (sqlite-recovery.ts). Blocks stay compressed there.
 */

/** Increase this with every change of the tables, or of the format of their blobs. */
export const SCHEMA_VERSION = 11

/** Distinguishes our files from other programs' SQLite files ('mill' in ASCII). */
export const APPLICATION_ID = 0x6d696c6c

/**
 * The column definitions are separate, because a table that is out of order is recreated
 * (sqlite-recovery.ts).
 */
const COMMITS = '(id INTEGER PRIMARY KEY, places BLOB NOT NULL, data BLOB NOT NULL) STRICT'
const SNAPSHOTS = `(
    shard INTEGER PRIMARY KEY, folded INTEGER NOT NULL, checksum INTEGER NOT NULL,
    row_checksum INTEGER NOT NULL, data BLOB
  ) STRICT`

const BLOCK_COLUMNS = `(
    id INTEGER PRIMARY KEY, shard INTEGER NOT NULL, checksum INTEGER NOT NULL, data BLOB NOT NULL
  ) STRICT`

const CURSORS = `(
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
 * sqlite-migration.ts. Version 11 has the same tables, but snapshots that the previous release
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

/* The statements of the SQLite store, as text that both drivers accept. */

/**
 * Rows that are read before yielding to other work. Each lies on a page of its own, and 256 of them
 * take 570 ms if the system has not cached the file.
 */
export const ROWS_PER_STEP = 8

export const SQL = {
  getMeta: 'SELECT value, checksum FROM meta WHERE name = ?',
  allMeta: 'SELECT name, value, checksum FROM meta',
  dropMeta: 'DELETE FROM meta WHERE name = ?',
  setMeta: 'INSERT OR REPLACE INTO meta (name, value, checksum) VALUES (?, ?, ?)',

  commitIds: 'SELECT id FROM commits',
  hasCommit: 'SELECT 1 FROM commits WHERE id = ?',
  rewriteCommits: `
    CREATE TABLE rebuilt ${COMMITS};
    INSERT INTO rebuilt (places, data)
      SELECT places, data FROM commits WHERE TYPEOF(places) = 'blob' AND TYPEOF(data) = 'blob';
    INSERT INTO quarantine (kind, seq, data)
      SELECT 'commit', id, data FROM commits
        WHERE TYPEOF(places) != 'blob' OR TYPEOF(data) != 'blob';
    DROP TABLE commits;
    ALTER TABLE rebuilt RENAME TO commits`,
  // A shard number that fails the row's checksum is returned as -1.
  snapshotIds:
    'SELECT IIF(is_placed(shard, folded, checksum, row_checksum), shard, -1) FROM snapshots',
  hasSnapshot: 'SELECT 1 FROM snapshots WHERE shard = ?',
  rewriteSnapshots: `
    CREATE TABLE rebuilt ${SNAPSHOTS};
    INSERT OR IGNORE INTO rebuilt SELECT shard, folded, checksum, row_checksum, data FROM snapshots
      WHERE is_placed(shard, folded, checksum, row_checksum) AND TYPEOF(data) IN ('blob', 'null');
    INSERT INTO quarantine (kind, shard, data, checksum)
      SELECT 'snapshot', shard, data, checksum FROM snapshots
        WHERE NOT is_placed(shard, folded, checksum, row_checksum) OR
          TYPEOF(data) NOT IN ('blob', 'null');
    INSERT INTO quarantine (kind, shard, seq, data, checksum)
      SELECT 'block', shard, id, data, checksum FROM blocks
        WHERE shard NOT IN (SELECT shard FROM rebuilt);
    DROP TABLE snapshots;
    ALTER TABLE rebuilt RENAME TO snapshots`,

  blockIds: 'SELECT id FROM blocks',
  blockBytes: 'SELECT IFNULL(LENGTH(data), 0) FROM blocks WHERE id = ?',
  rewriteBlocks: `
    CREATE TABLE rebuilt ${BLOCK_COLUMNS};
    INSERT OR IGNORE INTO rebuilt SELECT id, shard, checksum, data FROM blocks
      WHERE is_block(id, shard, data, checksum);
    INSERT INTO quarantine (kind, shard, seq, data, checksum)
      SELECT 'block', shard, id, data, checksum FROM blocks
        WHERE NOT is_block(id, shard, data, checksum);
    DROP TABLE blocks;
    ALTER TABLE rebuilt RENAME TO blocks`,

  cursorIds: 'SELECT shard, consumer_group AS consumerGroup FROM cursors',
  hasCursor: 'SELECT 1 FROM cursors WHERE shard = ? AND consumer_group = ?',
  rewriteCursors: `
    CREATE TABLE rebuilt ${CURSORS};
    INSERT OR IGNORE INTO rebuilt SELECT shard, consumer_group, data, checksum FROM cursors
      WHERE is_cursor(shard, consumer_group, data, checksum);
    INSERT INTO quarantine (kind, shard, consumer_group, data, checksum)
      SELECT 'cursor', shard, consumer_group, data, checksum FROM cursors
        WHERE NOT is_cursor(shard, consumer_group, data, checksum);
    DROP TABLE cursors;
    ALTER TABLE rebuilt RENAME TO cursors`,

  // Without AS, a column is named as in the stored schema, where a flipped bit can change its case.
  folded: `
    SELECT shard AS shard, folded AS folded, checksum AS checksum, data IS NULL AS isGone
      FROM snapshots
      WHERE shard > ? AND is_placed(shard, folded, checksum, row_checksum)
      ORDER BY shard LIMIT ${ROWS_PER_STEP}`,
  countSnapshots: 'SELECT COUNT(*) FROM snapshots',
  // Returns many rows as two values, because the driver takes 5 µs for each row with a blob. The
  // reader checks the order, and the checksums show that both values have the same order.
  someSnapshots: `
    SELECT GROUP_CONCAT(shard || ',' || folded || ',' || checksum || ',' || IFNULL(bytes, 0)),
        UNHEX(GROUP_CONCAT(HEX(IIF(bytes <= :mostBytes, data, NULL)), ''))
      FROM (
        SELECT shard, folded, checksum, data,
            IIF(TYPEOF(data) IN ('blob', 'null'), LENGTH(data), -1) AS bytes
          FROM snapshots WHERE shard > :after LIMIT :most
      )`,
  allCommits: 'SELECT id, places, data FROM commits',
  blockIdsAbove: 'SELECT id FROM blocks WHERE id > ? ORDER BY id LIMIT ?',
  hotSet: 'SELECT data, checksum FROM notes WHERE id = 1',
  putHotSet: 'INSERT OR REPLACE INTO notes (id, checksum, data) VALUES (1, ?, ?)',
  places: 'SELECT id, places FROM commits ORDER BY id',
  readCommit: 'SELECT id, places, data FROM commits WHERE id > ? ORDER BY id LIMIT 1',
  shardsOfCursors: 'SELECT DISTINCT shard FROM cursors',
  snapshot: 'SELECT data, checksum FROM snapshots WHERE shard = ? AND data IS NOT NULL',
  block: 'SELECT data, checksum FROM blocks WHERE id = ?',
  cursors: `
    SELECT consumer_group AS consumerGroup, data, checksum FROM cursors
      WHERE shard = ? ORDER BY consumer_group`,

  putCommit: 'INSERT INTO commits (id, places, data) VALUES (?, ?, ?)',
  setPlaces: 'UPDATE commits SET places = ? WHERE id = ?',
  dropCommit: 'DELETE FROM commits WHERE id = ?',
  putSnapshot: `
    INSERT OR REPLACE INTO snapshots (shard, folded, checksum, row_checksum, data)
      VALUES (?, ?, ?, ?, ?)`,
  dropSnapshot: 'DELETE FROM snapshots WHERE shard = ?',
  putBlock: 'INSERT INTO blocks (id, shard, checksum, data) VALUES (?, ?, ?, ?)',
  dropBlock: 'DELETE FROM blocks WHERE id = ?',
  putCursor: `
    INSERT OR REPLACE INTO cursors (shard, consumer_group, data, checksum) VALUES (?, ?, ?, ?)`,
  dropCursors: 'DELETE FROM cursors WHERE shard = ?',

  keepSnapshot: `
    INSERT INTO quarantine (kind, shard, data, checksum)
      SELECT 'snapshot', shard, data, checksum FROM snapshots WHERE shard = ?`,
  // These two statements handle blocks whose snapshot has no row.
  orphans: 'SELECT DISTINCT shard FROM blocks WHERE shard NOT IN (SELECT shard FROM snapshots)',
  keepOrphans: `
    INSERT INTO quarantine (kind, shard)
      SELECT DISTINCT 'snapshot', shard FROM blocks
        WHERE shard NOT IN (SELECT shard FROM snapshots);
    INSERT INTO quarantine (kind, shard, seq, data, checksum)
      SELECT 'block', shard, id, data, checksum FROM blocks
        WHERE shard NOT IN (SELECT shard FROM snapshots) ORDER BY id`,
  blocksOfShard: 'SELECT id FROM blocks WHERE shard = ?',
  keepBlock: `
    INSERT INTO quarantine (kind, shard, seq, data, checksum)
      SELECT 'block', shard, id, data, checksum FROM blocks WHERE id = ?`,
  keepDelta: `
    INSERT INTO quarantine (kind, shard, seq, data, checksum) VALUES ('delta', ?, ?, ?, ?)`,
  keepPlaces: "INSERT INTO quarantine (kind, data) VALUES ('places', ?)",
  keepCursor: `
    INSERT INTO quarantine (kind, shard, consumer_group, data, checksum)
      SELECT 'cursor', shard, consumer_group, data, checksum FROM cursors
      WHERE shard = ? AND consumer_group = ?`,
  dropCursor: 'DELETE FROM cursors WHERE shard = ? AND consumer_group = ?',
  trimQuarantine: 'DELETE FROM quarantine WHERE id <= ?',
  lastQuarantined: 'SELECT MAX(id) FROM quarantine',
  quarantined:
    'SELECT id, kind, shard, seq, data, checksum FROM quarantine WHERE id > ? ORDER BY id'
} as const
