/**
 * The public API of a cache: writes, reads, consumers and administration. It is the same on a node,
 * which may hold the record itself, and on a client, which holds no data.
 *
 * A write is validated and given its version in the calling process (write-dispatcher.ts), and
 * carries that version to every replica. It is restamped only if no replica has accepted it because
 * the record already has a newer version (replication/writes/write-versions.ts).
 *
 * An invalid argument throws at once, before anything is sent. The promise of a write resolves when
 * its write concern is reached. The caller need not await it: every later failure is also emitted
 * as an event and reported by the next flush.
 */
import { abortedBy, assertNoOptions, CALL_OPTIONS, checkCall, checkCallOptions, interruptible, NONE,
  unlessAborted, type Call, type CallOptions } from '../../engine/async/call.js'
import type { Meter } from '../../engine/base/meters.js'
import { errorCodeOf } from '../../engine/base/thrown.js'
import { checkId, checkKey, checkName, type Fields } from '../../engine/base/values.js'
import { assertKnown, describe, readOptions } from '../../engine/checks/arguments.js'
import { assertBooleans, assertFunctions, assertInteger } from '../../engine/checks/options.js'
import { ClosedError, ConfigError, KindError, LimitError } from '../../engine/errors.js'
import { kindOfOperation, type Operation } from '../../engine/fields/registry.js'
import type { Element } from '../../engine/fields/set.js'
import type { Limits } from '../../engine/limits.js'
import type { Where } from '../../engine/query/query.js'
import { partOfRecord, type LargeRead, type RecordPart } from '../../engine/record/reading.js'
import { checkedRow, NO_ROW, type Row } from '../../engine/row/row.js'
import { timeSlicerOf, type TimeSlicer } from '../../engine/time-slices.js'
import { intervals } from '../../engine/timing.js'
import { checkBody, checkOperations, MAX_OFFSET_OF_PUT, stampOfOffset, writeIdentityOf, type Write,
  type WriteIdentity } from '../../engine/write/write.js'
import { yjs, type Yjs } from '../../engine/yjs/load.js'
import { describeGroup, forgetGroup, listGroups, monitorGroups, pauseGroup, resetGroup,
  type DescribedGroup, type GroupLag, type ListedGroup, type MonitoredGroup, type MonitorOptions,
  type ResetOptions } from '../../pubsub/admin/consumer-groups.js'
import type { Exported } from '../../pubsub/admin/export-format.js'
import { exportAll, type ExportOptions } from '../../pubsub/admin/export.js'
import { Import, type ImportOptions, type ImportResult } from '../../pubsub/admin/import.js'
import { checkKeys, cursorOfKeys, DocumentReader, getAfter, getAlone, GetBatches, getMany, HERE,
  readFieldVersions, replicaForKey, type FieldVersions } from '../../pubsub/client/key-reads.js'
import { checkLimit, checkPageLimit, queryRecords, queryWithin, scanRecords, type QueryResult,
  type QueryWithinOptions } from '../../pubsub/client/queries.js'
import { assertNodeName } from '../../pubsub/client/request-client.js'
import { consumeChecked, tracedHandler } from '../../pubsub/consumer/consumer.js'
import { checkHandling, HandlerLoop, type HandleOptions, type Handler,
  type Handling } from '../../pubsub/consumer/handle.js'
import { checkGroup, checkOptions, type CheckedOptions,
  type ConsumeOptions } from '../../pubsub/consumer/options.js'
import { checkWatch, NearCache, watchChanges, type NearOptions,
  type WatchOptions } from '../../pubsub/consumer/watch.js'
import type { ConsumerContext } from '../../pubsub/context.js'
import { checkFrom, checkTexts, type From } from '../../pubsub/cursors.js'
import { drawIncarnation } from '../context.js'
import { requireSync } from '../guards/checks.js'
import { DocumentEdits, type DocumentChange, type WriteChange } from './document-edits.js'
import { consumerPartsOf, documentPartsOf, putPartsOf } from './internals.js'
import type { BatchOf, CacheRecord, FieldKinds, HandlerOf, NameOf, RecordOf, RegistersOf, Schema,
  WatchedBatchOf, WhereOf } from './schema.js'
import { ACK, assertIfForgotten, assertOptions, checkPosition, checkRecords, eventVersion,
  INCREMENT, IS_RETRIED, MUST_APPLY, partitionNumberOf, POSITIONED_PUT, POSITIONED_WRITE, PUT,
  readPutOptions, rejectOption, REPEATABLE, splitPatch, UPDATE, WRITE, type AckOptions,
  type IncrementOptions, type OperationOptions, type Patch, type PositionedPutOptions,
  type PositionedWriteOptions, type PutOptions, type RepeatableOptions, type RetriedOptions,
  type UpdateOptions, type WriteOptions, type WriteTimeOptions } from './write-arguments.js'
import { RecentAdds, WriteDispatcher, type WriteDispatcherOptions } from './write-dispatcher.js'

