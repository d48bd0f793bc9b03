/**
 * A Writable that stores the items between two marks, and the cursors of the second mark, in one
 * transaction (SPEC P7). Each change therefore takes effect exactly once, however the process ends.
 *
 *   items --mark--> transaction --> commit of the mark --> next items
 *
 * Invariants:
 * - One transaction runs at a time, so each shard is written in order.
 * - No item is stored for a shard that another process has claimed since.
 * - A committed transaction is not repeated, even if its reply was lost.
 */
import { randomUUID } from 'node:crypto'
import { Writable } from 'node:stream'
import { Semaphore } from '../../engine/async/concurrency.js'
import { assertMethods, describe } from '../../engine/checks/arguments.js'
import { assertFunction, assertString, knownOptions } from '../../engine/checks/options.js'
import { ConfigError, MillpondError } from '../../engine/errors.js'
import { resetNoticeOf } from '../../pubsub/consumer/resets.js'
import { ancestorsBy } from '../../pubsub/cursors.js'
import { assertCounts, callBackAfter, isTemporary, Retries,
  type StreamCallback } from '../common.js'
import { Mark, Transactions, transactionsOf } from '../mark.js'
import type { CursorDatabase, CursorOwner, StoredCursors } from './cursor-database.js'

/*
 * Tracks the shards that one sink has claimed. After a split, a running Source continues in the
 * child shards without requesting their cursors, so the sink claims them itself (SPEC R68).
 *
 * The sink owns a child shard only if it owned the parents both before and after claiming it, and
 * no other process has stored a cursor for it.
 */

/** Thrown to roll back a transaction that has only read. */
class ReadOnlyRollback extends Error {}

export class ClaimedShards<Tx> {
  readonly #claimed = new Set<number>()

  constructor (private readonly database: CursorDatabase<Tx>, private readonly by: CursorOwner) {}

  async claim (shards: readonly number[]): Promise<string[]> {
    const cursors = await this.database.claim(this.by, shards)
    for (const shard of shards) this.#claimed.add(shard)
    return cursors
  }

