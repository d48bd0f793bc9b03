/**
 * The cache as its users see it: the same on a node, which may hold the record itself, and on a
 * client, which holds nothing. Writes are in cache-writes.ts, calls about the whole cache in
 * cache-admin.ts, and consumers and further reads in reading/.
 */
import type { Element } from '../../engine/fields/set.js'
import { KindError } from '../../engine/errors.js'
import type { Where } from '../../engine/query/query.js'
import { assertKnown, readOptions } from '../../engine/checks/known.js'
import { describe } from '../../engine/checks/plain.js'
import { checkKey, type Fields } from '../../engine/base/values.js'
import { turnsOf, type Turns } from '../../engine/turns.js'
import { checkBody } from '../../engine/write/write.js'
import { abortedBy, assertNoOptions, CALL_OPTIONS, checkCall, checkCallOptions, NONE, unlessAborted,
  type Call, type CallOptions } from '../../engine/calls/call.js'
import type { Meter } from '../../engine/calls/meters.js'
import { checkLimit, queryRecords } from '../../pubsub/requests/ask/query-records.js'
import { assertNodeName } from '../../pubsub/requests/ask/request-client.js'
import { scanRecords } from '../../pubsub/requests/ask/scan-records.js'
import { decodeRows } from '../../pubsub/requests/record-bytes.js'
import type { CacheRecord, NameOf, RecordOf, RegistersOf, Schema, WhereOf } from './cache-schema.js'
import { givenAtOnce } from '../guards/checks.js'
import type { CacheOptions } from './cache-admin.js'
import { CacheViews } from './reading/cache-views.js'
import { readPutOptions, type PutOptions } from './write-options.js'
import { checkKeys, getMany } from '../../pubsub/requests/ask/get-many.js'
import { HERE, placeToRead } from '../../pubsub/requests/ask/place-to-read.js'
import { partOfRecord, type LargeRead, type RecordPart } from '../../engine/record/reading.js'

/**
 * `timeoutMs` is for each page: a scan takes as long as there are records, and its reader needs.
 */
export interface ReadOptions extends CallOptions {
  /**
   * Read the replica of the node of this name, to compare replicas: only the shards that it held
   * when the read began, but for `stray` ones. A page fails when the node is away, still fetches
   * the shard, or has given it up. Default: any holder of each shard, so that all records come.
   */
  readonly node?: string
}

export interface QueryOptions extends ReadOptions {
  /** Most records to return, from 1 up. Default: all, which asks for pages of every shard. */
  readonly limit?: number
}

const READ_OPTIONS = [...CALL_OPTIONS, 'node'] as const satisfies ReadonlyArray<keyof ReadOptions>
const READ: ReadonlySet<string> = new Set(READ_OPTIONS)
const QUERY: ReadonlySet<string> = new Set<keyof QueryOptions>([...READ_OPTIONS, 'limit'])

export class Cache<out S extends Schema = Schema> extends CacheViews<S> {
  readonly #options: CacheOptions
  readonly #turns: Turns

  constructor (options: CacheOptions) {
    super(options)
    this.#options = options
    this.#turns = turnsOf(options.readers.ports)
  }

  /**
   * A record's current fields, or undefined: registers as they were written, counters, maxima and
   * minima as numbers, sets as arrays of their elements. A holder answers: with the writes that it
   * took itself at once, with others as soon as they have replicated. The object is frozen, and
   * stays as it is when the record changes. Bytes in it cannot be frozen: copy them
   * before changing them. A change to them is never stored, and later gets may show it.
   * @throws TypeError, ValueError, LimitError; ClosedError, as every call after the node or client
   *   was closed; rejects with UnavailableError or TimeoutError when no holder answers in time,
   *   AbortedError
   */
  get (key: string, options: CallOptions = NONE): Promise<RecordOf<S> | undefined> {
    return this.#read(key, options, undefined)
  }