const EXPORT: ReadonlySet<string> = new Set<keyof ExportOptions>([...CALL_OPTIONS, 'after',
  'groups'])
const IMPORT: ReadonlySet<string> = new Set<keyof ImportOptions>([...CALL_OPTIONS, 'after',
  'stores', 'onStored', 'ifForgotten', 'onLeftOut'])

interface CacheOptions
  extends
    Omit<WriteDispatcherOptions, 'name' | 'limits' | 'router' | 'monotonic' | 'slicer' | 'ports'>
{
  readonly kinds: FieldKinds
  /** Default: a plain WriteDispatcher. */
  readonly dispatcherOf?: ((options: WriteDispatcherOptions) => WriteDispatcher) | undefined
  /**
   * Shared by the cache's reads and consumers. Its writes use the same router, limits and ports.
   */
  readonly readers: ConsumerContext
}

const RESET: ReadonlySet<string> = new Set<keyof ResetOptions>([...CALL_OPTIONS, 'preview'])
const MONITOR: ReadonlySet<string> = new Set<keyof MonitorOptions>([...CALL_OPTIONS, 'groups',
  'everyMs'])

const WITHIN: ReadonlySet<string> = new Set<keyof QueryWithinOptions>([...CALL_OPTIONS, 'limit'])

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

export class Cache<out S extends Schema = Schema> {
  readonly name: string
  readonly #options: CacheOptions
  readonly #readers: ConsumerContext
  readonly #local: CacheOptions['local']
  readonly #limits: Limits
  readonly #kinds: FieldKinds
  readonly #slicer: TimeSlicer
  readonly #dispatcher: WriteDispatcher
  readonly #recentAdds: RecentAdds
  readonly #gets: GetBatches
  readonly #edits: DocumentEdits
  readonly #closing = new AbortController()
  readonly #versionAt = (atMs?: number): () => number => this.#beginningAt(atMs)

  constructor (options: CacheOptions) {
    const { readers, readers: { router, limits, ports } } = options
    const [name, slicer] = [router.cache, timeSlicerOf(ports)]
    const ofWrites = { ...options, name, limits, router, monotonic: ports.clock, slicer, ports }
    this.name = name
    this.#options = options
    this.#readers = readers
    this.#local = options.local
    this.#limits = limits
    this.#kinds = options.kinds
    this.#slicer = slicer
    this.#dispatcher = options.dispatcherOf?.(ofWrites) ?? new WriteDispatcher(ofWrites)
    this.#recentAdds = new RecentAdds(ports.clock, limits.maxWritesInFlight)
    this.#gets = new GetBatches(readers)
    this.#edits = new DocumentEdits(ports, limits)
    putPartsOf.set(this, {
      ports,
      check: (key, fields) => {
        checkKey(key, this.#limits)
        return this.#registers(fields)
      },
      send: (key, row, how, position) => {
        const write = this.#dispatcher.stamped(key, row, how)
        return this.#dispatcher.start(
          position ? this.#positioned(write, how, position) : write,
          how
        )
      },
      isWindowFull: () => this.#dispatcher.isWindowFull,
      sendBackdated: (key, row, version, how) =>
        this.#dispatcher.send(this.#dispatcher.backdated(key, row, version, how.ttlMs), how),
      now: () => options.clock.now(),
      versionAt: at => eventVersion(options.clock, at)
    })
    consumerPartsOf.set(this, {
      ports,
      readers,
      closing: this.#closing.signal,
      check: given => this.#checked(given),
      consume: checked => consumeChecked(this.#readers, checked, this.#closing.signal)
    })
    documentPartsOf.set(this, {
      readerOf: (key, field) => this.#readerOf(key, field),
      write: (change, how) => this.#writeDocument(change, how)
    })
  }

  // Writes

  /**
   * Sets fields of a record and leaves its other fields unchanged. The write is readable at once on
   * the node that accepted it.
   * @throws at once, with nothing changed: TypeError, ValueError, LimitError, ClosedError;
   *   KindError if the schema declares a field as another kind; FutureVersionError if `at`, or
   *   without it the clock of this process, is too far ahead; ConfigError if the write concern
   *   cannot be reached
   * @throws by rejecting: BusyError if 256 MiB of writes are queued; KindError, or a RemoteError
   *   with the code FIELD_KIND, if the record has a field as another kind (nothing changed);
   *   WriteConcernError (the write was applied); TimeoutError; UnavailableError. Without `at`:
   *   ShadowedError if the record has a timestamp from a clock that was far ahead, and rarely
   *   OvertakenError. With `at`: the code EVENT_TOO_OLD (see `ifForgotten`)
   */
  put (key: string, fields: RegistersOf<S>, options: PositionedPutOptions = NONE): Promise<void> {
    assertOptions(options, POSITIONED_PUT, 'put')
    const write = this.#putOf(key, fields, options)
    return this.#dispatcher.send(
      options.position === undefined ? write : this.#positioned(write, options, options.position),
      options
    )
  }

