/**
 * A Writable that stores the items between two marks with the cursors of the second one, in one
 * transaction (SPEC P7). So each change has its effect once, however its process ends.
 *
 *   items --a mark--> transaction --> commit of the mark --> the next items
 *
 *   invariants   one transaction at a time, so each shard is written in its order
 *                no item is stored for a shard that another process has claimed since
 */
import { randomUUID } from 'node:crypto'
import { Writable } from 'node:stream'
import { Semaphore } from '../../engine/calls/semaphore.js'
import { assertCalls } from '../../engine/checks/has-calls.js'
import { describe } from '../../engine/checks/plain.js'
import { ConfigError, MillpondError } from '../../engine/errors.js'
import { limits } from '../../engine/limits.js'
import { Mark } from '../common/mark.js'
import { knownOptions } from '../common/options.js'
import { callBackAfter, type StreamCallback } from '../common/stage.js'
import type { CursorDatabase, CursorOwner } from './database.js'
import { ClaimedShards } from './claimed-shards.js'

export interface DatabaseSinkOptions<T, Tx> {
  /** The name of its cursors in the database. All members of a group give the same. */
  readonly name: string
  /**
   * Makes the effects of the items since the last mark. It is not called without items or
   * `mark.resets`. It must not end the transaction. Where it throws, the sink fails.
   */
  readonly write: (items: readonly T[], tx: Tx, mark: Mark) => unknown
}

/** Another process has claimed a shard of which this one was about to store changes. */
export class TakenOverError extends MillpondError {
  constructor (name: string, shard: number) {
    const message = `another process of ${describe(name)} has taken shard ${shard} over`
    super('TAKEN_OVER', message, { changed: 'no', retryable: true })
  }
}

/** Its Source has to begin at its cursors: `source.restore(sink.claim)`. One Source for each. */
export class DatabaseSink<T, Tx> extends Writable {
  readonly counts = { written: 0, transactions: 0, waiting: 0 }
  readonly #database: CursorDatabase<Tx>
  readonly #by: CursorOwner
  readonly #claimed: ClaimedShards<Tx>
  readonly #write: DatabaseSinkOptions<T, Tx>['write']
  readonly #calls = new Semaphore(1)
  #items: T[] = []
  #hasClaimed = false

  /** @throws TypeError */
  constructor (database: CursorDatabase<Tx>, options: DatabaseSinkOptions<T, Tx>) {
    super({ objectMode: true })
    assertCalls('the database', database, ['claim', 'store'])
    const { name, write } = knownOptions(options, ['name', 'write'], 'DatabaseSink')
    if (typeof name !== 'string') throw new TypeError(`name must be a text, got ${describe(name)}`)
    assertCalls('write', write, [])
    this.#database = database
    this.#by = { name, owner: randomUUID() }
    this.#claimed = new ClaimedShards(database, this.#by)
    this.#write = write
  }

  /** From now on no earlier process stores anything of these shards. @returns their cursors */
  readonly claim = (shards: readonly number[]): Promise<string[]> => {
    this.#hasClaimed = true
    return this.#calls.run(() => this.#claimed.claim(shards))
  }

  override _write (item: T | Mark, _: unknown, goOn: StreamCallback): void {
    if (!this.#hasClaimed) {
      return goOn(new ConfigError('the Source of a DatabaseSink needs .restore(sink.claim)'))
    }
    if (item instanceof Mark) {
      return callBackAfter(this.#store(item), goOn)
    }
    this.counts.waiting = this.#items.push(item)
    goOn(this.counts.waiting > limits.maxItemsWithoutMark ? this.#withoutMark() : null)
  }

  override _final (finish: StreamCallback): void {
    finish(this.#items.length > 0 ? this.#withoutMark() : null)
  }

  /** The program may close its connection once the stream has ended. */
  override _destroy (error: Error | null, destroyed: StreamCallback): void {
    callBackAfter(this.#calls.run(async () => {}), () => destroyed(error))
  }

  #withoutMark (): Error {
    return new ConfigError(
      `${this.#items.length} items have no mark behind them, and are not stored: each step of ` +
        'the pipeline has to pass marks on in their place'
    )
  }

  async #store (mark: Mark): Promise<void> {
    const items = this.#items
    const hasEffects = items.length + mark.resets.length > 0
    this.#items = []
    const work = async (tx: Tx, owned: ReadonlySet<number>): Promise<void> => {
      const lost = [...mark.shards, ...mark.resets]
        .find(shard => mark.shardCursors.has(shard) && !owned.has(shard))
      if (lost !== undefined) throw new TakenOverError(this.#by.name, lost)
      if (hasEffects) await this.#write(items, tx, mark)
    }
    if (hasEffects || mark.shardCursors.size > 0) {
      await this.#calls.run(async () => {
        const lost = await this.#claimed.inherit(mark.shardCursors)
        if (lost !== undefined) throw new TakenOverError(this.#by.name, lost)
        await this.#database.store(this.#by, mark.shardCursors, work)
      })
      this.counts.transactions++
    }
    this.counts.written += this.counts.waiting
    this.counts.waiting = 0
    await mark.commit()
  }
}