  /**
   * Claims the child shards among these shards.
   * @returns a shard that another process has taken meanwhile, if any
   */
  async inherit (cursors: ReadonlyMap<number, string>): Promise<number | undefined> {
    const parents = new Map<number, number[]>()
    for (const [shard, text] of cursors) {
      if (this.#claimed.has(shard)) continue
      const claimed = ancestorsBy(text, shard).filter(it => this.#claimed.has(it))
      if (claimed.length > 0) parents.set(shard, claimed)
    }
    if (parents.size === 0) return undefined
    const before = await this.#owned([...parents.values()].flat())
    const children = [...parents].filter(([, its]) => its.every(it => before.has(it)))
    const stored = await this.database.claim(this.by, children.map(([child]) => child))
    const after = await this.#owned([...parents.values()].flat())
    const lost = children.find(([, its]) => stored.length > 0 || !its.every(it => after.has(it)))
    for (const [child] of lost === undefined ? children : []) this.#claimed.add(child)
    return lost?.[0]
  }

  async #owned (shards: Iterable<number>): Promise<ReadonlySet<number>> {
    let found: ReadonlySet<number> = new Set()
    const readOwned = (_: Tx, owned: ReadonlySet<number>): Promise<void> => {
      found = owned
      return Promise.reject(new ReadOnlyRollback())
    }
    await this.database.store(this.by, new Map([...shards].map(shard => [shard, ''])), readOwned)
      .catch((error: unknown) => {
        if (!(error instanceof ReadOnlyRollback)) throw error
      })
    return found
  }
}

export interface DatabaseSinkOptions<T, Tx> {
  /**
   * The name under which the cursors are stored in the database. Use the same in all members of a
   * group.
   */
  readonly name: string
  /**
   * Writes the items since the last mark, which come from one record per key, in the transaction
   * `tx`. It must not end the transaction. It is not called if there are neither items nor
   * `mark.resets`. After a temporary error it is called again with the same items in a new
   * transaction. Any other error ends the sink.
   *
   * Unless the Source has `knownKeys`, it must handle `mark.resets`, or missed deletes end the sink
   * with DeletesMissedError.
   */
  readonly write: (items: readonly T[], tx: Tx, mark: Mark) => unknown
  /** Attempts for a transaction that fails with a temporary error, from 1 up. Default: no limit. */
  readonly attempts?: number
  /**
   * The target duration of one transaction, in milliseconds from 1 up. Longer ones spread the cost
   * of a commit, but hold their locks longer. Default: 1,000.
   */
  readonly transactionMs?: number
}

/** Another process has claimed a shard whose changes this one was about to store. */
export class TakenOverError extends MillpondError {
  constructor (name: string, shard: number) {
    const message = `another process of ${describe(name)} has taken over shard ${shard}`
    super('TAKEN_OVER', message, { changed: 'no', retryable: true })
  }
}

/**
 * A database sink that holds more items assumes that a step of its pipeline drops the checkpoint
 * barriers.
 */
const MAX_ITEMS_WITHOUT_MARK = 2_000_000
/** The time that a database sink aims at for one transaction, by default. */
const TRANSACTION_MS = 1000

/**
 * Writes items and their cursors to a database in one transaction. Use one Source per sink, and
 * start it at the stored cursors with `source.restore(sink.claim)`. The sink retries temporary
 * failures, and emits 'retry' with a RetryEvent each time.
 */
export class DatabaseSink<T, Tx> extends Writable {
  readonly counts = { written: 0, transactions: 0, waiting: 0, retries: 0 }
  readonly #retries: Retries
  readonly #transactions: Transactions
  readonly #database: CursorDatabase<Tx>
  readonly #by: CursorOwner
  readonly #claimed: ClaimedShards<Tx>
  readonly #write: DatabaseSinkOptions<T, Tx>['write']
  readonly #calls = new Semaphore(1)
  #items: T[] = []
  #hasClaimed = false
  /** Transactions in a row that found a shard claimed by another process. */
  #takeovers = 0

