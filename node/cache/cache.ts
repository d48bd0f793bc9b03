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
import { checkKey, checkName, type Fields } from '../../engine/base/values.js'
import { timeSlicerOf, type TimeSlicer } from '../../engine/turns.js'
import { checkBody } from '../../engine/write/write.js'
import { abortedBy, assertNoOptions, CALL_OPTIONS, checkCall, checkCallOptions, NONE, unlessAborted,
  type Call, type CallOptions } from '../../engine/calls/call.js'
import type { Meter } from '../../engine/calls/meters.js'
import { checkLimit, queryRecords } from '../../pubsub/requests/ask/query-records.js'
import { assertNodeName } from '../../pubsub/requests/ask/request-client.js'
import { scanRecords } from '../../pubsub/requests/ask/scan-records.js'
import { getAlone, GetBatches } from '../../pubsub/requests/ask/get-batches.js'
import type { CacheRecord, NameOf, RecordOf, RegistersOf, Schema, WhereOf } from './cache-schema.js'
import { requireSync } from '../guards/checks.js'
import type { CacheOptions } from './cache-admin.js'
import { CacheViews } from './reading/cache-views.js'
import { ACK, assertOptions, IS_RETRIED, MUST_APPLY, readPutOptions, type AckOptions,
  type PutOptions, type RetriedOptions } from './write-options.js'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { DocumentEdits, type DocumentChange, type WriteChange } from './document-edits.js'
import { documentPartsOf } from './document-parts.js'
import { yjs, type Yjs } from '../../engine/yjs/load.js'
import { DocumentReader } from '../../pubsub/views/document-reader.js'
import { checkKeys, getMany } from '../../pubsub/requests/ask/get-many.js'
import { HERE, replicaForKey } from '../../pubsub/requests/ask/place-to-read.js'
import { partOfRecord, type LargeRead, type RecordPart } from '../../engine/record/reading.js'

/**
 * Options of `scan` and `query`. `timeoutMs` applies to each page, so the whole read has no limit.
 */
export interface ReadOptions extends CallOptions {
  /**
   * Reads only from the node of this name, for comparing replicas. It covers the shards that the
   * node served when the read started. A page fails if the node is down, is still
   * fetching the shard, or has handed it over. Default: any replica of each shard, which covers all
   * records.
   */
  readonly node?: string
}

export interface QueryOptions extends ReadOptions {
  /** The most records to return, from 1 up. Default: all, which reads every shard. */
  readonly limit?: number
}

export interface LoadedDocument {
  /** A copy. Changes to it are not written. */
  readonly doc: Yjs.Doc
  /** Changes when the document is deleted and written again. Pass it to `applyUpdate`. */
  readonly generation: number
}

const READ_OPTIONS = [...CALL_OPTIONS, 'node'] as const satisfies ReadonlyArray<keyof ReadOptions>
const READ: ReadonlySet<string> = new Set(READ_OPTIONS)
const QUERY: ReadonlySet<string> = new Set<keyof QueryOptions>([...READ_OPTIONS, 'limit'])

export class Cache<out S extends Schema = Schema> extends CacheViews<S> {
  readonly #options: CacheOptions
  readonly #turns: TimeSlicer
  readonly #gets: GetBatches
  readonly #edits: DocumentEdits

  constructor (options: CacheOptions) {
    super(options)
    this.#options = options
    this.#turns = timeSlicerOf(options.readers.ports)
    this.#gets = new GetBatches(options.readers)
    this.#edits = new DocumentEdits(options.readers.ports, options.readers.limits)
    documentPartsOf.set(this, {
      readerOf: (key, field) => this.#readerOf(key, field),
      write: (change, how) => this.#writeDocument(change, how)
    })
  }

  /**
   * Returns a record's current fields, or undefined if there is no such record. Registers are read
   * as they were written, counters, maxima and minima as numbers, and sets as arrays.
   *
   * One replica answers. It shows the writes that it accepted itself at once, and others as soon as
   * they have replicated. The returned object is frozen, and does not change with the record. Byte
   * arrays in it cannot be frozen, so copy them before you modify them: a modification is never
   * stored, but later gets may show it. A get that has to ask again may show a write that was
   * called after it.
   * @throws TypeError, ValueError, LimitError; ClosedError, like every call after the node or
   *   client was closed. Rejects with UnavailableError or TimeoutError if no replica answers in
   *   time, or with AbortedError
   */
  get (key: string, options: CallOptions = NONE): Promise<RecordOf<S> | undefined> {
    return this.#read(key, options, undefined)
  }