  #positioned (write: Write, { at }: PutOptions, position: unknown): Write {
    const { offset } = checkPosition(position, this.#limits)
    if (at === undefined) {
      throw new TypeError('a position orders events of equal time, so it needs `at`')
    }
    if (offset > MAX_OFFSET_OF_PUT) {
      throw new LimitError(
        `position.offset of a put, unset or delete must be below 2^48, got ${offset}`
      )
    }
    // Use the original event time. The version of a current event may have been raised above that
    // of an earlier call, which would let it win over a greater offset.
    const version = write.firstVersion ?? write.version
    return { ...write, version, stamp: stampOfOffset(offset), written: write.stamp }
  }

  /**
   * Like one `put` for each pair of key and fields, in order, with one promise for all. Every
   * record is validated first, so nothing was sent if the call throws.
   *
   * The call is not atomic. If some records fail, the promise rejects after all have finished, and
   * the others may have been written. It rejects with the error of one record, preferring a
   * retryable one. The next `flush` lists keys that failed.
   * @param records an iterable such as an array or a Map, of at most `limits.maxRecordsPerCall`
   *   (4,096) records
   * @param given the options of `put`, applied to each record
   * @throws the errors of `put`; also LimitError for more records or bytes than may be in flight
   */
  putMany (
    records: Iterable<readonly [key: string, fields: RegistersOf<S>]>,
    given: PutOptions = NONE
  ): Promise<void> {
    const options = readPutOptions(given, 'putMany')
    this.#dispatcher.check(options)
    // Assign timestamps only after all records are read, because the caller's iterator may write
    // too.
    const checked = checkRecords(records, fields => this.#registers(fields), this.#limits)
    return this.#dispatcher.sendAll(this.#dispatcher.allStamped(checked, options), options)
  }

  /** Sets the whole record, and removes all its other fields of any kind. Fails as `put` does. */
  replace (key: string, fields: RegistersOf<S>, options: PutOptions = NONE): Promise<void> {
    assertOptions(options, PUT, 'replace')
    return this.#dispatcher.send({ ...this.#putOf(key, fields, options), clears: true }, options)
  }

  /**
   * Sets or unsets fields that each have their own event time, or a sequence number from their
   * source: `patch('k', { price: { value: 2.6, at: eventTime }, stock: { value: 5, sequence: 1234
   * }, old: { value: undefined } })`.
   *
   * A field without a value is unset. A field without a time gets `at` of the options, or the
   * current time. In a sequenced field the greatest sequence number wins regardless of clocks, and
   * the time only decides which deletes end the value. Writes without a number are refused.
   *
   * The call is not atomic. It makes one write for the registers of each time, and one for its
   * sequenced fields. If one fails, the promise rejects after all have finished, and the others
   * may have been applied. Repeating the patch is harmless. Otherwise it fails as `put` does.
   */
  patch (key: string, fields: Patch<S>, options: WriteOptions = NONE): Promise<void> {
    rejectOption(options, 'ttlMs', 'patch. Write fields that expire with put')
    assertOptions(options, WRITE, 'patch')
    const checked = checkKey(key, this.#limits)
    const parts = splitPatch(fields, this.#kinds, this.#limits)
    const { ifForgotten } = options
    const writes = parts.map(({ body: { row, operations }, at = options.at }): Write =>
      operations === undefined
        ? this.#dispatcher.stamped(checked, row, { at, ifForgotten })
        : this.#withEventTime(checked, operations, { at, ifForgotten })
    )
    return this.#dispatcher.sendAll(writes, options)
  }

  /**
   * Removes fields of any kind from a record. A counter, set or similar field starts from empty if
   * it is written again. Fails as `put` does.
   */
  unset (
    key: string,
    names: readonly NameOf<S>[],
    options: PositionedWriteOptions = NONE
  ): Promise<void> {
    assertOptions(options, POSITIONED_WRITE, 'unset')
    const checked = checkKey(key, this.#limits)
    return this.#remove(checked, checkBody({ unset: names }, this.#limits).row, options)
  }

  /**
   * Removes a record. Writes with an older time do not bring it back, however late they come. With
   * `at`, it leaves the fields and operations that are dated later. Fails as put does.
   */
  delete (key: string, options: PositionedWriteOptions = NONE): Promise<void> {
    assertOptions(options, POSITIONED_WRITE, 'delete')
    return this.#remove(checkKey(key, this.#limits), NO_ROW, options)
  }

  #remove (key: string, row: Row, options: PositionedWriteOptions): Promise<void> {
    const { at, ifForgotten, position } = options
    const write = this.#dispatcher.stamped(key, row, { at, ifForgotten })
    return this.#dispatcher.send(
      position === undefined ? write : this.#positioned(write, options, position),
      options
    )
  }

  /**
   * Adds to a counter. The increments of all writers add up, and each counts once.
   *
   * If a node does not answer, the increment is retried on another replica. Give it an `id` or a
   * `position` if your program may repeat the call. Otherwise the call rejects with
   * OutcomeUnknownError if no replica answers in time: the increment then counted once or not at
   * all. After a WriteConcernError it has counted, and will still replicate.
   * @param by any finite number, including negative ones
   * @throws the errors of `put`; LimitError (or a RemoteError with the code LIMIT_EXCEEDED) if the
   *   counter would leave the safe integers
   */
  increment (
    key: string,
    field: NameOf<S, 'counter'>,
    by = 1,
    options: IncrementOptions = NONE
  ): Promise<void> {
    assertOptions(options, INCREMENT, 'increment')
    const { id, position } = options
    const kind = 'increment'
    if (position === undefined) {
      const increment: Operation = id === undefined
        ? { kind, field, by, retryUntil: this.#dispatcher.endOfCall(options) }
        : { kind, field, by, once: true }
      return this.#operate(key, [increment], options)
    }
    if (id !== undefined) throw new TypeError('an increment takes an id or a position, not both')
    const checked = checkPosition(position, this.#limits)
    const increment: Operation = { kind, field, by, partition: partitionNumberOf(checked) }
    return this.#operate(key, [increment], options, { writer: 1, sequence: checked.offset })
  }

  /**
   * Adds one or more elements to a set, at most `limits.maxClaimsPerEntry` in one call. An element
   * is a boolean, a finite number, or a string of at most `limits.maxElementLength` characters. An
   * add wins over a concurrent removal. Repeating a call with the same `id` does not bring back an
   * element that was removed in between. Fails as `put` does.
   */
  addToSet (
    key: string,
    field: NameOf<S, 'set'>,
    elements: Element | readonly Element[],
    options: RepeatableOptions = NONE
  ): Promise<void> {
    rejectOption(options, 'ttlMs', 'addToSet, because elements do not expire. Remove them instead')
    assertOptions(options, REPEATABLE, 'addToSet')
    const adds = listOf(elements).map(element => ({ kind: 'add', field, element } as const))
    const done = this.#operate(key, adds, options)
    this.#recentAdds.note(key)
    done.then(() => this.#recentAdds.note(key), () => {})
    return done
  }

  /**
   * Removes one or more elements from a set. It cancels the adds that the replica has seen, so a
   * concurrent add survives. With `at`, it cancels the adds that are dated before it. Fails as
   * `addToSet` does.
   */
  removeFromSet (
    key: string,
    field: NameOf<S, 'set'>,
    elements: Element | readonly Element[],
    options: OperationOptions = NONE
  ): Promise<void> {
    assertOptions(options, WRITE, 'removeFromSet')
    const follows = this.#recentAdds.has(key)
    return this.#operate(
      key,
      listOf(elements).map(element => ({ kind: 'remove', field, element, follows })),
      options
    )
  }

  /**
   * Raises a maximum field to a finite number, unless it is already that high. Fails as `put` does.
   */
  raiseTo (
    key: string,
    field: NameOf<S, 'max'>,
    value: number,
    options: OperationOptions = NONE
  ): Promise<void> {
    assertOptions(options, WRITE, 'raiseTo')
    return this.#operate(key, [{ kind: 'max', field, value }], options)
  }

  /**
   * Lowers a minimum field to a finite number, unless it is already that low. Fails as `put` does.
   */
  lowerTo (
    key: string,
    field: NameOf<S, 'min'>,
    value: number,
    options: OperationOptions = NONE
  ): Promise<void> {
    assertOptions(options, WRITE, 'lowerTo')
    return this.#operate(key, [{ kind: 'min', field, value }], options)
  }

  /**
   * Merges a Yjs update into a document. Repeating it is harmless. If it depends on updates that
   * have not arrived, it is stored, and shows once they have.
   * @param update in the format V1, as a Y.Doc's 'update' event and `Y.encodeStateAsUpdate` give it
   * @throws the errors of `put`. Rejects, with nothing changed, with the codes VALUE_REFUSED for an
   *   invalid update, DOCUMENT_DELETED, and LIMIT_EXCEEDED if the document would exceed
   *   `limits.maxDocumentBytes` (4 MiB) or too many of its updates would wait
   */
  applyUpdate (
    key: string,
    field: NameOf<S, 'document'>,
    update: Uint8Array,
    options: UpdateOptions = NONE
  ): Promise<void> {
    assertOptions(options, UPDATE, 'applyUpdate')
    const { generation } = options
    const edit = { kind: 'edit', field, update, generation, mustApply: MUST_APPLY in options }
    return this.#operate(key, [edit as Operation], options)
  }

  #operate (
    key: string,
    given: readonly Operation[],
    options: IncrementOptions,
    identity = options.id === undefined
      ? undefined
      : writeIdentityOf(checkId(options.id, this.#limits))
  ): Promise<void> {
    const checked = checkKey(key, this.#limits)
    for (const { field, kind } of given) this.#kinds.assert(field, kindOfOperation(kind).name)
    const operations = checkOperations(given, this.#limits)
    return this.#dispatcher.send(
      this.#withEventTime(checked, operations, options, identity),
      options
    )
  }

  /** @param operations checked copies, which are given their times */
  #withEventTime (
    key: string,
    operations: readonly Operation[],
    dating: WriteTimeOptions,
    identity?: WriteIdentity
  ): Write {
    assertIfForgotten(dating.ifForgotten)
    const isRemoval = operations[0]?.kind === 'remove'
    const { version, stamp, entered } = this.#dispatcher.mark(key, identity, isRemoval)
    const times = this.#dispatcher.timesOf(key, version, dating)
    for (const operation of operations) Object.assign(operation, times)
    const write = { key, row: NO_ROW, operations, version, stamp, entered }
    return dating.ifForgotten === 'take' ? { ...write, takesForgotten: true } : write
  }

  #putOf (key: string, fields: unknown, options: PutOptions): Write {
    return this.#dispatcher.stamped(checkKey(key, this.#limits), this.#registers(fields), options)
  }

  #registers (fields: unknown): Row {
    const row = checkedRow(fields, this.#limits)
    this.#kinds.assertRegisters(row.shape.names)
    return row
  }

  // Reads, and writes that read first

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
    this.#slicer.beforeLargeChunk()
  }

  #readPart (part: RecordPart): LargeRead {
    return (head, now) => partOfRecord(head, now, part) ?? this.#readWhole()
  }

  #read (
    key: string,
    options: CallOptions,
    part: RecordPart | undefined
  ): Promise<RecordOf<S> | undefined> {
    this.#assertOpen()
    checkCallOptions(options, 'get')
    const checked = checkKey(key, this.#limits)
    const meter = this.#readers.meters?.get
    // A client's gets always wait for the network, so a loop of them cannot starve the event loop.
    const waitsAnyway = this.#local === undefined && areDefault(options)
    if (waitsAnyway || !this.#slicer.isOverSampled()) {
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
    if (options.signal?.aborted === true) await this.#slicer.giveWay(0)
    const call = this.#readers.requests.begin(options)
    await unlessAborted(this.#slicer.nextForCall(call.timeoutMs), call.signal, 'no')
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
      if (router.isUndiscovered) {
        await requests.untilDiscovered(router, call ??= requests.begin(options))
      }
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
    this.#assertOpen()
    checkCallOptions(options, 'getMany')
    const { readers, local } = this.#options
    const begunMs = readers.meters?.get.begin() ?? 0
    const read = getMany(readers, local, checkKeys(keys, readers.limits), options)
    const records = readers.meters?.get.until(begunMs, read) ?? read
    return this.#slicer.atEnd(records) as Promise<Array<RecordOf<S> | undefined>>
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
    checkBody({ operations: [{ kind: 'add', field, element }] }, this.#limits)
    this.#kinds.assert(field, 'set')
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
    this.#dispatcher.check(options)
    const { readers: { ports: { clock } } } = this.#options
    const { timeoutMs = this.#dispatcher.defaultTimeoutMs, signal } = options
    const begunMs = clock.monotonicMs()
    const read = this.get(key, { timeoutMs, ...signal === undefined ? {} : { signal } })
    const call = this.#dispatcher.begin(key)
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
    this.#dispatcher.check(options)
    const reader = this.#readerOf(key, field)
    const { timeoutMs = this.#dispatcher.defaultTimeoutMs, signal } = options
    const call = this.#dispatcher.begin(key)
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
    this.#assertOpen()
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
    const generation = reader.generationToWrite(this.#dispatcher.versionAt())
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
    this.#assertOpen()
    assertKnown(options, READ, 'scan')
    checkCall(options)
    if (options.node !== undefined) assertNodeName(options.node)
    const records = scanRecords(this.#readers, readOptions(options, READ))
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
    this.#assertOpen()
    assertKnown(options, QUERY, 'query')
    checkCall(options)
    if (options.node !== undefined) assertNodeName(options.node)
    if (options.limit !== undefined) checkLimit(options.limit)
    // Copy the conditions: they are sent again for each page, and the caller may modify its object
    // meanwhile.
    const conditions = structuredClone(where as Where)
    this.#kinds.assertWhere(conditions)
    const records = queryRecords(this.#readers, conditions, readOptions(options, QUERY))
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
    this.#assertOpen()
    return this.#slicer.atEnd(this.#flush(), Infinity)
  }

  async #flush (): Promise<void> {
    const rest = this.#local?.flushes.inSlices()
    if (rest !== undefined) await rest
    await this.#dispatcher.flush()
  }

  /**
   * Refuses further calls, and ends the iterations of consumers.
   * @returns a promise that resolves when every earlier `update` has made its write
   */
  async close (): Promise<void> {
    this.#dispatcher.close()
    this.#closing.abort()
    await this.#dispatcher.allSent()
  }

  // Watches, near caches and further reads

  /**
   * Yields the changes of one key, or of the keys with a prefix, from this call on. It ends when
   * you leave the loop, call `return()`, abort the signal, or close the node or client. A watch has
   * no consumer group, so its position is not stored. Records are delivered in their current state.
   * @throws the errors of `consume`
   */
  watch (options: WatchOptions = {}): AsyncGenerator<WatchedBatchOf<S>, void, undefined> {
    this.#assertOpen()
    const checked = checkWatch(options, this.#limits, this.#versionAt)
    const batches = watchChanges(this.#readers, checked, this.#closing.signal)
    return batches as AsyncGenerator<WatchedBatchOf<S>, void, undefined>
  }

  /**
   * Creates a near cache, which keeps the records that you read in this process until they change.
   * Close it after use.
   * @throws TypeError, ConfigError; FutureVersionError if the clock of this process is about a
   *   minute or more ahead
   */
  near (options: NearOptions = {}): NearCache<RecordOf<S>> {
    this.#assertOpen()
    return new NearCache(this.#readers, options, this.#versionAt, this.#closing.signal)
  }

  /**
   * Returns each field of a record as `{ value, kind, version, expires? }`, or undefined if there
   * is no record. Times are microseconds since 1970, and the clock of this process decides what has
   * expired. Use it to find out why a write lost, not for regular reads: the replica flushes the
   * shard for it, and loads the shard if it is only on disk.
   * @throws the errors of `get`
   */
  versionsOf (key: string, options: CallOptions = NONE): Promise<FieldVersions | undefined> {
    this.#assertOpen()
    checkCallOptions(options, 'versionsOf')
    const readers = this.#readers
    const versions = readFieldVersions(readers, checkKey(key, readers.limits), options)
    return this.#slicer.atEnd(versions)
  }

  /**
   * Returns a cursor for `getAfter`, with which another process reads at least what this one has
   * written or seen of these keys.
   * @throws the errors of `getMany`
   */
  cursorOf (keys: readonly string[], options: CallOptions = NONE): Promise<string> {
    this.#assertOpen()
    checkCallOptions(options, 'cursorOf')
    const readers = this.#readers
    const cursor = cursorOfKeys(readers, this.#local, checkKeys(keys, readers.limits), options)
    return this.#slicer.atEnd(cursor)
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
    this.#assertOpen()
    checkCallOptions(options, 'getAfter')
    const readers = this.#readers
    const texts = checkTexts(cursor, 'cursor', 'a cursor or a list of cursors')
    const records = getAfter(readers, texts, checkKeys(keys, readers.limits), options)
    return this.#slicer.atEnd(records) as Promise<Array<RecordOf<S> | undefined>>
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
    this.#assertOpen()
    assertKnown(options, WITHIN, 'queryWithin')
    checkCall(options)
    const [readers, asked] = [this.#readers, structuredClone(where as Where)]
    if (options.limit !== undefined) checkPageLimit(options.limit, readers.limits)
    this.#kinds.assertWhere(asked)
    const result = queryWithin(readers, asked, readOptions(options, WITHIN))
    return this.#slicer.atEnd(result) as Promise<
      QueryResult<CacheRecord<RecordOf<S>>>
    >
  }

  // Consumers and their groups

  #checked (options: ConsumeOptions): CheckedOptions {
    this.#assertOpen()
    const checked = checkOptions(options, this.#limits, this.#versionAt)
    if (checked.filter?.where !== undefined) this.#kinds.assertWhere(checked.filter.where)
    return checked
  }

  /**
   * Yields batches of changed records, starting at the consumer group's committed position:
   *
   * ```ts
   * for await (const batch of cache.consume({ group: 'repricer', ratePerSecond: 1000 })) {
   *   ...
   *   await batch.commit()
   * }
   * ```
   *
   * Delivery is at least once, and a key is never delivered in an older state than before. Leaving
   * the loop ends the consumer, and so does closing the node or client.
   * @throws at once: TypeError or ConfigError for invalid options, and FutureVersionError for a
   *   `from` in the future. While reading: CursorError for a `from` that is damaged or belongs to
   *   another cache, and other errors that a retry cannot fix
   */
  consume (options: ConsumeOptions): AsyncGenerator<BatchOf<S>, void, undefined> {
    const batches = consumeChecked(this.#readers, this.#checked(options), this.#closing.signal)
    return batches as AsyncGenerator<BatchOf<S>, void, undefined>
  }

  /**
   * Calls a function for each change, and commits the changes that are done. The changes of one key
   * stay in order. If the function throws, that key is retried while the others continue.
   *
   * ```ts
   * const handling = cache.handle({ group: 'repricer', concurrency: 16 }, reprice)
   * await handling.ended
   * ```
   *
   * @throws the errors that `consume` throws at once
   */
  handle (options: HandleOptions, given: HandlerOf<S>): Handling {
    this.#assertOpen()
    const handler = given as Handler
    const context = this.#readers
    const [own, rest] = checkHandling(options, handler, context.limits)
    const consuming = this.#checked(rest)
    if (consuming.from.kind === 'own') {
      throw new ConfigError(
        'handle does not accept cursors in `from`. Use consume, or call resetGroup first'
      )
    }
    if (own.deadLetters === this) {
      throw new ConfigError(
        'deadLetters is the cache being consumed, so dead letters would overwrite its ' +
          'records. Use another cache'
      )
    }
    const traced = { handler: tracedHandler(context, consuming.group, handler) }
    return new HandlerLoop({ ...own, context, consuming, closing: this.#closing.signal, ...traced })
  }

  /**
   * Returns the members and the lag of a consumer group. The nodes go through all unread records to
   * count the lag, so do not call it often. `timeoutMs` applies to each request.
   * @returns undefined if there is no such group
   * @throws the errors of `forgetGroup`
   */
  describeGroup (group: string, options: CallOptions = NONE): Promise<DescribedGroup | undefined> {
    this.#assertOpen()
    checkGroup(group, this.#limits)
    checkCallOptions(options, 'describeGroup')
    return this.#slicer.atEnd(describeGroup(this.#readers, group, options))
  }

  /**
   * Moves a consumer group to a position, and creates the group if needed. Stop its consumers
   * first.
   * @param to a position, as in `from` of `consume`
   * @returns the lag of the group at that position
   * @throws the errors of `forgetGroup`; CursorError; GroupInUseError while members run. If the
   *   error's `changed` is not 'no', some shards may have been moved, so repeat the call
   */
  resetGroup (group: string, to: From, options: ResetOptions = NONE): Promise<GroupLag> {
    this.#assertOpen()
    checkGroup(group, this.#limits)
    assertKnown(options, RESET, 'resetGroup')
    checkCall(options)
    const { preview = false } = options
    assertBooleans({ preview })
    const checked = checkFrom(to, this.#versionAt, 'to')
    return this.#slicer.atEnd(
      resetGroup(this.#readers, group, checked, options)
    )
  }

  /**
   * Stops deliveries to a consumer group until `resumeGroup`. Batches that were already read can
   * still be processed and committed. The pause is stored and replicated, and `forgetGroup` ends
   * it.
   * @returns whether the group has committed cursors. If not, nothing is paused; `resetGroup`
   *   creates cursors
   * @throws the errors of `forgetGroup`
   */
  pauseGroup (group: string, options: CallOptions = NONE): Promise<boolean> {
    return this.#setPaused(group, true, options)
  }

  /** Ends the pause of a consumer group. Returns and throws as `pauseGroup` does. */
  resumeGroup (group: string, options: CallOptions = NONE): Promise<boolean> {
    return this.#setPaused(group, false, options)
  }

  #setPaused (consumerGroup: string, isPaused: boolean, options: CallOptions): Promise<boolean> {
    this.#assertOpen()
    checkGroup(consumerGroup, this.#limits)
    checkCallOptions(options, isPaused ? 'pauseGroup' : 'resumeGroup')
    const request = { consumerGroup, isPaused, version: this.#dispatcher.versionAt() }
    return this.#slicer.atEnd(pauseGroup(this.#readers, request, options))
  }

  /**
   * Yields a description of the consumer groups at once and then repeatedly, with the trend of
   * their lag. Aborting the signal or closing the node or client ends the loop.
   * @throws TypeError, ConfigError at once; while reading, the errors of `describeGroup`
   */
  monitorGroups (options: MonitorOptions = {}): AsyncGenerator<MonitoredGroup[], void, undefined> {
    this.#assertOpen()
    assertKnown(options, MONITOR, 'monitorGroups')
    checkCall(options)
    const { groups, everyMs = intervals.monitorMs, signal } = options
    if (groups !== undefined && !Array.isArray(groups)) {
      throw new TypeError(`groups must be an array of names, got ${describe(groups)}`)
    }
    for (const group of groups ?? []) checkGroup(group, this.#limits)
    assertInteger('everyMs', everyMs, 1)
    const checked = { ...options, everyMs, ...groups && { groups: [...new Set<string>(groups)] } }
    const ends = [this.#closing.signal, ...signal ? [signal] : []]
    return interruptible(returned => monitorGroups(this.#readers, checked, [...ends, returned]))
  }

  // The cache as a whole

  /**
   * Lists the consumer groups that have committed cursors, sorted by name. `timeoutMs` applies to
   * each placement group.
   * @throws TypeError at once; rejects with UnavailableError, TimeoutError, AbortedError
   */
  consumerGroups (options: CallOptions = NONE): Promise<ListedGroup[]> {
    this.#assertOpen()
    checkCallOptions(options, 'consumerGroups')
    const { readers } = this.#options
    return this.#slicer.atEnd(listGroups(readers, options))
  }

  /**
   * Removes a consumer group. Its cursors no longer keep tombstones from being purged, and its name
   * can be reused. Stop its consumers first: while one runs, the call rejects with GroupInUseError.
   * A later consumer of that name starts from the beginning, with every non-empty shard in
   * `resets`, so it ends with DeletesMissedError unless it handles them. To read everything again,
   * use `resetGroup` instead. Removing a paused group needs the role `admin`.
   * @returns whether the group existed. It returns false only after an in-sync replica of every
   *   placement group has answered
   * @throws TypeError, ConfigError, LimitError or ValueError at once, and FutureVersionError if the
   *   clock of this process is too far ahead. Rejects with UnavailableError or TimeoutError if no
   *   replica of a placement group answers, or with AbortedError; the call can then be repeated
   */
  forgetGroup (group: string, options: CallOptions = NONE): Promise<boolean> {
    this.#assertOpen()
    const { readers, readers: { limits } } = this.#options
    checkGroup(group, limits)
    checkCallOptions(options, 'forgetGroup')
    const version = this.#dispatcher.versionAt()
    return this.#slicer.atEnd(forgetGroup(readers, group, version, options))
  }

  /**
   * Exports all records with their field kinds, times, expiries and tombstones, for `import`. It
   * yields a header, the entries and an end marker. Records written during the export may or may
   * not be included.
   * @throws TypeError, ConfigError, ValueError, LimitError at once; while reading UnavailableError,
   *   TimeoutError, AbortedError
   */
  export (given: ExportOptions = {}): AsyncGenerator<Exported, void, undefined> {
    const options = this.#checkTransferOptions(given, EXPORT, 'export')
    const { readers } = this.#options
    const { groups = [] } = options
    if (!Array.isArray(groups)) {
      throw new TypeError(`groups must be an array of names, got ${describe(groups)}`)
    }
    for (const group of groups) checkGroup(group, readers.limits)
    return exportAll(readers, { ...options, groups: [...new Set<string>(groups)] })
  }

  /**
   * Merges an export of any cache into this one: `await to.import(from.export())`. Of two writes to
   * a field, the later one wins. Whatever cannot be merged with the existing data is skipped and
   * counted in `leftOut`. Importing again changes no record, but delivers the records to consumers
   * again.
   * @throws TypeError, ValueError, LimitError at once. Rejects with the code INPUT_UNREADABLE if an
   *   item is invalid or the end marker is missing, with ConfigError if `stores` exceeds the
   *   replicas, and with the errors of a durable put. Part of the export may be imported by then
   */
  import (
    items: AsyncIterable<Exported> | Iterable<Exported>,
    given: ImportOptions = {}
  ): Promise<ImportResult> {
    const options = this.#checkTransferOptions(given, IMPORT, 'import')
    const { stores, onStored, onLeftOut, ifForgotten } = options
    const { readers } = this.#options
    if (
      typeof items !== 'object' || items === null ||
      !(Symbol.asyncIterator in items || Symbol.iterator in items)
    ) {
      throw new TypeError(`import needs the items of an export, got ${describe(items)}`)
    }
    assertIfForgotten(ifForgotten)
    if (stores !== undefined) this.#dispatcher.check({ ack: { durable: stores } })
    assertFunctions({ onStored, onLeftOut })
    const importing = new Import(readers, {
      drawIncarnation: () => drawIncarnation(readers.ports),
      dateOf: atMs => this.#dispatcher.versionAt(atMs)
    }, options)
    return this.#slicer.atEnd(importing.run(items))
  }

  /**
   * The shard of a key, numbered as in `change.shard` and `resets`. If you store the shard with
   * your rows, use this after an import into a cache with a different number of shards.
   * @throws TypeError, ValueError, LimitError; UnavailableError if no node that runs the cache has
   *   been found yet
   */
  shardOf (key: string): number {
    const { router, limits } = this.#readers
    return router.topology.shardOf(checkKey(key, limits))
  }

  #checkTransferOptions<T extends ExportOptions> (
    given: T,
    known: ReadonlySet<string>,
    call: string
  ): T {
    this.#assertOpen()
    assertKnown(given, known, call)
    checkCall(given)
    if (given.after !== undefined) checkKey(given.after, this.#limits)
    return readOptions(given, known)
  }

  /**
   * The version at which a reader starts for this time. Default: now.
   * @throws FutureVersionError
   */
  #beginningAt (atMs?: number): () => number {
    const { clock } = this.#options
    if (atMs === undefined) return clock.present()
    const version = clock.versionAt(atMs)
    return () => version
  }

  /** @throws ClosedError */
  #assertOpen (): void {
    if (this.#closing.signal.aborted) throw new ClosedError(`cache ${this.name}`)
  }
}

/** A hole in a sparse array becomes undefined, which validation then rejects. */
function listOf (elements: Element | readonly Element[]): readonly Element[] {
  return Array.isArray(elements) ? Array.from(elements as Element[]) : [elements as Element]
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
