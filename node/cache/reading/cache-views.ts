/** Watches, near caches and other reads beyond `get` and `query`. */
import { checkKey } from '../../../engine/base/values.js'
import { CALL_OPTIONS, checkCall, checkCallOptions, NONE,
  type CallOptions } from '../../../engine/calls/call.js'
import { assertKnown, readOptions } from '../../../engine/checks/known.js'
import type { Where } from '../../../engine/query/query.js'
import { timeSlicerOf } from '../../../engine/turns.js'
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
   * Yields the changes of one key, or of the keys with a prefix, from this call on. It ends when
   * you leave the loop, call `return()`, abort the signal, or close the node or client. A watch has
   * no consumer group, so its position is not stored. Records are delivered in their current state.
   * @throws the errors of `consume`
   */
  watch (options: WatchOptions = {}): AsyncGenerator<WatchedBatchOf<S>, void, undefined> {
    this.assertOpen()
    const checked = checkWatch(options, this.#readers.limits, this.#versionAt)
    const batches = watchChanges(this.#readers, checked, this.closing.signal)
    return batches as AsyncGenerator<WatchedBatchOf<S>, void, undefined>
  }

  /**
   * Creates a near cache, which keeps the records that you read in this process until they change.
   * Close it after use.
   * @throws TypeError, ConfigError; FutureVersionError if the clock of this process is about a
   *   minute or more ahead
   */
  near (options: NearOptions = {}): NearCache<RecordOf<S>> {
    this.assertOpen()
    return new NearCache(this.#readers, options, this.#versionAt, this.closing.signal)
  }

  /**
   * Returns each field of a record as `{ value, kind, version, expires? }`, or undefined if there
   * is no record. Times are microseconds since 1970, and the clock of this process decides what has
   * expired. Use it to find out why a write lost, not for regular reads: the replica flushes the
   * shard for it, and loads the shard if it is only on disk.
   * @throws the errors of `get`
   */
  versionsOf (key: string, options: CallOptions = NONE): Promise<FieldVersions | undefined> {
    this.assertOpen()
    checkCallOptions(options, 'versionsOf')
    const readers = this.#readers
    const versions = readFieldVersions(readers, checkKey(key, readers.limits), options)
    return timeSlicerOf(readers.ports).atEnd(versions)
  }

  /**
   * Returns a cursor for `getAfter`, with which another process reads at least what this one has
   * written or seen of these keys.
   * @throws the errors of `getMany`
   */
  cursorOf (keys: readonly string[], options: CallOptions = NONE): Promise<string> {
    this.assertOpen()
    checkCallOptions(options, 'cursorOf')
    const readers = this.#readers
    const cursor = cursorOfKeys(readers, this.#local, checkKeys(keys, readers.limits), options)
    return timeSlicerOf(readers.ports).atEnd(cursor)
  }

  /**
   * Like `getMany`, but reads from replicas that have reached a cursor, and waits until one has.
   * @param cursor a cursor from `cursorOf` or from a batch, made in any process, or a list of them
   * @throws the errors of `getMany`; CursorError; UnavailableError if no replica reaches the cursor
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
    return timeSlicerOf(readers.ports).atEnd(records) as Promise<Array<RecordOf<S> | undefined>>
  }

  /**
   * Like `query`, but searches all shards in parallel, and `timeoutMs` applies to the whole call.
   * Shards that are not searched in time are listed in the result, and cause no error.
   * @throws the errors that `query` throws at once; rejects with NotIndexedError, AbortedError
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
    return timeSlicerOf(readers.ports).atEnd(result) as Promise<QueryResult<CacheRecord<RecordOf<S>>>>
  }
}