  readonly #readWhole = (): undefined => {
    this.#turns.beforeLargeChunk()
  }

  #readPart (part: RecordPart): LargeRead {
    return (head, now) => partOfRecord(head, now, part) ?? this.#readWhole()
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
    // A client's gets always wait for the network, so a loop of them cannot starve the event loop.
    const waitsAnyway = this.#options.local === undefined && areDefault(options)
    if (waitsAnyway || !this.#turns.isOverSampled()) {
      return this.#get(checked, options, part, undefined, meter)
    }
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

  /**
   * @param meter is stopped here, because one more promise would add half the cost of a read from
   *   memory
   */
  async #get (
    key: string,
    options: CallOptions,
    part: RecordPart | undefined,
    call: Call | undefined,
    meter?: Meter
  ): Promise<RecordOf<S> | undefined> {
    const { readers, local } = this.#options
    const { router, requests } = readers
    const begunMs = meter?.begin() ?? 0
    try {
      if (options.signal?.aborted === true) throw abortedBy(options.signal, 'no')
      // A read from memory needs no deadline, so `call` is created only on demand.
      if (router.isUndiscovered) await requests.heard(router, call ??= requests.begin(options))
      const shard = local?.shards.homeOf(key) ?? router.topology.shardOf(key)
      const group = router.topology.groupOf(shard)
      const place = replicaForKey(readers, local, key, group)
      if (place === HERE && local?.shards.mustWait(shard) !== true) {
        if (local !== undefined) local.keysRead++
        const readLarge = part === undefined ? this.#readWhole : this.#readPart(part)
        return local?.shards.record(shard, key, readLarge) as RecordOf<S> | undefined
      }
      // A cold shard on this node is read with a request, like a shard on another node.
      const wanted = { key, group, first: place === HERE ? router.here : place }
      const isShared = place !== HERE && part === undefined && call === undefined &&
        areDefault(options)
      return await (isShared
        ? this.#gets.get(wanted)
        : getAlone(readers, wanted, call ?? requests.begin(options), part)) as
          | RecordOf<S>
          | undefined
    } finally {
      meter?.end(begunMs)
    }
  }

  /**
   * Returns the records of up to `limits.maxKeysPerRead` (10,000) keys, in the order of the keys,
   * with undefined for a missing record. Keys on the same node are fetched together. Records are
   * frozen, as with `get`. The result is not a snapshot: it may or may not include concurrent
   * writes. Fails as `get` does.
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
   * Whether a set contains an element. Fails as `get` does, and throws at once for a field name or
   * element that `addToSet` would refuse. Rejects with KindError if the field is neither a set nor
   * a register with an array.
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
      setContains(fields as Fields | undefined, field, element)
    )
  }

  /**
   * Reads a record, and writes what `fn` returns: fields to put, null to delete the record, or
   * undefined to leave it unchanged.
   *
   * This is not a transaction or a compare-and-set. `fn` sees what `get` would return. If someone
   * else writes between the read and the write, the two writes merge field by field, and the later
   * one wins. To count or collect without losing updates, use `increment` and `addToSet`.
   * @param fn must be synchronous
   * @param given the options of `put`. The timeout and the signal cover the read and the write
   *   together
   * @returns whether anything was written
   * @throws what `get` throws; rejects with the errors of `get` and `put`, and with what `fn`
   *   throws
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
      const next = requireSync('update', fn(fields))
      const tookMs = Math.floor(clock.monotonicMs() - begunMs)
      const leftMs = Math.max(0, timeoutMs - tookMs)
      const written = call.write(() =>
        this.#writeNext(key, next, { ...options, timeoutMs: leftMs })
      )
      isWriting = true // a write that throws at once has not reported its own failure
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
   * Changes a document: `cache.edit('sku', 'page', doc => doc.getText('title').insert(0, 'New'))`.
   * `fn` gets the current document, which is empty if there is none. Only its changes are sent, and
   * they merge with those of other writers.
   *
   * A process runs the edits of one document in the order of their calls. An edit reads before it
   * writes, so await it before you delete the record, and await a delete before you edit.
   * @param fn must be synchronous, and must not keep the Y.Doc. If it throws, nothing is written
   * @param given the timeout covers the read and the write, and begins after earlier edits
   * @returns whether `fn` changed anything
   * @throws what `get` throws; rejects with the errors of `get` and `applyUpdate`, and with what
   *   `fn` throws
   */
  edit (
    key: string,
    field: NameOf<S, 'document'>,
    fn: (doc: Yjs.Doc) => unknown,
    given: AckOptions = NONE
  ): Promise<boolean> {
    assertOptions(given, ACK, 'edit')
    if (typeof fn !== 'function') {
      throw new TypeError(`edit needs a function of a Y.Doc, got ${describe(fn)}`)
    }
    const options = readOptions(given, ACK)
    this.dispatcher.check(options)
    const reader = this.#readerOf(key, field)
    const { timeoutMs = this.dispatcher.defaultTimeoutMs, signal } = options
    const call = this.dispatcher.begin(key)
    let isWriting = false
    const write: WriteChange = (change, leftMs) =>
      this.#writeDocument(change, { ...options, timeoutMs: leftMs }, send => {
        const written = call.write(send)
        isWriting = true
        return written
      })
    const done = this.#edits.run(reader, { timeoutMs, ...signal && { signal } }, fn, write)
    done.then(() => {
      call.write(() => {}) // the edit may have written nothing
      call.ended()
    }, (error: unknown) => isWriting ? call.ended() : call.failed(error)).catch(() => {})
    return done
  }

  /**
   * Returns a document as a new Y.Doc, or undefined if there is none. `get` returns its JSON.
   * @throws the errors of `get`; rejects with the code FIELD_KIND if the field is no document
   */
  getDocument (
    key: string,
    field: NameOf<S, 'document'>,
    options: CallOptions = NONE
  ): Promise<LoadedDocument | undefined> {
    checkCallOptions(options, 'getDocument')
    const reader = this.#readerOf(key, field)
    return reader.read(options).then(({ updates }) => {
      const { generation } = reader
      if (generation === undefined) return undefined
      const doc = new (yjs().Doc)()
      for (const update of updates) yjs().applyUpdate(doc, update)
      return { doc, generation }
    })
  }

  #readerOf (key: string, field: string): DocumentReader {
    this.assertOpen()
    const { readers, readers: { limits }, local, kinds } = this.#options
    kinds.assert(checkName(field, limits), 'document')
    return new DocumentReader(readers, local, checkKey(key, limits), field)
  }

  /**
   * The Y.Doc may contain updates that were lost with a node before they were replicated. A change
   * that depends on those would be acknowledged and never become visible. So if the replica lacks
   * them, the whole document is sent instead.
   */
  async #writeDocument (
    { reader, doc, update }: DocumentChange,
    options: AckOptions & RetriedOptions,
    within = (send: () => Promise<void>) => send()
  ): Promise<void> {
    const generation = reader.generationToWrite(this.dispatcher.versionAt())
    const send = (bytes: Uint8Array, more: object): Promise<void> =>
      within(() =>
        this.applyUpdate(reader.key, reader.field as NameOf<S, 'document'>, bytes, {
          ...options,
          ...more,
          generation
        })
      )
    const isBehind = (error: unknown): boolean => errorCodeOf(error) === 'DOCUMENT_BEHIND'
    const isRetried = options[IS_RETRIED] ?? isBehind
    await send(update, { [MUST_APPLY]: true, [IS_RETRIED]: isRetried }).catch((error: unknown) => {
      if (!isBehind(error)) throw error
      return send(yjs().encodeStateAsUpdate(doc), {})
    })
  }

  /**
   * Yields every record, fetched in pages of bounded size. Records are ordered by placement group,
   * then by shard, then by key. Records written during the scan may or may not be included.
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
   * Yields the records that meet all conditions: `cache.query({ country: 'France', price: { lt: 2 }
   * }, { limit: 100 })`. The operators are `eq` (or a plain value), `in`, `lt`, `lte`, `gt`, `gte`,
   * and `contains` for the elements of a set or array. At least one of the fields must be declared
   * under `indexes` in the nodes' settings. Results are fetched in pages of bounded size. Records
   * written during the query may or may not be included.
   * @throws TypeError, QueryError, LimitError at once. While reading: NotIndexedError, QueryError
   *   for a comparison with a set that no schema declares (or a RemoteError with their codes),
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
    // Copy the conditions: they are sent again for each page, and the caller may modify its object
    // meanwhile.
    const conditions = structuredClone(where as Where)
    this.#options.kinds.assertWhere(conditions)
    const records = queryRecords(this.#options.readers, conditions, readOptions(options, QUERY))
    return records as AsyncGenerator<CacheRecord<RecordOf<S>>, void, undefined>
  }

  /**
   * Sends the writes buffered in this process, and resolves when all writes made so far have
   * finished. It rejects if any write failed since the last `flush`, whether or not you awaited it.
   * Each part of a patch counts as a write. If flushing takes several turns of the event loop,
   * writes made during them are included too.
   *
   * Each failure is reported to one `flush` only, so tasks that share a cache should await their
   * own writes instead.
   * @throws TypeError, ClosedError at once; rejects with WritesFailedError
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
   * Refuses further calls, and ends the iterations of consumers.
   * @returns a promise that resolves when every earlier `update` has made its write
   */
  async close (): Promise<void> {
    this.dispatcher.close()
    this.closing.abort()
    await this.dispatcher.allSent()
  }
}

/** @throws KindError if the field is not a set */
function setContains (fields: Fields | undefined, field: string, element: Element): boolean {
  const elements = fields !== undefined && Object.hasOwn(fields, field) ? fields[field] : undefined
  if (elements === undefined) return false
  if (Array.isArray(elements)) return elements.includes(element)
  throw new KindError(`field ${field} is not a set; its value is ${describe(elements)}`)
}

function areDefault ({ signal, timeoutMs }: CallOptions): boolean {
  return signal === undefined && timeoutMs === undefined
}
