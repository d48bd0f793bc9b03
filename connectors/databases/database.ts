/**
 * The port of a DatabaseSink (SPEC P7). A database keeps a row for each name and shard, with a
 * cursor and the owner that may move it. A sink makes one call at a time.
 */

export interface CursorOwner {
  /** Of the pipeline. */
  readonly name: string
  /** Tells its processes apart. */
  readonly owner: string
}

/** By shard. Null for one that was claimed and has no cursor yet. */
export type StoredCursors = ReadonlyMap<number, string | null>

/** @template Tx what the program's `write` is given to make its effects with */
export interface CursorDatabase<Tx> {
  /**
   * Makes these shards the owner's. It waits for a transaction of an earlier owner.
   * @returns the cursors that they have
   */
  claim(by: CursorOwner, shards: readonly number[]): Promise<string[]>
  /**
   * In one transaction: does the work, which is told the shards of `cursors` that are still the
   * owner's, and stores the cursors of these. Where anything throws, nothing is stored.
   * The sink retries an error whose `retryable` is true. A commit may succeed and lose its answer,
   * so give the work `stored` too: the cursors that the owned shards have in the database. Without
   * them the sink retries no failure that follows the work.
   */
  store(
    by: CursorOwner,
    cursors: ReadonlyMap<number, string>,
    work: (tx: Tx, owned: ReadonlySet<number>, stored?: StoredCursors) => Promise<void>
  ): Promise<void>
}

/** The table of both databases that Millpond brings. */
export const CURSOR_TABLE = `CREATE TABLE IF NOT EXISTS millpond_cursors (
  name text NOT NULL, shard integer NOT NULL, owner text NOT NULL, cursor text,
  PRIMARY KEY (name, shard))`

/**
 * Around the work. The second fails where the work has ended the transaction, and in PostgreSQL
 * where a statement has failed unseen. A commit would raise no error then.
 */
export const [BEFORE_WORK, AFTER_WORK] = ['SAVEPOINT millpond_write', 'RELEASE millpond_write']

/** @param rows of `shard` and `cursor` from that table */
export function cursorsIn (rows: readonly unknown[]): StoredCursors {
  const typed = rows as ReadonlyArray<{ shard: number | bigint, cursor: string | null }>
  return new Map(typed.map(({ shard, cursor }) => [Number(shard), cursor]))
}
