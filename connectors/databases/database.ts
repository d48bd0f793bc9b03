/**
 * The port of a DatabaseSink (SPEC P7). A database keeps a row for each name and shard, with a
 * cursor and the owner that may move it. A sink makes one call at a time.
 */

export interface CursorOwner {
  /** The name of the pipeline. */
  readonly name: string
  /** Identifies one process of the pipeline. */
  readonly owner: string
}

/** The cursor of each shard. Null for a shard that is claimed but has no cursor yet. */
export type StoredCursors = ReadonlyMap<number, string | null>

/**
 * A database that stores cursors in the same transaction as your writes.
 * @template Tx the transaction handle that your `write` receives
 */
export interface CursorDatabase<Tx> {
  /**
   * Assigns these shards to the owner. It waits for a running transaction of an earlier owner.
   * @returns their stored cursors
   */
  claim(by: CursorOwner, shards: readonly number[]): Promise<string[]>
  /**
   * In one transaction, calls the work with those shards of `cursors` that the owner still has, and
   * stores their cursors. If anything throws, nothing is stored. The sink retries an error whose
   * `retryable` is true.
   *
   * A commit may succeed although its reply is lost. So also pass `stored` to the work: the cursors
   * that the owned shards have in the database. Without it, the sink does not retry a failure that
   * happens after the work.
   */
  store(
    by: CursorOwner,
    cursors: ReadonlyMap<number, string>,
    work: (tx: Tx, owned: ReadonlySet<number>, stored?: StoredCursors) => Promise<void>
  ): Promise<void>
}

/** The cursor table of both built-in adapters. */
export const CURSOR_TABLE = `CREATE TABLE IF NOT EXISTS millpond_cursors (
  name text NOT NULL, shard integer NOT NULL, owner text NOT NULL, cursor text,
  PRIMARY KEY (name, shard))`

/**
 * The statements around the work. The second fails if the work has ended the transaction, and in
 * PostgreSQL also if the work has swallowed the failure of a statement. A commit would raise no
 * error in these cases.
 */
export const [BEFORE_WORK, AFTER_WORK] = ['SAVEPOINT millpond_write', 'RELEASE millpond_write']

/** @param rows the columns `shard` and `cursor` of the cursor table */
export function cursorsIn (rows: readonly unknown[]): StoredCursors {
  const typed = rows as ReadonlyArray<{ shard: number | bigint, cursor: string | null }>
  return new Map(typed.map(({ shard, cursor }) => [Number(shard), cursor]))
}