  /** @throws TypeError, ConfigError */
  constructor (database: CursorDatabase<Tx>, options: DatabaseSinkOptions<T, Tx>) {
    super({ objectMode: true })
    assertMethods('the database', database, ['claim', 'store'])
    const { name, write, attempts, transactionMs = TRANSACTION_MS } = knownOptions(
      options,
      ['name', 'write', 'attempts', 'transactionMs'],
      'DatabaseSink'
    )
    assertString('name', name)
    assertFunction('write', write)
    assertCounts({ transactionMs })
    this.#retries = new Retries(this, `the DatabaseSink ${describe(name)}`, attempts)
    Object.defineProperty(this.counts, 'retries', { get: () => this.#retries.count })
    this.#transactions = new Transactions(transactionMs)
    transactionsOf.set(this.claim, this.#transactions)
    this.#database = database
    this.#by = { name, owner: randomUUID() }
    this.#claimed = new ClaimedShards(database, this.#by)
    this.#write = write
  }

  /**
   * Claims shards, so that no earlier process can store their changes any more.
   * @returns their stored cursors
   */
  readonly claim = (shards: readonly number[]): Promise<string[]> => {
    this.#hasClaimed = true
    return this.#calls.run(() => this.#claimed.claim(shards))
  }

  override _write (item: T | Mark, _: unknown, proceed: StreamCallback): void {
    if (!this.#hasClaimed) {
      return proceed(new ConfigError('the Source of a DatabaseSink needs .restore(sink.claim)'))
    }
    if (item instanceof Mark) {
      return callBackAfter(this.#store(item), proceed)
    }
    this.counts.waiting = this.#items.push(item)
    proceed(this.counts.waiting > MAX_ITEMS_WITHOUT_MARK ? this.#withoutMark() : null)
  }

  override _final (finish: StreamCallback): void {
    finish(this.#items.length > 0 ? this.#withoutMark() : null)
  }

  /** You may close the database connection once the stream has ended. */
  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    this.#retries.stop()
    callBackAfter(this.#calls.run(async () => {}), () => {
      if (error !== null) this.#transactions.onFailed?.()
      destroyed(error)
    })
  }

  #withoutMark (): Error {
    return new ConfigError(
      `${this.#items.length} items were not followed by a mark, so they are not stored. Make ` +
        'each step of the pipeline pass marks on in order'
    )
  }

  async #store (mark: Mark): Promise<void> {
    const items = this.#items
    this.#items = []
    const isStored = !this.#transactions.isVoid(mark) && await this.#storeOrRestart(items, mark)
    if (isStored) this.counts.written += this.counts.waiting
    this.counts.waiting = 0
    if (isStored) await mark.commit()
  }

  /**
   * After a pause, another member may have claimed some of the shards. Steps of the pipeline hide
   * which items are of these, so all are dropped, and the Source restarts at the stored cursors.
   * @returns whether the items are stored
   */
  async #storeOrRestart (items: readonly T[], mark: Mark): Promise<boolean> {
    if (items.length + resetsOf(mark).length + mark.shardCursors.size === 0) return true
    try {
      await this.#calls.run(() => this.#transact(items, mark))
    } catch (error) {
      const { ports: { timers }, closing } = this.#transactions
      const attempt = ++this.#takeovers
      if (!(error instanceof TakenOverError) || !this.#retries.allowsMoreThan(attempt)) throw error
      await this.#retries.backOff(error, attempt, { timers, closing })
      if (!this.#transactions.restart()) throw error
      return false
    }
    this.#takeovers = 0
    this.counts.transactions++
    return true
  }

  async #transact (items: readonly T[], mark: Mark): Promise<void> {
    const { ports: { clock, timers }, closing } = this.#transactions
    const hasEffects = items.length + resetsOf(mark).length > 0
    /** The stored cursors as seen by the last attempt that may have committed. */
    let before: StoredCursors | 'unknown' | undefined
    const work = async (tx: Tx, owned: ReadonlySet<number>, stored?: StoredCursors) => {
      const lost = [...mark.shards, ...resetsOf(mark)]
        .find(shard => mark.shardCursors.has(shard) && !owned.has(shard))
      if (lost !== undefined) throw new TakenOverError(this.#by.name, lost)
      if (typeof before === 'object' && hasCommitted(mark, before, stored)) return
      if (hasEffects) await this.#write(items, tx, mark)
      // must happen before the stored cursors move past the reset
      resetNoticeOf.get(mark)?.assertHandled()
      before = stored ?? 'unknown'
    }
    const attempt = async (): Promise<void> => {
      const lost = await this.#claimed.inherit(mark.shardCursors)
      if (lost !== undefined) throw new TakenOverError(this.#by.name, lost)
      const beginMs = clock.monotonicMs()
      const isFirst = before === undefined // a retry may find nothing left to write
      await this.#database.store(this.#by, mark.shardCursors, work)
      if (isFirst) this.#transactions.measured(mark, clock.monotonicMs() - beginMs)
    }
    const mayRepeat = (error: unknown): boolean => before !== 'unknown' && isTemporary(error)
    await this.#retries.run(attempt, { timers, closing }, mayRepeat)
  }
}

/** Reading `mark.resets` here would count as the program having handled them. */
function resetsOf (mark: Mark): readonly number[] {
  return resetNoticeOf.get(mark)?.shards ?? mark.resets
}

/** Only the owner of a shard moves its cursor, so a cursor that has moved shows a commit. */
function hasCommitted (mark: Mark, before: StoredCursors, now?: StoredCursors): boolean {
  return [...mark.shardCursors].some(([shard, cursor]) =>
    now?.get(shard) === cursor && before.get(shard) !== cursor
  )
}
