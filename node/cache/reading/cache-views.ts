/** The reads that a service without replicas needs beyond `get` and `query` (docs/reading.md). */
import { checkKey } from '../../../engine/base/values.js'
import { CALL_OPTIONS, checkCall, checkCallOptions, NONE,
  type CallOptions } from '../../../engine/calls/call.js'
import { assertKnown, readOptions } from '../../../engine/checks/known.js'
import type { Where } from '../../../engine/query/query.js'
import { turnsOf } from '../../../engine/turns.js'
import type { ConsumerContext } from '../../../pubsub/context.js'
import { checkTexts } from '../../../pubsub/cursors/from.js'
import { checkKeys } from '../../../pubsub/requests/ask/get-many.js'
import { checkPageLimit } from '../../../pubsub/requests/ask/query-records.js'
import { readFieldVersions, type FieldVersions } from '../../../pubsub/views/field-versions.js'
import { NearCache, type NearOptions } from '../../../pubsub/views/near-cache.js'
import { queryWithin, type QueryResult,
  type QueryWithinOptions } from '../../../pubsub/views/query-within.js'
import { cursorOfKeys, getAfter } from '../../../pubsub/cursors/read-after.js'
import { checkWatch, watchChanges, type WatchOptions } from '../../../pubsub/views/watch.js'
import type { CacheOptions } from '../cache-admin.js'
import type { CacheRecord, RecordOf, Schema, WhereOf } from '../cache-schema.js'
import { CacheGroups } from './cache-groups.js'
import type { WatchedBatchOf } from './change-types.js'

const WITHIN: ReadonlySet<string> = new Set<keyof QueryWithinOptions>([...CALL_OPTIONS, 'limit'])

export class CacheViews<S extends Schema = Schema> extends CacheGroups<S> {
  readonly #readers: ConsumerContext
  readonly #kinds: CacheOptions['kinds']
  readonly #local: CacheOptions['local']
  readonly #versionAt = (atMs?: number): () => number => this.beginningAt(atMs)

  constructor (options: CacheOptions) {
    super(options)
    this.#readers = options.readers
    this.#kinds = options.kinds
    this.#local = options.local
  }

  /**
   * The changes of a key, or of the keys with a prefix, from this call until the loop is left,
   * its `return()`, the signal or a close. It has no group: nothing is remembered of it. Records
   * come as they are now, as to a consumer.
   * @throws as `consume`
   */
  watch (options: WatchOptions = {}): AsyncGenerator<WatchedBatchOf<S>, void, undefined> {
    this.assertOpen()
    const checked = checkWatch(options, this.#readers.limits, this.#versionAt)
    const batches = watchChanges(this.#readers, checked, this.closing.signal)
    return batches as AsyncGenerator<WatchedBatchOf<S>, void, undefined>
  }

  /**
   * Keeps the records that are asked for in this process, until they change. Close it after use.
   * @throws TypeError, ConfigError; FutureVersionError where this clock is a minute or so ahead
   */
  near (options: NearOptions = {}): NearCache<RecordOf<S>> {
    this.assertOpen()
    return new NearCache(this.#readers, options, this.#versionAt, this.closing.signal)
  }

  /**
   * The fields of a record as `{ value, kind, version, expires? }`, or undefined where there is no
   * record. Times are microseconds since 1970; the clock of this process says what has expired. It
   * is for finding out why a write lost: the holder flushes the shard for it, and loads a cold one.
   * @throws as `get`
   */
  versionsOf (key: string, options: CallOptions = NONE): Promise<FieldVersions | undefined> {
    this.assertOpen()
    checkCallOptions(options, 'versionsOf')
    const readers = this.#readers
    const versions = readFieldVersions(readers, checkKey(key, readers.limits), options)
    return turnsOf(readers.ports).atEnd(versions)
  }

  /**
   * A cursor for `getAfter`, behind all that a get of these keys would show in this process now.
   * @throws as `getMany`
   */
  cursorOf (keys: readonly string[], options: CallOptions = NONE): Promise<string> {
    this.assertOpen()
    checkCallOptions(options, 'cursorOf')
    const readers = this.#readers
    const cursor = cursorOfKeys(readers, this.#local, checkKeys(keys, readers.limits), options)
    return turnsOf(readers.ports).atEnd(cursor)
  }

  /**
   * As `getMany`, from holders that have seen all that a cursor has. It waits for one.
   * @param cursor of `cursorOf` or of a batch, in any process; or a list of such
   * @throws as `getMany`, and CursorError; UnavailableError where no holder has seen as much
   */
  getAfter (
    cursor: string | readonly string[],
    keys: readonly string[],
    options: CallOptions = NONE
  ): Promise<Array<RecordOf<S> | undefined>> {
    this.assertOpen()
    checkCallOptions(options, 'getAfter')
    const readers = this.#readers
    const texts = checkTexts(cursor, 'cursor', 'a cursor or a list of cursors')
    const records = getAfter(readers, texts, checkKeys(keys, readers.limits), options)
    return turnsOf(readers.ports).atEnd(records) as Promise<Array<RecordOf<S> | undefined>>
  }

  /**
   * As `query`, but it asks all holders at once, and `timeoutMs` is for the whole. Shards that are
   * not searched by then are named in the result, and are no error.
   * @throws as `query` at once; rejects with NotIndexedError, AbortedError
   */
  queryWithin (
    where: WhereOf<S>,
    options: QueryWithinOptions = {}
  ): Promise<QueryResult<CacheRecord<RecordOf<S>>>> {
    this.assertOpen()
    assertKnown(options, WITHIN, 'queryWithin')
    checkCall(options)
    const [readers, asked] = [this.#readers, structuredClone(where as Where)]
    if (options.limit !== undefined) checkPageLimit(options.limit, readers.limits)
    this.#kinds.assertWhere(asked)
    const result = queryWithin(readers, asked, readOptions(options, WITHIN))
    return turnsOf(readers.ports).atEnd(result) as Promise<QueryResult<CacheRecord<RecordOf<S>>>>
  }
}