  readonly #whole = (): undefined => {
    this.#turns.beforeLargePiece()
  }

  #only (part: RecordPart): LargeRead {
    return (head, now) => partOfRecord(head, now, part) ?? this.#whole()
  }

  #read (
    key: string,
    options: CallOptions,
    part: RecordPart | undefined
  ): Promise<RecordOf<S> | undefined> {
    this.assertOpen()
    checkCallOptions(options, 'get')
    const checked = checkKey(key, this.#options.readers.limits)
    const meter = this.#options.readers.meters?.get
    if (!this.#turns.isOverAtLast()) return this.#get(checked, options, part, undefined, meter)
    const read = this.#getLater(checked, options, part)
    return meter?.until(meter.begin(), read) ?? read
  }

  async #getLater (
    key: string,
    options: CallOptions,
    part: RecordPart | undefined
  ): Promise<RecordOf<S> | undefined> {
    if (options.signal?.aborted === true) await this.#turns.giveWay(0)
    const call = this.#options.readers.requests.begin(options)
    await unlessAborted(this.#turns.nextForCall(call.timeoutMs), call.signal, 'no')
    return await this.#get(key, options, part, call)
  }

  /** @param meter ends here: one more promise would cost half as much as a read from memory */
  async #get (
    key: string,
    options: CallOptions,
    part: RecordPart | undefined,
    call: Call | undefined,
    meter?: Meter
  ): Promise<RecordOf<S> | undefined> {
    const { readers, local } = this.#options
    const { router, requests, limits } = readers
    const begunMs = meter?.begin() ?? 0
    try {
      if (options.signal?.aborted === true) throw abortedBy(options.signal, 'no')
      // A read from memory has no use for the clock: it begins no call.
      if (router.isUnheard) await requests.heard(router, call ??= requests.begin(options))
      const shard = local?.shards.homeOf(key) ?? router.topology.shardOf(key)
      const group = router.topology.groupOf(shard)
      const place = placeToRead(readers, local, key, group)
      if (place === HERE && local?.shards.mustWait(shard) !== true) {
        if (local !== undefined) local.keysRead++
        const ofLarge = part === undefined ? this.#whole : this.#only(part)
        return local?.shards.record(shard, key, ofLarge) as RecordOf<S> | undefined
      }
      const whole = { cache: this.name, keys: [key] }
      const request = part === undefined ? whole : { ...whole, part }
      const rows = await requests.askHolder(
        router,
        group,
        'get',
        request,
        call ?? requests.begin(options),
        place === HERE ? router.here : place // a cold shard is asked for as any holder's
      )
      return decodeRows(rows, 1, limits)[0] as RecordOf<S> | undefined
    } finally {
      meter?.end(begunMs)
    }
  }

  /**
   * Records by their keys, in the same order, undefined where there is none. Keys that one node
   * holds are asked for together. Records are frozen, as by get. Not a snapshot: records written
   * meanwhile may be as before or after. At most limits.maxKeysPerRead keys (10,000). Fails as get
   * does.
   */
  getMany (
    keys: readonly string[],
    options: CallOptions = NONE
  ): Promise<Array<RecordOf<S> | undefined>> {
    this.assertOpen()
    checkCallOptions(options, 'getMany')
    const { readers, local } = this.#options
    const begunMs = readers.meters?.get.begin() ?? 0
    const read = getMany(readers, local, checkKeys(keys, readers.limits), options)
    const records = readers.meters?.get.until(begunMs, read) ?? read
    return this.#turns.atEnd(records) as Promise<Array<RecordOf<S> | undefined>>
  }

  /** Whether there is such a record. Fails as get does. */
  has (key: string, options: CallOptions = NONE): Promise<boolean> {
    checkCallOptions(options, 'has')
    return this.#read(key, options, NONE).then(fields => fields !== undefined)
  }

  /**
   * Whether a set holds an element. Fails as get does, and refuses at once the field names and
   * elements that addToSet refuses; rejects with KindError when the field is neither a set nor a
   * register that holds an array.
   */
  hasElement (
    key: string,
    field: NameOf<S, 'set'>,
    element: Element,
    options: CallOptions = NONE
  ): Promise<boolean> {
    checkCallOptions(options, 'hasElement')
    checkBody({ operations: [{ kind: 'add', field, element }] }, this.#options.readers.limits)
    this.#options.kinds.assert(field, 'set')
    return this.#read(key, options, { field, element }).then(fields =>
      isIn(fields as Fields | undefined, field, element)
    )
  }

  /**
   * Reads a record and writes what `fn` makes of it: fields to put, null to delete it, undefined to
   * leave it as it is.
   *
   * Not linearizable: `fn` sees what get would return. A write of others between the reading and
   * the writing is not looked at again: the two merge field by field, and the later time wins. To
   * count or to collect use increment and addToSet, which lose nothing.
   * @param fn returns at once, not a promise
   * @param given the options of put; time and signal are for the reading and the writing together
   * @returns whether anything was written
   * @throws what get throws; rejects with what get and put fail with, and what `fn` throws
   */
  update (
    key: string,
    fn: (fields: RecordOf<S> | undefined) => RegistersOf<S> | null | undefined,
    given: PutOptions = {}
  ): Promise<boolean> {
    const options = readPutOptions(given, 'update')
    if (typeof fn !== 'function') {
      throw new TypeError(`update needs a function of the fields, got ${describe(fn)}`)
    }
    this.dispatcher.check(options)
    const { readers: { ports: { clock } } } = this.#options
    const { timeoutMs = this.dispatcher.defaultTimeoutMs, signal } = options
    const begunMs = clock.monotonicMs()
    const read = this.get(key, { timeoutMs, ...signal === undefined ? {} : { signal } })
    const call = this.dispatcher.begin(key)
    let isWriting = false
    const done = read.then(fields => {
      const next = givenAtOnce('update', fn(fields))
      const tookMs = Math.floor(clock.monotonicMs() - begunMs)
      const leftMs = Math.max(0, timeoutMs - tookMs)
      const written = call.write(() =>
        this.#writeNext(key, next, { ...options, timeoutMs: leftMs })
      )
      isWriting = true // what was refused at once was told by nobody
      return written
    })
    done.then(call.ended, (error: unknown) => isWriting ? call.ended() : call.failed(error))
      .catch(() => {})
    return done
  }

  #writeNext (
    key: string,
    next: RegistersOf<S> | null | undefined,
    options: PutOptions
  ): Promise<boolean> {
    if (next === undefined) return Promise.resolve(false)
    const { ttlMs: _, ...rest } = options
    const written = next === null ? this.delete(key, rest) : this.put(key, next, options)
    return written.then(() => true)
  }

  /**
   * Every live record, shard by shard and by key within a shard, in pages of bounded size. Shards
   * come by placement group. Records written meanwhile may or may not be among them.
   * @throws TypeError at once; while reading UnavailableError, TimeoutError
   */
  scan (options: ReadOptions = {}): AsyncGenerator<CacheRecord<RecordOf<S>>, void, undefined> {
    this.assertOpen()
    assertKnown(options, READ, 'scan')
    checkCall(options)
    if (options.node !== undefined) assertNodeName(options.node)
    const records = scanRecords(this.#options.readers, readOptions(options, READ))
    return records as AsyncGenerator<CacheRecord<RecordOf<S>>, void, undefined>
  }

  /**
   * The records that meet all conditions on indexed fields: `cache.query({ country: 'France',
   * price: { lt: 2 } }, { limit: 100 })`. Operators are eq (a plain value), in, lt, lte, gt and
   * gte, and contains for the elements of a set or array. At least one of the fields must be
   * declared under `indexes` in the nodes' settings. In pages of bounded size; records written
   * meanwhile may or may not be among them.
   * @throws TypeError, QueryError, LimitError at once; while reading NotIndexedError, QueryError
   *   for a comparison with a set that no schema declares (or a RemoteError of their codes),
   *   UnavailableError or TimeoutError
   */
  query (
    where: WhereOf<S>,
    options: QueryOptions = {}
  ): AsyncGenerator<CacheRecord<RecordOf<S>>, void, undefined> {
    this.assertOpen()
    assertKnown(options, QUERY, 'query')
    checkCall(options)
    if (options.node !== undefined) assertNodeName(options.node)
    if (options.limit !== undefined) checkLimit(options.limit)
    // Asked for page by page, while the caller may change what it gave.
    const asked = structuredClone(where as Where)
    this.#options.kinds.assertWhere(asked)
    const records = queryRecords(this.#options.readers, asked, readOptions(options, QUERY))
    return records as AsyncGenerator<CacheRecord<RecordOf<S>>, void, undefined>
  }

  /**
   * Logs and publishes what is buffered here, and ends when every write so far has ended. It tells
   * of those that failed since the last call, awaited or not; a part of a patch counts as a write.
   * Where the logging takes several turns, the writes of these count too.
   * One call tells of each failure: tasks that share a cache await their own writes instead.
   * @throws TypeError, ClosedError at once; rejects with WritesFailedError, and LogError when what
   *   is buffered cannot be logged
   */
  flush (none?: never): Promise<void> {
    assertNoOptions(none, 'flush')
    this.assertOpen()
    return this.#turns.atEnd(this.#flush(), Infinity)
  }

  async #flush (): Promise<void> {
    const rest = this.#options.local?.flushes.inTurns()
    if (rest !== undefined) await rest
    await this.dispatcher.flush()
  }

  /**
   * Takes no more calls, and ends the iterations of consumers.
   * @returns when each update that was called before has made its write
   */
  async close (): Promise<void> {
    this.dispatcher.close()
    this.closing.abort()
    await this.dispatcher.allSent()
  }
}

/** @throws KindError when the field is no set */
function isIn (fields: Fields | undefined, field: string, element: Element): boolean {
  const elements = fields !== undefined && Object.hasOwn(fields, field) ? fields[field] : undefined
  if (elements === undefined) return false
  if (Array.isArray(elements)) return elements.includes(element)
  throw new KindError(`field ${field} is no set: it reads as ${describe(elements)}`)
}
